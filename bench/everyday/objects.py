"""Builds the objects that the jobs send (pure)."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any, Final

from k8slite.api.meta import Obj

TEXT: Final = {"type": "string", "maxLength": 60}
NUMBER: Final = {"type": "integer"}


def named(api_version: str, kind: str, name: str, **fields: Any) -> Obj:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def config_maps(count: int, size: int = 200, seed: int = 0, **metadata: Any) -> list[Obj]:
    """ConfigMaps with `size` random characters, spread over 100 values of the label `shard`."""
    rng = random.Random(seed)
    found = []
    for number in range(count):
        each = named("v1", "ConfigMap", f"c{number}", data={"v": rng.randbytes(size // 2).hex()})
        each["metadata"] |= {"labels": {"shard": str(number % 100)}, **metadata}
        found.append(each)
    return found


def pod_spec(script: str, restart: str = "Never") -> Obj:
    container = {"name": "main", "image": "busybox", "command": ["sh", "-c", script]}
    return {"containers": [container], "terminationGracePeriodSeconds": 1, "restartPolicy": restart}


def deployment(name: str, replicas: int) -> Obj:
    labels = {"app": name}
    pod = pod_spec("trap exit TERM; sleep 999 & wait", "Always")
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return named("apps/v1", "Deployment", name, spec=spec)


def applications(count: int, version: str = "1") -> list[Obj]:
    """For each application, a Deployment without pods, ConfigMap, Secret, Service and Role."""
    rule = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}
    found = []
    for name in (f"app{number}" for number in range(count)):
        found += [
            deployment(name, 0),
            named("v1", "ConfigMap", name, data={"k": "v" * 500}),
            named("v1", "Secret", name, stringData={"k": "v"}),
            named("v1", "Service", name, spec={"selector": {"app": name}, "ports": [{"port": 80}]}),
            named("rbac.authorization.k8s.io/v1", "Role", name, rules=[rule]),
        ]
    for each in found:
        each["metadata"]["labels"] = {"version": version}
    return found


def object_schema(properties: Obj, *rules: str) -> Obj:
    return validated({"type": "object", "properties": properties}, rules)


def list_schema(item: Obj, most: int, *rules: str) -> Obj:
    return validated({"type": "array", "maxItems": most, "items": item}, rules)


def validated(schema: Obj, rules: Sequence[str]) -> Obj:
    return schema | ({"x-kubernetes-validations": [{"rule": r} for r in rules]} if rules else {})


def definition(kind: str, group: str, spec: Obj) -> Obj:
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": object_schema({"spec": spec})}
    fields = {
        "group": group,
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    name = f"{plural}.{group}"
    return named("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, spec=fields)


def large_schema() -> Obj:
    """About 300 kB of documented fields, like the schema of a large operator."""

    def part(number: int) -> Obj:
        words = f"of part {number}. " + "Some words. " * 8
        fields = {f"field{n}": TEXT | {"description": f"Field {n} {words}"} for n in range(40)}
        return object_schema(fields)

    return object_schema({f"part{number}": part(number) for number in range(45)})
