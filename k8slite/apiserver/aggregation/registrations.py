"""Creates APIServices for the groups and versions that this server serves itself.

Those of built-in kinds are created at the start; those of custom resources follow the definitions.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator

import trio

from k8slite.api.discovery import priority_of
from k8slite.api.kinds import API_SERVICES, CUSTOM_RESOURCE_DEFINITIONS, KINDS
from k8slite.api.meta import Obj, condition_is, format_time, set_condition
from k8slite.api.status import ApiError
from k8slite.api.strategies import LOCAL
from k8slite.apiserver.bootstrap.objects import new_object
from k8slite.apiserver.loops import run_rounds
from k8slite.apiserver.objects import encode, storage_key
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.store.base import Changed, Write
from raftkv.errors import KvError

log = logging.getLogger(__name__)

MANAGED = "kube-aggregator.kubernetes.io/automanaged"
AT_START, ALWAYS = "onstart", "true"
_ITSELF = "apiregistration.k8s.io"


async def register_built_in(context: Context) -> None:
    """Create any missing APIServices for built-in kinds. Raises KvError."""
    served = dict.fromkeys((kind.group, kind.version) for kind in KINDS)
    known = context.watch_cache.cache(API_SERVICES)
    writes = [
        _write(context, group, version, AT_START)
        for group, version in served
        if group != _ITSELF and known.get("", f"{version}.{group}") is None
    ]
    while writes:
        try:
            await context.store.commit(writes)
            return
        except Changed as changed:  # another server is starting at the same time
            writes = [w for w in writes if changed.current.get(w.key) is None]


async def run_registrations(context: Context) -> None:
    """Keep the APIServices of custom resources in sync with their CRDs, until cancelled."""
    kinds = (CUSTOM_RESOURCE_DEFINITIONS, API_SERVICES)
    await run_rounds(context, kinds, lambda: _round(context))


async def _round(context: Context) -> bool:
    wanted = set(_of_definitions(context))
    entries = context.watch_cache.cache(API_SERVICES).entries
    writes = [
        _write(context, group, version, ALWAYS)
        for group, version in sorted(wanted)
        if f"{version}.{group}" not in entries
    ]
    for entry in entries.values():
        obj = entry.parsed()
        spec = obj.get("spec") or {}
        ours = (obj["metadata"].get("labels") or {}).get(MANAGED) == ALWAYS
        if ours and (spec.get("group", ""), spec.get("version", "")) not in wanted:
            writes.append(Write(storage_key(API_SERVICES, "", entry.name), None, entry.revision))
    for write in writes:
        try:
            with trio.fail_after(context.config.store_seconds):
                await context.store.commit([write])
        except Changed:
            log.debug("another server was faster key=%s", write.key)
        except (KvError, ApiError, trio.TooSlowError) as error:
            log.warning("apiservices not written, retrying: %s", error)
            return False
    return True


def _of_definitions(context: Context) -> Iterator[tuple[str, str]]:
    for entry in context.watch_cache.cache(CUSTOM_RESOURCE_DEFINITIONS).entries.values():
        definition = entry.parsed()
        if condition_is(definition, "Established"):
            for version in definition["spec"].get("versions") or ():
                if version.get("served"):
                    yield definition["spec"]["group"], version["name"]


def _write(context: Context, group: str, version: str, managed: str) -> Write:
    name = f"{version}.{group}"
    priority = priority_of(group, version)
    spec: Obj = {
        "version": version,
        "groupPriorityMinimum": priority.group,
        "versionPriority": priority.version,
    }
    if group:
        spec["group"] = group
    obj = new_object(
        context,
        API_SERVICES,
        {"metadata": {"name": name, "labels": {MANAGED: managed}}, "spec": spec},
    )
    obj["status"] = {}
    set_condition(obj["status"], LOCAL, format_time(context.now()))
    return Write(storage_key(API_SERVICES, "", name), encode(obj), 0)
