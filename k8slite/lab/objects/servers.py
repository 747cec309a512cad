"""Reads from a pod's manifest which containers serve, and how. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Final

from k8slite.api.meta import Obj, controller_of

SCRATCH: Final = re.compile(r"(/var)?/(tmp|run|cache|log|dev/shm)(/|$)")
CONFIGURATION: Final = ("configMap", "secret", "projected", "downwardAPI", "image")


def servers_of(pod: Obj, ports: Collection[int]) -> list[Obj]:
    """The containers that may listen on these ports.

    Declaring a port is optional. If no container mentions one of these, those that mention other
    ports are taken for sidecars.
    """
    containers: list[Obj] = pod["spec"]["containers"]
    certain = [each for each in containers if not _ports_of(each).isdisjoint(ports)]
    return certain or [each for each in containers if ports and not _ports_of(each)] or containers


def is_probed(container: Obj) -> bool:
    """Whether a container becomes ready only after a probe has connected to it."""
    return any(_network_probes(container, "readinessProbe", "startupProbe"))


def probes_of(pod: Obj) -> list[tuple[str, str, str]]:
    """List the container, purpose and mechanism of each probe."""
    return [
        (container["name"], purpose, mechanism)
        for container in pod["spec"]["containers"]
        for purpose in ("readiness", "liveness", "startup")
        for mechanism in ("httpGet", "tcpSocket", "grpc", "exec")
        if mechanism in (container.get(f"{purpose}Probe") or ())
    ]


def program_of(container: Obj) -> str:
    """Return the name of a container's command, or else of its image."""
    path: str = (container.get("command") or [container.get("image", "")])[0]
    return re.split("[:@ ]", path.rpartition("/")[2])[0]


def spread_rules_of(pod: Obj) -> Iterator[tuple[str, str, bool]]:
    """Yield the type and topology key of each rule that separates pods, and if it is required."""
    repulsion = pod["spec"].get("affinity", {}).get("podAntiAffinity", {})
    for term in repulsion.get("requiredDuringSchedulingIgnoredDuringExecution", ()):
        yield "affinity", term["topologyKey"], True
    for preferred in repulsion.get("preferredDuringSchedulingIgnoredDuringExecution", ()):
        yield "affinity", preferred["podAffinityTerm"]["topologyKey"], False
    for rule in pod["spec"].get("topologySpreadConstraints", ()):
        yield "constraint", rule["topologyKey"], rule["whenUnsatisfiable"] == "DoNotSchedule"


def job_of(pod: Obj) -> str:
    """Return the name of the Job that controls a pod, or ""."""
    owner = controller_of(pod) or {}
    return str(owner["name"]) if owner.get("kind") == "Job" else ""


def has_data_volume(pod: Obj) -> bool:
    """Whether a pod can write to a volume, apart from an emptyDir for temporary files."""
    return any(True for _ in _data_volumes(pod))


def has_ephemeral_data(pod: Obj) -> bool:
    """Whether a pod has a data volume that is deleted together with it."""
    return any(volume.keys() & {"emptyDir", "ephemeral"} for volume in _data_volumes(pod))


def _data_volumes(pod: Obj) -> Iterator[Obj]:
    volumes = {volume["name"]: volume for volume in pod["spec"].get("volumes") or ()}
    for container in pod["spec"]["containers"]:
        for mount in container.get("volumeMounts") or ():
            volume = volumes.get(mount["name"], {})
            is_scratch = "emptyDir" in volume and SCRATCH.match(mount["mountPath"])
            if not (is_scratch or mount.get("readOnly") or volume.keys() & CONFIGURATION):
                yield volume


def is_wrapped_in_shell(container: Obj) -> bool:
    """Whether a container's first process is a shell that forwards no signals."""
    words = [*(container.get("command") or ()), *(container.get("args") or ())]
    is_shell = re.match(r"(\S*/)?(ba|da|a)?sh -\w*c ", " ".join(words))
    return bool(is_shell) and not re.search(r"\b(exec|trap)\b", " ".join(words))


def _ports_of(container: Obj) -> set[int | str]:
    probes = _network_probes(container, "readinessProbe", "startupProbe", "livenessProbe")
    declared = {each["containerPort"] for each in container.get("ports") or ()}
    return declared | {each["port"] for each in probes}


def _network_probes(container: Obj, *fields: str) -> Iterator[Obj]:
    for probe in (container.get(field) or {} for field in fields):
        yield from (probe[way] for way in ("httpGet", "tcpSocket", "grpc") if way in probe)
