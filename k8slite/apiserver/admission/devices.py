"""ResourceClaims: admin access to devices, and permissions for parts of the status.

Like in kube-apiserver, only the scheduler may change a claim's allocation, and only a device's
driver its status.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.kinds import NAMESPACES
from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, forbidden_field, invalid
from k8slite.apiserver.auth.authorize import attributes_of, refusal
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.request.call import Call

ADMIN_LABEL = "resource.kubernetes.io/admin-access"
_NODE_NAME = "authentication.kubernetes.io/node-name"
_OWN_NODE, _ANY_NODE = "associated-node:", "arbitrary-node:"


async def device_admin_access(call: Call, new: Obj, old: Obj | None) -> None:
    """Allow admin access to devices only in labelled namespaces. Raises ApiError 422."""
    if old is None:
        spec = new.get("spec") or {}
        spec = spec.get("spec") or spec  # a template's spec contains that of the claim
        requests = (spec.get("devices") or {}).get("requests") or ()
        wanted = [(request.get("exactly") or {}).get("adminAccess") for request in requests]
        path = "spec.devices.requests[{}].adminAccess"
    elif call.info.subresource == "status" and True not in _granted(old):
        wanted = _granted(new)
        path = "status.allocation.devices.results[{}].adminAccess"
    else:
        return
    if True in wanted and not await _is_labelled(call):
        detail = (
            f"admin access to devices requires the `{ADMIN_LABEL}: true` label on the containing "
            "namespace"
        )
        problem = forbidden_field(path.format(wanted.index(True)), detail)
        raise invalid(call.kind, new["metadata"].get("name", ""), [problem])


def _granted(claim: Obj) -> list[Any]:
    allocation = (claim.get("status") or {}).get("allocation") or {}
    results = (allocation.get("devices") or {}).get("results") or ()
    return [result.get("adminAccess") for result in results]


async def _is_labelled(call: Call) -> bool:
    cache = call.context.watch_cache.cache(NAMESPACES)
    for fresh in (False, True):
        if fresh:
            await call.context.watch_cache.wait_fresh()
        entry = cache.get("", call.namespace)
        labels = entry.parsed()["metadata"].get("labels") if entry is not None else None
        if (labels or {}).get(ADMIN_LABEL) == "true":
            return True
    return False


async def claim_status_authority(call: Call, new: Obj, old: Obj | None) -> None:
    """Check the extra permissions that parts of a claim's status need. Raises ApiError 422."""
    if old is None or call.info.subresource != "status":
        return
    now = new.get("status") or {}
    was = old.get("status") or {}
    asked = attributes_of(call.info)
    problems: list[FieldError] = []
    if any(now.get(part) != was.get(part) for part in ("allocation", "reservedFor")):
        binding = asked._replace(subresource="binding", namespace="", name="")
        why = await _refused(call, binding)
        if why:
            detail = (
                "changing status.allocation or status.reservedFor requires "
                f'resource="resourceclaims/binding", verb="{asked.verb}" permission: {why}'
            )
            problems.append(forbidden_field("status.allocation", detail))
    if now.get("allocation"):
        verbs = [_ANY_NODE + asked.verb]
        if _node_of(now["allocation"]) in (call.user.extra.get(_NODE_NAME) or ()):
            verbs.insert(0, _OWN_NODE + asked.verb)
        for driver in _changed_drivers(now, was):
            ways = [asked._replace(verb=v, subresource="driver", name=driver) for v in verbs]
            whys = [await _refused(call, way) for way in ways]
            if all(whys):
                detail = (
                    'changing status.devices requires resource="resourceclaims/driver", '
                    f'verb="[{" ".join(verbs)}]" permission: {whys[0]}'
                )
                problems.append(forbidden_field("status.devices", detail))
    if problems:
        raise invalid(call.kind, call.info.name, problems)


async def _refused(call: Call, asked: Attributes) -> str:
    """Return why the user is not allowed, or "" if allowed."""
    decision = await call.context.authorizer.decide(call.user, asked)
    if not decision.allowed:
        await call.context.watch_cache.wait_fresh()  # the permission may be new
        decision = await call.context.authorizer.decide(call.user, asked)
    return "" if decision.allowed else refusal(call.user, asked, decision.reason).message


def _changed_drivers(now: Obj, was: Obj) -> list[str]:
    """Return the drivers of devices whose status has changed."""

    def by_device(status: Obj) -> dict[tuple[Any, ...], Obj]:
        parts = ("driver", "pool", "device", "shareID")
        return {tuple(d.get(p) for p in parts): d for d in status.get("devices") or ()}

    after = by_device(now)
    before = by_device(was)
    changed = {key[0] for key in {*after, *before} if after.get(key) != before.get(key)}
    return sorted(changed)


def _node_of(allocation: Obj) -> str:
    """Return the node of the devices, if the allocation is bound to a single node by name."""
    match (allocation.get("nodeSelector") or {}).get("nodeSelectorTerms"):
        case [
            {
                "matchFields": [{"key": "metadata.name", "operator": "In", "values": [str(name)]}],
                **rest,
            }
        ] if not rest.get("matchExpressions"):
            return name
    return ""
