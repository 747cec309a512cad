"""Table rows for the kinds of networking.k8s.io."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from k8slite.api.meta import Obj
from k8slite.api.tables.core import NONE, balancer_addresses, created, selector_text


def _ingress(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    return [
        o["metadata"]["name"],
        spec.get("ingressClassName") or NONE,
        _hosts(spec.get("rules") or []),
        ",".join(balancer_addresses(o)),
        "80, 443" if spec.get("tls") else "80",
        created(o, now),
    ]


def _hosts(rules: list[Obj]) -> str:
    """Return the hosts of the first three rules, and the number of further rules."""
    hosts: list[str] = []
    for rule in rules:
        if len(hosts) == 3:
            return f"{','.join(hosts)} + {len(rules) - 3} more..."
        hosts += [rule["host"]] if rule.get("host") else []
    return ",".join(hosts) or "*"


def _ingress_class(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    parameters = spec.get("parameters")
    shown = NONE
    if parameters:
        shown = parameters.get("kind", "")
        if parameters.get("apiGroup"):
            shown += f".{parameters['apiGroup']}"
        shown += f"/{parameters.get('name', '')}"
    return [o["metadata"]["name"], spec.get("controller", ""), shown, created(o, now)]


def _network_policy(o: Obj, now: float) -> list[Any]:
    selector = (o.get("spec") or {}).get("podSelector")
    return [o["metadata"]["name"], selector_text(selector), created(o, now)]


def _ip_address(o: Obj, now: float) -> list[Any]:
    reference = (o.get("spec") or {}).get("parentRef") or {}
    parts = [reference.get("resource", ""), reference.get("namespace"), reference.get("name", "")]
    shown = "/".join(p for p in parts if p)
    if reference.get("group"):
        shown = shown.replace("/", f".{reference['group']}/", 1)
    return [o["metadata"]["name"], shown]


def _service_cidr(o: Obj, now: float) -> list[Any]:
    cidrs = (o.get("spec") or {}).get("cidrs") or ()
    return [o["metadata"]["name"], ",".join(cidrs), created(o, now)]


CELLS: dict[str, Callable[[Obj, float], list[Any]]] = {
    "ingresses.networking.k8s.io": _ingress,
    "ingressclasses.networking.k8s.io": _ingress_class,
    "networkpolicies.networking.k8s.io": _network_policy,
    "ipaddresses.networking.k8s.io": _ip_address,
    "servicecidrs.networking.k8s.io": _service_cidr,
}
