"""Defaults of NetworkPolicies and IngressClasses."""

from __future__ import annotations

from k8slite.api.meta import Obj


def default_network_policy(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    spec.setdefault("podSelector", {})
    for direction in ("ingress", "egress"):
        for rule in spec.get(direction) or ():
            for port in rule.get("ports") or ():
                port.setdefault("protocol", "TCP")
    if not spec.get("policyTypes"):
        spec["policyTypes"] = ["Ingress"] + (["Egress"] if spec.get("egress") else [])


def default_ingress_class(o: Obj) -> None:
    parameters = (o.get("spec") or {}).get("parameters")
    if parameters is not None:
        parameters.setdefault("scope", "Cluster")
