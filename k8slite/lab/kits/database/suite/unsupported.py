"""Names an engine that has no built-in client, instead of waiting for it to answer. Pure."""

from __future__ import annotations

import json
from collections.abc import Sequence

from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.grammar.fields import Invalid
from k8slite.lab.engines.unsupported import advice_about, suggests_supported, unsupported_in
from k8slite.lab.objects.templates import templates_in


def refuse_unsupported(objects: Sequence[Obj]) -> None:
    """Raise Invalid if the objects run such an engine, and nothing suggests a supported one."""
    containers = [c for template in templates_in(objects) for c in template.spec["containers"]]
    keys = ("name", "image", "command", "args")
    programs = json.dumps([container.get(key) for container in containers for key in keys])
    ports = [port.get("containerPort") for c in containers for port in c.get("ports") or ()]
    custom = (obj for obj in objects if not by_gvk(obj["apiVersion"], obj["kind"]))
    kinds = [f"{obj['kind']} {obj['apiVersion']}" for obj in custom]
    # The operator of any other custom resource may yet create a supported database.
    if suggests_supported(programs, ports) or not all(map(unsupported_in, kinds)):
        return
    names = json.dumps([container.get(key) for container in containers for key in keys[:2]])
    if title := unsupported_in(" ".join([names, *kinds])):
        hint = "if a supported database runs here too, name it with --engine"
        raise Invalid(f"{advice_about(title)}; {hint}")
