"""Builds the environment of a container. Pure: ConfigMaps and Secrets are arguments.

The order is the kubelet's: service variables, then `envFrom`, then `env`; later ones override
earlier ones. `$(NAME)` can refer to earlier variables and service variables.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterable, Mapping

import attrs

from k8slite.api.meta import Obj
from k8slite.kubelet.inputs.allowance import Allowance
from k8slite.kubelet.inputs.expansion import expand
from k8slite.kubelet.inputs.fields import NodeFacts, field_value, resource_value
from k8slite.kubelet.inputs.variables import parse_variables
from k8slite.kubelet.runtime.interface import ConfigFailure
from raftkv.base.host import Address

KINDS = {"configMap": "configmap", "secret": "secret"}
WORDS = {"configMap": "ConfigMap", "secret": "Secret"}


@attrs.frozen
class Sources:
    """Objects by (kind, name), with kind `configMap` or `secret`, and environment files by volume
    and path; None if missing.
    """

    objects: Mapping[tuple[str, str], Obj]
    files: Mapping[tuple[str, str], str | None] = attrs.field(factory=dict)

    def find(self, kind: str, name: str, *, optional: bool) -> Obj | None:
        """Look up a referenced object. Raises ConfigFailure if it is missing and not optional."""
        found = self.objects.get((kind, name))
        if found is None and not optional:
            raise ConfigFailure(f'{KINDS[kind]} "{name}" not found')
        return found


def references(container: Obj) -> list[tuple[str, str]]:
    """Return the (kind, name) of all objects that the container's environment refers to."""
    found = []
    for source in container.get("envFrom") or ():
        for kind in KINDS:
            if source.get(f"{kind}Ref"):
                found.append((kind, source[f"{kind}Ref"]["name"]))
    for entry in container.get("env") or ():
        for kind in KINDS:
            reference = (entry.get("valueFrom") or {}).get(f"{kind}KeyRef")
            if reference:
                found.append((kind, reference["name"]))
    return list(dict.fromkeys(found))


def file_references(container: Obj) -> list[tuple[str, str]]:
    """Return the volume and path of each environment file of the container."""
    found = [
        (reference["volumeName"], reference["path"])
        for entry in container.get("env") or ()
        if (reference := (entry.get("valueFrom") or {}).get("fileKeyRef"))
    ]
    return list(dict.fromkeys(found))


def data_of(kind: str, obj: Obj) -> dict[str, bytes]:
    """Return the decoded data of a ConfigMap or Secret."""
    if kind == "configMap":
        plain = {key: text.encode() for key, text in (obj.get("data") or {}).items()}
        coded = obj.get("binaryData") or {}
    else:
        plain = {}
        coded = obj.get("data") or {}
    for key, text in coded.items():
        try:
            plain[key] = base64.b64decode(text or "")
        except binascii.Error as error:
            name = obj["metadata"]["name"]
            raise ConfigFailure(f"{KINDS[kind]} {name}: key {key} is not base64: {error}") from None
    return plain


def service_variables(services: Iterable[Obj], namespace: str, *, links: bool) -> dict[str, str]:
    """Return the variables for the Service default/kubernetes, and with `links` for all of the
    namespace.
    """
    env: dict[str, str] = {}
    for service in services:
        meta = service["metadata"]
        master = (meta["namespace"], meta["name"]) == ("default", "kubernetes")
        if not master and not (links and meta["namespace"] == namespace):
            continue
        spec = service["spec"]
        address = spec.get("clusterIP")
        ports = spec.get("ports") or []
        if not address or address == "None" or not ports:
            continue
        env.update(_links(meta["name"].upper().replace("-", "_"), address, ports))
    return env


