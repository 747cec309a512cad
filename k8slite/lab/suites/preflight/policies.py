"""Lets the load, which comes from the nodes, pass NetworkPolicies as an allowed client does."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.cluster.settings.address_ranges import DEFAULT_PODS
from k8slite.lab.objects.templates import Template, of_kind, templates_in
from k8slite.lab.suites.preflight.findings import Supply

PREFIX: Final = "k8slite-load-"
NOT_PODS: Final = {"ipBlock": {"cidr": "0.0.0.0/0", "except": [DEFAULT_PODS[0]]}}
"""Matches the nodes of any temporary cluster, whose addresses differ from run to run."""


def passes_for(service: Obj, objects: Sequence[Obj]) -> Iterator[Supply]:
    """Yield policies that open to the nodes those ports that are open to some client.

    They select only pods that are isolated already, so traffic between pods stays as it is.
    """
    pods = [template for template in templates_in(objects) if template.is_behind(service)]
    for policy in of_kind(objects, "NetworkPolicy"):
        rules = [rule for rule in policy["spec"].get("ingress") or () if rule.get("from")]
        is_ours = meta.name(policy).startswith(PREFIX)
        if rules and not is_ours and any(_isolates(policy, pod) for pod in pods):
            opened = _beside(policy, [{**rule, "from": [NOT_PODS]} for rule in rules])
            yield Supply.of(
                opened, f"admits the load like a client that {meta.name(policy)} allows"
            )


def blocking(pod: Template, port: int | str, source: str, policies: Sequence[Obj]) -> list[Obj]:
    """Return the policies that isolate a pod, unless one admits the address to the target port."""
    isolating = [policy for policy in policies if _isolates(policy, pod)]
    rules = (rule for policy in isolating for rule in policy["spec"].get("ingress") or ())
    is_open = any(_has_peer(rule, source) and _has_port(rule, pod, port) for rule in rules)
    return [] if is_open else [p for p in isolating if not meta.name(p).startswith(PREFIX)]


def opening(policy: Obj, port: int | str) -> Obj:
    """Return a policy that opens one port of the pods that `policy` isolates."""
    opened = _beside(policy, [{"ports": [{"port": port}]}])
    opened["metadata"]["name"] = f"allow-port-{port}"
    return opened


def _beside(policy: Obj, rules: list[Obj]) -> Obj:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": PREFIX + meta.name(policy), "namespace": meta.namespace(policy)},
        "spec": {"podSelector": policy["spec"].get("podSelector") or {}, "ingress": rules},
    }


def _isolates(policy: Obj, pod: Template) -> bool:
    spec = policy["spec"]
    applies = meta.namespace(policy) == pod.namespace and "Ingress" in spec["policyTypes"]
    return applies and from_object(spec.get("podSelector") or {}).matches(pod.labels)


def _has_peer(rule: Obj, source: str) -> bool:
    def contains(cidr: str) -> bool:
        return ipaddress.ip_address(source) in ipaddress.ip_network(cidr, strict=False)

    blocks = (peer["ipBlock"] for peer in rule.get("from") or () if "ipBlock" in peer)
    return not rule.get("from") or any(
        contains(block["cidr"]) and not any(map(contains, block.get("except") or ()))
        for block in blocks
    )


def _has_port(rule: Obj, pod: Template, port: int | str) -> bool:
    named = {p.get("name"): p["containerPort"] for c in pod.containers for p in c.get("ports", ())}

    def number(value: int | str) -> int:
        return value if isinstance(value, int) else int(named.get(value, 0))

    return any(
        "port" not in entry
        or number(entry["port"]) <= number(port) <= number(entry.get("endPort") or entry["port"])
        for entry in rule.get("ports") or [{}]
        if entry.get("protocol", "TCP") == "TCP"
    )
