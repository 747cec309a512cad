"""Finds the user's data that generated faults and tasks, such as a search's, would destroy."""

from __future__ import annotations

import contextlib
import enum
import math
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, Self

import attrs

from k8slite.api import meta
from k8slite.api.helpers.host_paths import writable_host_paths
from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.grammar.fields import Invalid
from k8slite.lab.objects.ownership import ref_of
from k8slite.lab.objects.provenance import is_claim_of, owner_uids
from k8slite.lab.objects.templates import of_kind, templates_in
from k8slite.lab.targets.pods import PodInfo, Pods

FLAG: Final = "--allow-data-loss"
NODE_FAILURES: Final = ("node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready")


class Harm(enum.Enum):
    """How a fault or a task destroys data."""

    DAMAGES_VOLUMES = enum.auto()
    CLEARS_MEMORY = enum.auto()
    """It empties the emptyDir volumes whose medium is memory."""
    REPLACES_PODS = enum.auto()
    """Pods take their emptyDir volumes and their generic ephemeral volumes with them."""
    FAILS_NODES = enum.auto()
    """Pods are replaced unless they tolerate the failure for long enough."""


@attrs.frozen
class Hazard:
    """A fault or a task that can destroy data, with the pods that it may hit."""

    name: str
    harm: Harm
    selections: Sequence[Pods]
    seconds: float = math.inf


@attrs.frozen
class VolumeUsers:
    """A cluster's claims, with the pods and StatefulSets that may use them."""

    claims: Sequence[Obj]
    workloads: Sequence[Obj]
    unused: Collection[tuple[str, str]] = ()
    """The emptyDir volumes without any file, each as the UID of its pod and its name."""

    @classmethod
    async def read(cls, client: Client) -> Self:
        """List them. Raises REQUEST_ERRORS."""
        pods = (await client.list(PODS)).items
        stateful_sets = (await client.list(KIND["statefulsets.apps"])).items
        return cls((await client.list(PERSISTENT_VOLUME_CLAIMS)).items, [*pods, *stateful_sets])

    @property
    def uids(self) -> frozenset[str]:
        return frozenset(map(meta.uid, [*self.claims, *self.workloads]))

    def endangered_by(self, hazard: Hazard, manifests: Iterable[Obj] = ()) -> list[str]:
        """Name the volumes whose present data a hazard can destroy."""
        if hazard.harm is Harm.DAMAGES_VOLUMES:
            return self.older_volumes(hazard.selections, self.uids, manifests)
        pods = [pod for pod in PodInfo.of(of_kind(self.workloads, "Pod")) if not pod.has_ended]
        hit = [pod for pod in pods if any(s.matches(pod) for s in hazard.selections)]
        if hazard.harm is Harm.REPLACES_PODS:  # a rollout also replaces the pods' siblings
            owners = {uid for pod in hit for uid in owner_uids(pod.obj)}
            hit = [pod for pod in pods if pod in hit or owners.intersection(owner_uids(pod.obj))]
        if hazard.harm is Harm.FAILS_NODES:
            hit = [pod for pod in hit if _tolerated_seconds(pod.obj) < hazard.seconds]
        only_memory = hazard.harm is Harm.CLEARS_MEMORY
        return sorted(name for pod in hit for name in self._own_volumes(pod, only_memory))

    def _own_volumes(self, pod: PodInfo, only_memory: bool) -> Iterator[str]:
        """Name the volumes with data that last only as long as their pod."""
        for volume in pod.obj["spec"].get("volumes") or ():
            if "emptyDir" in volume and (pod.uid, volume["name"]) not in self.unused:
                if not only_memory or (volume["emptyDir"] or {}).get("medium"):
                    yield f"emptyDir {volume['name']} of pod {pod.key}"
            elif "ephemeral" in volume and not only_memory:
                yield f"claim {pod.key}-{volume['name']}"

    def older_volumes(
        self, selections: Sequence[Pods], older: Collection[str], manifests: Iterable[Obj] = ()
    ) -> list[str]:
        """Name the older volumes that the selected pods use, or will use once they exist.

        `older` has the UIDs that existed before the run.
        """
        found: set[str] = set()
        for workload in [*self.workloads, *manifests]:
            with contextlib.suppress(LookupError, TypeError):  # the setup reports a bad manifest
                found.update(self._used_by(workload, selections, older))
        return sorted(found)

    def _used_by(
        self, workload: Obj, selections: Sequence[Pods], older: Collection[str]
    ) -> Iterator[str]:
        namespace = meta.namespace(workload) or "default"
        workload = workload | {"metadata": workload["metadata"] | {"namespace": namespace}}
        for template in templates_in([workload]):
            node = template.spec.get("nodeName", "")
            pod = PodInfo(namespace, meta.name(workload), node, template.labels, obj=workload)
            if not any(selection.matches(pod) for selection in selections):
                continue
            is_older_pod = workload["kind"] == "Pod" and meta.uid(workload) in older
            keys = set()
            for volume in template.spec.get("volumes") or ():
                if source := volume.get("persistentVolumeClaim"):
                    if not source.get("readOnly"):
                        keys.add(f"{namespace}/{source['claimName']}")
                elif "ephemeral" in volume:
                    keys.add(f"{pod.key}-{volume['name']}")
                elif "emptyDir" in volume and is_older_pod:
                    yield f"emptyDir {volume['name']} of pod {pod.key}"
            for _, path in writable_host_paths(template.spec):  # anybody may have written there
                yield f"hostPath {path} of {pod.key}"
            for claim in self.claims:
                is_used = meta.key(claim) in keys or is_claim_of(ref_of(claim), workload)
                if is_used and _has_older_data(claim, older):
                    yield f"claim {meta.key(claim)}"


def _has_older_data(claim: Obj, older: Collection[str]) -> bool:
    """A new claim can be bound to older data too, unless its volume was provisioned for it."""
    volume = claim["spec"].get("volumeName")
    return meta.uid(claim) in older or bool(volume and volume != f"pvc-{meta.uid(claim)}")


def _tolerated_seconds(pod: Obj) -> float:
    """Return how long a pod stays on a node that has failed."""
    tolerations = pod["spec"].get("tolerations") or ()
    relevant = (t for t in tolerations if t.get("key") in (*NODE_FAILURES, None))
    return float(min((t.get("tolerationSeconds", math.inf) for t in relevant), default=0))


def describe_loss(names: Sequence[str], volumes: Sequence[str]) -> str:
    """Say that these faults, tasks or tests would hit these volumes. Returns "" without volumes."""
    if not volumes:
        return ""
    culprits = " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))
    return f"{culprits} would destroy data that was in the cluster before: {', '.join(volumes)}"


def refuse_loss(loss: str) -> None:
    """Raise Invalid if `describe_loss` has found a loss."""
    if loss:
        raise Invalid(
            f"{loss}. Pass {FLAG} if you can afford to lose it, or leave out --name to use a "
            "temporary cluster"
        )
