"""The table of handlers by subresource and verb. /status is generic for most kinds."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from k8slite.api.meta import Obj, copy
from k8slite.api.status import invalid, invalid_value
from k8slite.api.validation.objectmeta import check_finalizer
from k8slite.apiserver.http.message import Response, StreamResponse, UpgradeResponse
from k8slite.apiserver.registry.subresource import pods
from k8slite.apiserver.registry.subresource.connect import connecting
from k8slite.apiserver.registry.subresource.evictions import evict
from k8slite.apiserver.registry.subresource.logs import pod_log
from k8slite.apiserver.registry.subresource.proxy import PROXY
from k8slite.apiserver.registry.subresource.scale import get_scale, patch_scale, put_scale
from k8slite.apiserver.registry.subresource.streams import attach_pod, exec_pod, forward_ports
from k8slite.apiserver.registry.subresource.tokens import create_token
from k8slite.apiserver.registry.verbs import reads, writes
from k8slite.apiserver.registry.verbs.modify import modify
from k8slite.apiserver.request.call import Call

Handler = Callable[[Call], Awaitable[Response | StreamResponse | UpgradeResponse]]

SCALE: dict[str, Handler] = {"get": get_scale, "update": put_scale, "patch": patch_scale}


async def finalize(call: Call) -> Response:
    """Handle PUT namespaces/NAME/finalize: the only update that may change spec.finalizers.

    Emptying them completes a deletion.
    """
    given = writes.read_named(call)
    problems = [
        invalid_value(f"spec.finalizers[{i}]", name, message)
        for i, name in enumerate(given["spec"].get("finalizers") or ())
        for message in check_finalizer(name)
    ]
    if problems:
        raise invalid(call.kind, call.info.name, problems)

    def transform(old: Obj) -> Obj:
        return {**copy(given), "status": old["status"]}

    change = await modify(call, transform, part="finalize")
    return writes.answer(call, 200, change.obj)


def _connects(handler: Handler) -> dict[str, Handler]:
    return dict.fromkeys(("get", "create"), connecting(handler))


_PROXIES: dict[str, Handler] = {verb: connecting(handler) for verb, handler in PROXY.items()}
SUBRESOURCES: dict[str, dict[str, Handler]] = {
    "namespaces/finalize": {"update": finalize},
    "pods/binding": {"create": pods.bind},
    "pods/eviction": {"create": evict},
    "pods/log": {"get": pod_log},
    "pods/exec": _connects(exec_pod),
    "pods/attach": _connects(attach_pod),
    "nodes/proxy": _PROXIES,
    "pods/proxy": _PROXIES,
    "services/proxy": _PROXIES,
    "pods/portforward": _connects(forward_ports),
    "pods/ephemeralcontainers": {
        "get": reads.get,
        "update": pods.ephemeral_containers,
        "patch": pods.patch_ephemeral,
    },
    "pods/resize": {"get": reads.get, "update": pods.resize, "patch": pods.patch_resize},
    "serviceaccounts/token": {"create": create_token},
    "deployments.apps/scale": SCALE,
    "replicasets.apps/scale": SCALE,
    "statefulsets.apps/scale": SCALE,
    "replicationcontrollers/scale": SCALE,
    "certificatesigningrequests.certificates.k8s.io/approval": {
        "get": reads.get,
        "update": writes.update_status,
        "patch": writes.patch_status,
    },
}
