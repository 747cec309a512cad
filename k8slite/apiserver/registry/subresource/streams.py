"""pods/exec, pods/attach and pods/portforward: connects the client with the kubelet.

After authorization all data is forwarded unchanged; the kubelet implements the protocols.
"""

from __future__ import annotations

from urllib.parse import quote, urlencode

from k8slite.api.meta import Obj
from k8slite.api.status import bad_request
from k8slite.apiserver.auth.authorize import attributes_of, refusal
from k8slite.apiserver.registry.subresource.logs import container_of
from k8slite.apiserver.registry.verbs.reads import find
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.streaming.dial import kubelet_address, open_kubelet
from k8slite.apiserver.streaming.passing import Answer, pass_on, upgrade_headers

_FLAGS = {"stdin": "input", "stdout": "output", "stderr": "error", "tty": "tty"}
"""Query parameters of the API, and the kubelet's names for them."""


async def exec_pod(call: Call) -> Answer:
    """Handle GET or POST pods/NAME/exec."""
    return await _to_container(call, "exec")


async def attach_pod(call: Call) -> Answer:
    """Handle GET or POST pods/NAME/attach."""
    return await _to_container(call, "attach")


async def _to_container(call: Call, verb: str) -> Answer:
    await _require_create(call)
    pod = (await find(call)).parsed()
    container = container_of(call, pod)
    flags = {name: call.flag(name) for name in _FLAGS}
    query = [(_FLAGS[name], "1") for name, is_asked in flags.items() if is_asked]
    if verb == "exec":
        commands = call.request.query.get("command") or []
        if not commands:
            raise bad_request("you must specify at least one command for the container")
        query += [("command", word) for word in commands]
    if not (flags["stdin"] or flags["stdout"] or flags["stderr"]):
        raise bad_request("you must specify at least 1 of stdin, stdout, stderr")
    return await _to_kubelet(call, pod, verb, container, query)


async def forward_ports(call: Call) -> Answer:
    """Handle GET or POST pods/NAME/portforward."""
    await _require_create(call)
    pod = (await find(call)).parsed()
    ports = ",".join(call.request.query.get("ports") or ())
    return await _to_kubelet(call, pod, "portForward", "", [("port", ports)] if ports else [])


async def _require_create(call: Call) -> None:
    """Require the `create` permission, as WebSockets start with GET but do more than read. Raises
    ApiError 403.
    """
    asked = attributes_of(call.info)._replace(verb="create")
    if call.info.verb == "create" or await call.may(asked):
        return
    await call.context.watch_cache.wait_fresh()
    if not await call.may(asked):
        raise refusal(call.user, asked)


async def _to_kubelet(
    call: Call, pod: Obj, verb: str, container: str, query: list[tuple[str, str]]
) -> Answer:
    name = pod["metadata"]["name"]
    node = (pod.get("spec") or {}).get("nodeName", "")
    if not node:
        raise bad_request(f"pod {name} does not have a host assigned")
    address = kubelet_address(call, node)
    parts = [verb, call.namespace, name]
    if container:
        parts.append(container)
    target = "/" + "/".join(quote(part, safe="") for part in parts)
    if query:
        target += "?" + urlencode(query)
    backend = await open_kubelet(call, address)
    headers = [(b"Host", str(address).encode())]
    headers += upgrade_headers(call.request.headers)
    return await pass_on(backend, call.request.method, target, headers)
