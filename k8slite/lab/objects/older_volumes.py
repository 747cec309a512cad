"""Keeps generated faults, such as a search's `lose-disk`, from destroying the user's data."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, Self

import attrs

from k8slite.api import meta
from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.grammar.fields import Invalid
from k8slite.lab.objects.ownership import ref_of
from k8slite.lab.objects.provenance import is_claim_of
from k8slite.lab.objects.templates import templates_in
from k8slite.lab.targets.pods import PodInfo, Pods

FLAG: Final = "--allow-data-loss"


@attrs.frozen
class VolumeUsers:
    """A cluster's claims, with the pods and StatefulSets that may use them."""

    claims: Sequence[Obj]
    workloads: Sequence[Obj]

    @classmethod
    async def read(cls, client: Client) -> Self:
        """List them. Raises REQUEST_ERRORS."""
        pods = (await client.list(PODS)).items
        stateful_sets = (await client.list(KIND["statefulsets.apps"])).items
        return cls((await client.list(PERSISTENT_VOLUME_CLAIMS)).items, [*pods, *stateful_sets])

    @property
    def uids(self) -> frozenset[str]:
        return frozenset(map(meta.uid, [*self.claims, *self.workloads]))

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
            for claim in self.claims:
                is_used = meta.key(claim) in keys or is_claim_of(ref_of(claim), workload)
                if is_used and _has_older_data(claim, older):
                    yield f"claim {meta.key(claim)}"


def _has_older_data(claim: Obj, older: Collection[str]) -> bool:
    """A new claim can be bound to older data too, unless its volume was provisioned for it."""
    volume = claim["spec"].get("volumeName")
    return meta.uid(claim) in older or bool(volume and volume != f"pvc-{meta.uid(claim)}")


def refuse_loss(kinds: Sequence[str], volumes: Sequence[str]) -> None:
    """Raise Invalid if these kinds of faults would hit any volumes."""
    if volumes:
        raise Invalid(
            f"{' and '.join(kinds)} would destroy data that was in the cluster before: "
            f"{', '.join(volumes)}. Pass {FLAG} if you can afford to lose it, or leave out --name "
            "to use a temporary cluster"
        )
