"""Finds what pods need and only the user can provide, with the command that creates it."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.helpers.pod_references import used_volumes
from k8slite.api.meta import Obj
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.templates import Template, creators_of, of_kind

RESOURCES: Final = {
    "Secret": "secrets",
    "ConfigMap": "configmaps",
    "PersistentVolumeClaim": "persistentvolumeclaims",
    "RuntimeClass": "runtimeclasses.node.k8s.io",
    "CSIDriver": "csidrivers.storage.k8s.io",
}
ROOT_CA: Final = ("ConfigMap", "kube-root-ca.crt")
TOKEN: Final = "kubernetes.io/service-account-token"
ALL_KEYS: Final = "*"

Reference = tuple[str, str, list[str]]
"""The kind and the name of an object, and the keys that a pod reads."""


@attrs.define
class Need:
    """A missing object, or the missing keys of an object that `exists`."""

    kind: str
    key: str
    exists: bool
    keys: set[str] = attrs.Factory(set)
    users: list[Template] = attrs.Factory(list)

    def may_be_created(self, objects: Sequence[Obj]) -> bool:
        """Whether a pod that can start without the object is allowed to write it."""
        creators = creators_of([RESOURCES[self.kind].partition(".")[0]], objects)
        return any(pod not in self.users or pod.spec.get("initContainers") for pod in creators)

    @property
    def problem(self) -> str:
        users = ", ".join(dict.fromkeys(label_of(user.owner) for user in self.users))
        keys = ", ".join(sorted(self.keys - {ALL_KEYS}))
        if self.exists:
            return f"{self.kind} {self.key} lacks keys that are needed by {users}: {keys}"
        read = [keys, "any that the program expects" * (ALL_KEYS in self.keys)]
        listed = f" (keys: {', and '.join(filter(None, read))})" if self.keys else ""
        return f"{self.kind} {self.key} is missing, and is needed by {users}{listed}"

    @property
    def remedy(self) -> str:
        namespace, name = meta.split_key(self.key)
        if self.exists:
            return f"add the keys to the {self.kind}"
        if self.kind == "CSIDriver":
            return "install the driver with --setup, or replace the volume in an overlay"
        obj = {"apiVersion": "v1", "kind": self.kind, "metadata": {"name": name}}
        if self.kind == "RuntimeClass":
            runtime = {**obj, "apiVersion": "node.k8s.io/v1", "handler": "runc"}
            return f"to use the default runtime, add {as_flag(runtime)}"
        if self.kind == "PersistentVolumeClaim":
            spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
            claim = {**obj, "metadata": {"name": name, "namespace": namespace}, "spec": spec}
            return f"add its manifest with -f, or for an empty volume add {as_flag(claim)}"
        what = ["secret", "generic"] if self.kind == "Secret" else ["configmap"]
        values = [
            f"--from-literal={key}=VALUE" for key in sorted(self.keys - {ALL_KEYS}) or ["KEY"]
        ]
        command = shlex.join(["kubectl", "create", *what, name, "-n", namespace, *values])
        return f"add --setup {shlex.quote(command)}"


def as_flag(obj: Obj) -> str:
    """Write the flag that deploys an object, for bash or zsh."""
    return f"-f <(echo {shlex.quote(json.dumps(obj))})"


def unmet_needs(templates: Sequence[Template], objects: Sequence[Obj]) -> list[Need]:
    """Return what keeps the pods of these templates from starting among these objects."""
    present = {(obj["kind"], meta.key(obj)): obj for obj in of_kind(objects, *RESOURCES)}
    needs: dict[tuple[str, str], Need] = {}
    for template in templates:
        for kind, name, keys in _references(template):
            key = name if kind in ("RuntimeClass", "CSIDriver") else f"{template.namespace}/{name}"
            found = present.get((kind, key))
            lacking = set(keys) - _keys_of(found) if found else set(keys)
            if (kind, name) != ROOT_CA and (lacking or not found):
                need = needs.setdefault((kind, key), Need(kind, key, bool(found)))
                need.keys |= lacking
                need.keys |= set() if found else set(_mounted_files(template, kind, name))
                need.users.append(template)
    return list(needs.values())


def _mounted_files(template: Template, kind: str, name: str) -> Iterator[str]:
    """Yield the keys that are mounted by `subPath`. A pod starts without them, but needs them."""
    volumes = template.spec.get("volumes") or ()
    names = [volume["name"] for volume in volumes if (kind, name, [ALL_KEYS]) in _keyed(volume)]
    for container in template.containers:
        for mount in container.get("volumeMounts") or ():
            if mount["name"] in names and mount.get("subPath"):
                yield mount["subPath"]


def _keys_of(obj: Obj) -> set[str]:
    keys = {key for field in ("data", "stringData", "binaryData") for key in obj.get(field) or ()}
    return {
        ALL_KEYS,
        *keys,
        *(("token", "ca.crt", "namespace") if obj.get("type") == TOKEN else ()),
    }


def _references(template: Template) -> Iterator[Reference]:
    if name := template.spec.get("runtimeClassName"):
        yield "RuntimeClass", name, []
    for container in template.containers:
        for source in container.get("envFrom") or ():
            yield from _keyed(source, "Ref")
        for variable in container.get("env") or ():
            yield from _keyed(variable.get("valueFrom") or {}, "KeyRef")
    own_claims = set(map(meta.name, template.owner["spec"].get("volumeClaimTemplates") or ()))
    used = used_volumes(template.spec)
    for volume in template.spec.get("volumes") or ():
        if volume["name"] in own_claims:
            continue
        if claim := volume.get("persistentVolumeClaim"):
            yield "PersistentVolumeClaim", claim["claimName"], []
        if volume not in used:  # the kubelet ignores it, but the scheduler needs every claim
            continue
        if "csi" in volume:
            yield "CSIDriver", volume["csi"]["driver"], []
        for source in (volume, *(volume.get("projected", {}).get("sources") or ())):
            yield from _keyed(source)


def _keyed(source: Obj, suffix: str = "") -> Iterator[Reference]:
    for kind, field in (("Secret", "secret"), ("ConfigMap", "configMap")):
        ref = source.get(field + suffix)
        if ref and not ref.get("optional"):
            keys = [item["key"] for item in ref.get("items") or [ref] if "key" in item]
            yield kind, ref.get("name") or ref.get("secretName", ""), keys or [ALL_KEYS]
