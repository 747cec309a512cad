"""Sets the condition Dangling of FlowSchemas whose priority level does not exist."""

from __future__ import annotations

from k8slite.api.apply import server_side_apply
from k8slite.api.meta import Obj, format_time, get_condition
from k8slite.api.status import quote
from k8slite.apiserver.flow.control import FLOW_SCHEMAS, LEVELS
from k8slite.apiserver.loops import rewrite, run_rounds
from k8slite.apiserver.request.call import Context

MANAGER = "api-priority-and-fairness-config-consumer-v1"


async def run_dangling(context: Context) -> None:
    """Check after each change of a FlowSchema or priority level. Runs until cancelled.

    Every API server does this. Writes are conditional on the revision.
    """
    await run_rounds(context, (FLOW_SCHEMAS, LEVELS), lambda: _round(context))


async def _round(context: Context) -> bool:
    done = True
    levels = context.watch_cache.cache(LEVELS)
    for entry in list(context.watch_cache.cache(FLOW_SCHEMAS).entries.values()):
        schema = entry.parsed()
        found = levels.get("", _level(schema)) is not None
        new = with_condition(schema, context.now(), found=found)
        if new is not schema:
            done = await rewrite(context, FLOW_SCHEMAS, entry, new) and done
    return done


def with_condition(schema: Obj, now: float, *, found: bool) -> Obj:
    """Return the FlowSchema with the condition Dangling; the same object if nothing changes."""
    condition = {
        "type": "Dangling",
        "status": "False" if found else "True",
        "reason": "Found" if found else "NotFound",
        "message": "This FlowSchema references the PriorityLevelConfiguration object named "
        f"{quote(_level(schema))} {'and it exists' if found else 'but there is no such object'}",
    }
    there = get_condition(schema, "Dangling") or {}
    if condition.items() <= there.items():
        return schema
    typed = {"apiVersion": FLOW_SCHEMAS.api_version, "kind": FLOW_SCHEMAS.kind}
    status = {
        **typed,
        "metadata": {"name": schema["metadata"]["name"]},
        "status": {"conditions": [{**condition, "lastTransitionTime": format_time(now)}]},
    }
    return server_side_apply(
        FLOW_SCHEMAS,
        {**typed, **schema},
        status,
        MANAGER,
        format_time(now),
        force=True,
        subresource="status",
    )


def _level(schema: Obj) -> str:
    name: str = schema["spec"]["priorityLevelConfiguration"]["name"]
    return name
