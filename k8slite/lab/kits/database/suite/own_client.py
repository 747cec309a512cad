"""Finds the members of a store that only the user's client can talk to. Pure."""

from __future__ import annotations

from collections.abc import Mapping

import attrs

from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.kits.database.suite.discovery import Server, container_of, names_of
from k8slite.lab.kits.database.suite.logins import Login
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.status import Status


def choose_pods(workloads: Mapping[PodInfo, str], wanted: str) -> list[PodInfo]:
    """The pods of the `wanted` workload, or else of the only one that keeps data. Raises Invalid.

    `workloads` has each pod's topmost owner, as NAMESPACE/NAME.
    """
    if wanted:
        names = {name for name in workloads.values() if wanted in names_of(name)}
        if not names:
            raise Invalid(unknown("workload", wanted, sorted(set(workloads.values()))))
    else:
        stateful = {name for pod, name in workloads.items() if _is_stateful(pod)}
        names = stateful or set(workloads.values())
    if len(names) > 1:
        choices = "".join(f"\n  {name}" for name in sorted(names))
        raise Invalid(f"several workloads may be the store: add one to the command{choices}")
    return [pod for pod, name in workloads.items() if name in names]


def _is_stateful(pod: PodInfo) -> bool:
    owners = pod.obj["metadata"].get("ownerReferences") or ()
    return bool(_claims_of(pod)) or any(owner.get("kind") == "StatefulSet" for owner in owners)


def _claims_of(pod: PodInfo) -> set[str]:
    volumes = pod.obj["spec"].get("volumes") or ()
    return {volume["name"] for volume in volumes if "persistentVolumeClaim" in volume}


def member_of(pod: PodInfo, workload: str, port: int, container: str) -> Server:
    """Describe a pod as a member. Its data is taken to be on its container's claims."""
    server = Server(pod, workload, "", port, Login(), Status("peer"))
    name = container or container_of(server)
    own = (each for each in pod.obj["spec"]["containers"] if name in ("", each["name"]))
    mounts = (mount for each in own for mount in each.get("volumeMounts") or ())
    claims = _claims_of(pod)
    return attrs.evolve(server, directories=[m["mountPath"] for m in mounts if m["name"] in claims])
