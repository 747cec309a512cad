"""Admission of CONNECT requests: exec, attach, port-forward and proxy.

Webhooks see the query parameters as an object (PodExecOptions...), and may refuse or change it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from urllib.parse import urlencode

from k8slite.api.encoding.codec import Expected
from k8slite.api.meta import Obj, copy
from k8slite.api.values.numbers import is_count
from k8slite.apiserver.admission.chain import admit_part
from k8slite.apiserver.admission.dynamic.attributes import CONNECT
from k8slite.apiserver.http.message import Response, StreamResponse, UpgradeResponse
from k8slite.apiserver.request.call import Call

Answer = Response | StreamResponse | UpgradeResponse
Handler = Callable[[Call], Awaitable[Answer]]
_FLAGS = ("stdin", "stdout", "stderr", "tty")
_PROXY = "proxy"


def connecting(handler: Handler) -> Handler:
    """Wrap a handler so that admission runs before it."""

    async def admitted(call: Call) -> Answer:
        options = _options(call)
        before = copy(options)
        body = Expected("", "v1", options["kind"])
        await admit_part(call, body, options, operation=CONNECT)
        if options != before and call.info.subresource != _PROXY:
            _take(call, options)
        return await handler(call)

    return admitted


def _options(call: Call) -> Obj:
    """Return the query parameters as an options object."""
    query = call.request.query
    kind = call.kind.subresources[call.info.subresource].kind
    options: Obj = {"kind": kind, "apiVersion": "v1"}
    if call.info.subresource == _PROXY:
        options["path"] = "/" + call.info.rest if call.info.rest else ""
        return options
    for flag in _FLAGS:
        if call.flag(flag):
            options[flag] = True
    if query.get("container"):
        options["container"] = query["container"][0]
    if query.get("command"):
        options["command"] = list(query["command"])
    ports = [int(p) for each in query.get("ports", ()) for p in each.split(",") if is_count(p)]
    if ports:
        options["ports"] = ports
    return options


def _take(call: Call, options: Obj) -> None:
    """Write the options back into the query, since admission may have changed them."""
    query: dict[str, list[str]] = {flag: ["true"] for flag in _FLAGS if options.get(flag)}
    if options.get("container"):
        query["container"] = [str(options["container"])]
    if options.get("command"):
        query["command"] = [str(word) for word in options["command"]]
    if options.get("ports"):
        query["ports"] = [str(port) for port in options["ports"]]
    call.request.query.clear()
    call.request.query.update(query)
    call.request.query_string = urlencode(query, doseq=True)
