"""Checks a DNS add-on, such as CoreDNS, that has taken over the Service `kube-dns`."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from typing import Any, Final

import trio

from k8slite.api.meta import Obj
from raftkv.base.starvation import stretched

NAMESPACE: Final = "kube-system"
SERVICE: Final = "kube-dns"
QUERIED_NAME: Final = "kubernetes.default.svc.cluster.local"
QUERY_SECONDS: Final = 1.0


def add_on_state(service: Obj, slices: Iterable[Obj], pods: Iterable[Obj]) -> dict[str, Any]:
    """Describe the add-on, given the Service and the objects of its namespace.

    The result has either the ready `endpoints` to query, or the `problem` that there are none.
    It is empty while the built-in servers answer.
    """
    selector = service["spec"].get("selector")
    if not selector:
        return {}
    ports = service["spec"].get("ports") or ()
    names = [p.get("name") or "" for p in ports if (p["port"], p.get("protocol")) == (53, "UDP")]
    endpoints = []
    for each in slices:
        if not _has_labels(each, {"kubernetes.io/service-name": SERVICE}):
            continue
        numbers = [p.get("port") for p in each.get("ports") or () if (p.get("name") or "") in names]
        for endpoint in filter(_is_serving, each.get("endpoints") or ()):
            node = endpoint.get("nodeName", "")
            address = endpoint["addresses"][0]
            pod = (endpoint.get("targetRef") or {}).get("name", address)
            if pod == f"{SERVICE}-{node}" or each["metadata"]["name"] == f"{SERVICE}-{node}":
                return {}
            endpoints += [
                {"pod": pod, "node": node, "address": address, "port": n} for n in numbers if n
            ]
    if endpoints:
        return {"endpoints": endpoints}
    pod = next((each for each in pods if _has_labels(each, selector)), None)
    cause = _pod_problem(pod) if pod else "no pod matches its selector"
    return {"problem": f"the Service {SERVICE} has no ready endpoint for UDP port 53 ({cause})"}


def _has_labels(obj: Obj, labels: dict[str, str]) -> bool:
    return labels.items() <= (obj["metadata"].get("labels") or {}).items()


def _is_serving(endpoint: Obj) -> bool:
    """Whether the proxy may use an endpoint. It falls back to terminating ones that still serve."""
    conditions = endpoint.get("conditions") or {}
    return conditions.get("ready") is not False or bool(conditions.get("serving"))


def _pod_problem(pod: Obj) -> str:
    status = pod.get("status") or {}
    containers = status.get("containerStatuses") or ()
    reasons = (s.get("reason") for each in containers for s in (each.get("state") or {}).values())
    reason = next(filter(None, reasons), status.get("phase", "Pending"))
    return f"pod {NAMESPACE}/{pod['metadata']['name']} has the status {reason}"


async def query(address: str, port: int) -> str:
    """Send one query to a DNS server. Returns "" if it works, and else what the server does."""
    # Few clusters have an add-on, so the others save the memory of these modules.
    from dns import exception, message, rcode

    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with (
            trio.fail_after(stretched(QUERY_SECONDS)),
            trio.socket.socket(family, socket.SOCK_DGRAM) as sock,
        ):
            await sock.connect((address, port))
            await sock.send(message.make_query(QUERIED_NAME, "A").to_wire())
            code = message.from_wire(await sock.recv(4096)).rcode()
    except (OSError, trio.TooSlowError, exception.DNSException):
        return f"does not answer DNS queries on port {port}"
    # A server with an access list may refuse nodes and still serve pods.
    if code in (rcode.NOERROR, rcode.REFUSED):
        return ""
    return f"answers {rcode.to_text(code)} for {QUERIED_NAME}"
