"""pods/log: streams the response of the kubelet."""

from __future__ import annotations

from urllib.parse import urlencode

from k8slite.api.meta import Obj
from k8slite.api.status import (
    ApiError,
    bad_request,
    forbidden_field,
    invalid_kind,
    invalid_value,
    not_supported,
)
from k8slite.apiserver.http.message import Response, StreamResponse, UpgradeResponse
from k8slite.apiserver.outbound.connection import unreachable
from k8slite.apiserver.registry.verbs.reads import find
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.options import integer
from k8slite.apiserver.streaming.dial import kubelet_address, open_kubelet
from k8slite.apiserver.streaming.log_socket import choose, log_socket
from k8slite.apiserver.streaming.passing import copying
from k8slite.streaming.bytes import BROKEN
from k8slite.streaming.upgrade import is_websocket

REFUSAL_BYTES_MAX = 64 * 1024
_FLAGS = ("follow", "previous", "timestamps")
_PASSED_ON = ("sinceSeconds", "sinceTime", "tailLines", "limitBytes", "stream")


async def pod_log(call: Call) -> Response | StreamResponse | UpgradeResponse:
    """Handle GET pods/NAME/log."""
    _check_options(call)
    entry = await find(call)
    pod = entry.parsed()
    container = container_of(call, pod)
    node = (pod.get("spec") or {}).get("nodeName", "")
    if not node:
        return Response(204, b"", b"")
    headers = call.request.headers
    agreed = choose(headers) if is_websocket(headers) else None
    address = kubelet_address(call, node)
    given = {name: call.param(name) for name in _PASSED_ON if call.param(name)}
    given |= {flag: "true" for flag in _FLAGS if call.flag(flag)}
    name = pod["metadata"]["name"]
    path = f"/containerLogs/{call.namespace}/{name}/{container}"
    if given:
        path += "?" + urlencode(given)
    backend = await open_kubelet(call, address)
    try:
        await backend.request("GET", path, [(b"Host", str(address).encode())])
        if backend.status != 200:
            raise _refusal(backend.status, await backend.read_rest(REFUSAL_BYTES_MAX))
    except BROKEN as error:
        await backend.aclose()
        raise unreachable(address, error) from None
    except BaseException:
        await backend.aclose()
        raise
    if agreed is not None:
        return log_socket(backend, *agreed)
    return StreamResponse(200, copying(backend), b"text/plain", abandon=backend.aclose)


def container_of(call: Call, pod: Obj) -> str:
    """Return the requested container, or the default one. Raises ApiError 400."""
    spec = pod.get("spec") or {}
    name = pod["metadata"]["name"]
    groups = ("initContainers", "containers", "ephemeralContainers")
    known = [c["name"] for group in groups for c in spec.get(group) or ()]
    wanted = call.param("container")
    if wanted:
        if wanted not in known:
            raise bad_request(f"container {wanted} is not valid for pod {name}")
        return wanted
    containers = spec.get("containers") or []
    if len(containers) == 1:
        return str(containers[0]["name"])
    raise bad_request(
        f"a container name must be specified for pod {name}, choose one of: [{' '.join(known)}]"
    )


_STREAMS = ("All", "Stderr", "Stdout")


def _check_options(call: Call) -> None:
    """Validate log options. Raises ApiError 400 if they are malformed, or 422 if invalid."""
    numbers = {
        name: integer(call.param(name)) for name in ("tailLines", "limitBytes", "sinceSeconds")
    }
    tail, limit, seconds = numbers.values()
    problems = []
    if tail is not None and tail < 0:
        problems.append(invalid_value("tailLines", tail, "must be greater than or equal to 0"))
    if limit is not None and limit < 1:
        problems.append(invalid_value("limitBytes", limit, "must be greater than 0"))
    if seconds is not None and call.param("sinceTime"):
        detail = "at most one of `sinceTime` or `sinceSeconds` may be specified"
        problems.append(forbidden_field("", detail))
    elif seconds is not None and seconds < 1:
        problems.append(invalid_value("sinceSeconds", seconds, "must be greater than 0"))
    stream = call.param("stream") or "All"
    if stream not in _STREAMS:
        problems.append(not_supported("stream", stream, _STREAMS))
    if tail is not None and stream != "All":
        detail = "`tailLines` and specific `stream` are mutually exclusive for now"
        problems.append(forbidden_field("", detail))
    if problems:
        raise invalid_kind("PodLogOptions", "", call.info.name, problems)


def _refusal(status: int, body: bytes) -> ApiError:
    text = body.decode(errors="replace").strip()
    if status == 404:
        return ApiError(404, "NotFound", text or "the server could not find the requested resource")
    if status == 400:
        return bad_request(text)
    return ApiError(500, "InternalError", f"Internal error occurred: {text}")
