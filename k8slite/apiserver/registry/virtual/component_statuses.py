"""Serves componentstatuses by probing the store and checking the components' Leases."""

from __future__ import annotations

import trio

from k8slite.api.kinds import LEASES
from k8slite.api.meta import Obj, parse_time
from k8slite.api.status import ApiError
from k8slite.apiserver.http.message import Response
from k8slite.apiserver.registry.virtual.computed import answer
from k8slite.apiserver.request.call import Call, Context
from k8slite.apiserver.request.negotiation import negotiate
from k8slite.apiserver.request.options import list_options

STORE = "etcd-0"
LEADERS = {"controller-manager": "kube-controller-manager", "scheduler": "kube-scheduler"}
"""Component -> its leader election Lease in kube-system."""
STORE_SECONDS = 2.0


async def get(call: Call) -> Response:
    """Get one ComponentStatus. Unknown names raise ApiError 500, as in kube-apiserver."""
    form = negotiate(call)
    if call.info.name not in (STORE, *LEADERS):
        raise ApiError(500, "", f"Component not found: {call.info.name}")
    typed = {"kind": call.kind.kind, "apiVersion": call.kind.api_version}
    return answer(call, form, [typed | await _status(call, call.info.name)], is_list=False)


async def list_(call: Call) -> Response:
    """List the ComponentStatuses."""
    form = negotiate(call)
    selection = list_options(call, call.kind).selection
    found = [await _status(call, name) for name in sorted((STORE, *LEADERS))]
    chosen = [o for o in found if selection.labels.matches({}) and selection.fields.matches(o)]
    return answer(call, form, chosen, is_list=True)


async def _status(call: Call, name: str) -> Obj:
    problem = (
        await _ask_store(call.context) if name == STORE else _problem(call.context, LEADERS[name])
    )
    condition = {"type": "Healthy", "status": "False" if problem else "True"}
    condition |= {"error": problem} if problem else {"message": "ok"}
    return {"metadata": {"name": name}, "conditions": [condition]}


async def _ask_store(context: Context) -> str:
    with trio.move_on_after(STORE_SECONDS):
        try:
            await context.watch_cache.wait_fresh()
        except ApiError as error:
            return error.message
        return ""
    return "the store does not answer"


def _problem(context: Context, lease: str) -> str:
    """Return why the component has no leader, or "" if it has one."""
    entry = context.watch_cache.cache(LEASES).get("kube-system", lease)
    spec: Obj = {} if entry is None else entry.parsed().get("spec") or {}
    if not spec.get("holderIdentity") or not spec.get("renewTime"):
        return f"nobody holds the lease {lease}"
    if parse_time(spec["renewTime"]) + (spec.get("leaseDurationSeconds") or 0) < context.now():
        return f"the lease {lease} was last renewed at {spec['renewTime']}"
    return ""
