"""Makes the objects that manifests assume, and that are harmless to add to a temporary cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.controllers.storage.volume_binder import NO_PROVISIONER
from k8slite.controllers.storage.volume_provisioner import STANDARD
from k8slite.lab.objects.templates import creators_of, of_kind, templates_in
from k8slite.lab.suites.preflight.findings import Supply

BUILT_IN: Final = {
    "Namespace": ("default", "kube-system", "kube-public", "kube-node-lease"),
    "PriorityClass": ("system-cluster-critical", "system-node-critical"),
    "StorageClass": (meta.name(STANDARD),),
    "ServiceAccount": ("default",),
}
CLASS_ANNOTATION: Final = "volume.beta.kubernetes.io/storage-class"
NAMESPACE_FLAG: Final = re.compile(
    r"\b(?:kubectl|helm)\b[^|;&]*?\s(?:-n|--namespace)[ =]+['\"]?([a-z0-9][-a-z0-9]*)(?![^\s'\";])"
)
CREATES_NAMESPACE: Final = re.compile(r"\bcreate\s+(ns|namespace|-f)\b|--create-namespace")


def supplies_for(applied: Sequence[Obj], existing: Sequence[Obj]) -> list[Supply]:
    """Return what the `applied` objects refer to, and neither they nor the cluster contain."""
    objects = [*applied, *existing]
    present = {(obj["kind"], meta.key(obj)) for obj in of_kind(objects, *BUILT_IN)}
    # A class that only pairs claims with the user's own volumes needs no object.
    present |= {("StorageClass", class_of(pv)) for pv in of_kind(objects, "PersistentVolume")}
    return [
        supply
        for supply in dict.fromkeys(_assumed(applied, objects))
        if (supply.kind, supply.name) not in present
        if meta.split_key(supply.name)[1] not in BUILT_IN[supply.kind]
    ]


def _assumed(applied: Sequence[Obj], objects: Sequence[Obj]) -> Iterator[Supply]:
    yield from map(_namespace, filter(None, map(meta.namespace, applied)))
    claims = of_kind(objects, "PersistentVolumeClaim")
    for template in templates_in(objects):
        account = _object("v1", "ServiceAccount", template.account)
        account["metadata"]["namespace"] = template.namespace
        yield Supply.of(account, "no permissions added")
        if name := template.spec.get("priorityClassName"):
            priority = _object("scheduling.k8s.io/v1", "PriorityClass", name, value=0)
            yield Supply.of(priority, "value 0")
        claims += template.owner["spec"].get("volumeClaimTemplates") or ()
        volumes = template.spec.get("volumes") or ()
        claims += [v["ephemeral"]["volumeClaimTemplate"] for v in volumes if "ephemeral" in v]
    for name in filter(None, map(class_of, claims)):
        yield Supply.of({**STANDARD, "metadata": {"name": name}}, "local volumes, in every zone")


def lacks_provisioner(obj: Obj, objects: Sequence[Obj]) -> bool:
    """Whether this is a StorageClass of a cloud, for which nothing here would create volumes."""
    if not of_kind([obj], "StorageClass"):
        return False
    is_served = obj["provisioner"] in (STANDARD["provisioner"], NO_PROVISIONER)
    return not (is_served or creators_of(["persistentvolumes"], objects))


def namespaces_for(commands: Sequence[str], given: str, used: Sequence[str]) -> list[list[Supply]]:
    """Return the namespaces to create before each setup command.

    `given` is that of -n, and `used` are those of the manifests. Creating them all at the start
    would break a script that runs `kubectl create namespace`.
    """
    any_creates = any(map(CREATES_NAMESPACE.search, commands))
    present = {"", *BUILT_IN["Namespace"]}
    found = []
    for command in commands:
        names = NAMESPACE_FLAG.findall(command)
        if CREATES_NAMESPACE.search(command):
            present.update(re.findall(r"[-\w]+", command))
        elif not any_creates:
            names += [given, *(used if command.startswith("kubectl ") else ())]
        found.append([_namespace(name) for name in dict.fromkeys(names) if name not in present])
        present.update(names)
    return found


def _namespace(name: str) -> Supply:
    return Supply.of(_object("v1", "Namespace", name))


def class_of(obj: Obj) -> str:
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    return str(annotations.get(CLASS_ANNOTATION) or obj["spec"].get("storageClassName") or "")


def _object(version: str, kind: str, name: str, **fields: Any) -> Obj:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}