def _links(prefix: str, address: str, ports: list[Obj]) -> dict[str, str]:
    env = {f"{prefix}_SERVICE_HOST": address, f"{prefix}_SERVICE_PORT": str(ports[0]["port"])}
    for port in ports:
        if port.get("name"):
            name = port["name"].upper().replace("-", "_")
            env[f"{prefix}_SERVICE_PORT_{name}"] = str(port["port"])
    for number, port in enumerate(ports):
        protocol = port.get("protocol", "TCP")
        url = f"{protocol.lower()}://{Address(address, port['port'])}"
        stem = f"{prefix}_PORT_{port['port']}_{protocol}"
        if number == 0:
            env[f"{prefix}_PORT"] = url
        env[stem] = url
        env[f"{stem}_PROTO"] = protocol.lower()
        env[f"{stem}_PORT"] = str(port["port"])
        env[f"{stem}_ADDR"] = address
    return env


def make_environment(
    pod: Obj,
    container: Obj,
    *,
    sources: Sources,
    services: Mapping[str, str],
    node: NodeFacts,
    pod_ip: str,
) -> dict[str, str]:
    """Return all variables, in order. Raises ConfigFailure with the kubelet's message."""
    namespace = pod["metadata"]["namespace"]
    env: dict[str, str] = {}
    take = Allowance("environment variables").take
    for source in container.get("envFrom") or ():
        for key, text in sorted(_from_object(source, sources).items()):
            env[take((source.get("prefix") or "") + key)] = take(text)
    known = {**services, **env}
    for entry in container.get("env") or ():
        name = entry["name"]
        if entry.get("valueFrom"):
            found = _from_reference(
                pod, container, entry["valueFrom"], namespace, sources, node, pod_ip
            )
            if found is None:
                continue
            text = found
        else:
            text = expand(entry.get("value") or "", known)
        env[name] = known[name] = take(text)
    return {**services, **env}


def _from_object(source: Obj, sources: Sources) -> dict[str, str]:
    for kind in KINDS:
        reference = source.get(f"{kind}Ref")
        if reference:
            obj = sources.find(kind, reference["name"], optional=bool(reference.get("optional")))
            return {} if obj is None else _texts(kind, obj)
    return {}


def _from_reference(
    pod: Obj,
    container: Obj,
    source: Obj,
    namespace: str,
    sources: Sources,
    node: NodeFacts,
    pod_ip: str,
) -> str | None:
    if source.get("fieldRef"):
        return field_value(pod, source["fieldRef"]["fieldPath"], node, pod_ip)
    if source.get("resourceFieldRef"):
        return resource_value(pod, container["name"], source["resourceFieldRef"], node)
    if source.get("fileKeyRef"):
        return _from_file(source["fileKeyRef"], sources)
    for kind in KINDS:
        reference = source.get(f"{kind}KeyRef")
        if not reference:
            continue
        optional = bool(reference.get("optional"))
        obj = sources.find(kind, reference["name"], optional=optional)
        if obj is None:
            return None
        data = _texts(kind, obj)
        if reference["key"] in data:
            return data[reference["key"]]
        if optional:
            return None
        raise ConfigFailure(
            f"couldn't find key {reference['key']} in {WORDS[kind]} {namespace}/{reference['name']}"
        )
    raise ConfigFailure("an environment variable's valueFrom names no source this kubelet knows")


def _from_file(reference: Obj, sources: Sources) -> str | None:
    name, path = reference["key"], reference["path"]
    text = sources.files.get((reference["volumeName"], path))
    optional = bool(reference.get("optional"))
    if text is None and not optional:
        raise ConfigFailure(f'file "{path}" not found in volume "{reference["volumeName"]}"')
    try:
        found = parse_variables(text or "").get(name)
    except ValueError as error:
        raise ConfigFailure(f'couldn\'t parse env file "{path}": {error}') from None
    if found is None and not optional:
        raise ConfigFailure(f'environment variable key "{name}" not found in file "{path}"')
    return found


def _texts(kind: str, obj: Obj) -> dict[str, str]:
    """Return the values that can be variables: all but `binaryData`."""
    if kind == "configMap":
        return dict(obj.get("data") or {})
    return {
        key: data.decode("utf-8", "surrogateescape") for key, data in data_of(kind, obj).items()
    }
