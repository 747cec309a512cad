"""Records the facts from which a verdict tells whether its result carries over to Kubernetes."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.settings.timings import REALISTIC, Timings
from k8slite.lab.journal import JournalWriter, Readiness, Record
from k8slite.lab.journal.realism_records import (
    ApiClients,
    ClusterSettings,
    VolumeMoved,
    VolumeShared,
)
from k8slite.lab.runner.observers.pods import PodObserver

READ_SECONDS: Final = 10.0
BINDINGS: Final = ("rolebindings", "clusterrolebindings")
NOT_BUILT_IN: Final = "kubernetes.io/bootstrapping!=rbac-defaults"
SHARED: Final = frozenset({"ReadWriteMany", "ReadOnlyMany"})


def record_settings(timings: Timings, journal: JournalWriter) -> None:
    """Record how a cluster with these timings differs from a realistic cluster, if it does."""
    ours = _timeouts(timings)
    real = _timeouts(REALISTIC)
    shortened = [(name, ours[name], real[name]) for name in ours if ours[name] < real[name]]
    protections = [name for name, is_on in attrs.asdict(timings.protections).items() if is_on]
    if shortened or protections:
        election = max(timings.raft_election, REALISTIC.raft_election)
        journal.write(ClusterSettings(0.0, shortened, protections, election))


def _timeouts(timings: Timings) -> dict[str, float]:
    return {
        "node_grace": timings.node_grace,
        "toleration": timings.toleration,
        "leader_lease": timings.election[0],
        "proxy_sync": timings.proxy_sync,
    }


class RealismObserver:
    """Notes the service account and the claims of each pod. `finish` records what follows."""

    def __init__(self, client: Client, journal: JournalWriter, pods: PodObserver) -> None:
        self._client, self._journal, self._pods = client, journal, pods
        self._zones: dict[str, str] = {}
        self._accounts: dict[str, tuple[str, str]] = {}
        self._uses: dict[str, dict[str, float]] = {}
        """For each claim, the nodes on which it was used, and when a pod was last seen there."""
        self._running: dict[str, dict[str, str]] = {}
        """For each claim, the nodes of the pods that have been ready with it."""
        self._shared: dict[str, VolumeShared] = {}

    def saw_record(self, record: Record) -> None:
        if type(record) is not Readiness or not record.place:
            return
        if record.kind == "node":
            self._zones[record.name] = record.place
        elif pod := self._pods.pods.get(record.name):
            namespace = meta.namespace(pod)
            spec = pod["spec"]
            for volume in spec.get("volumes") or ():
                if claim := volume.get("persistentVolumeClaim"):
                    key = f"{namespace}/{claim['claimName']}"
                    self._uses.setdefault(key, {})[record.place] = record.t
                    if record.state == "ready":
                        self._note_user(key, record)
                sources = volume.get("projected", {}).get("sources") or ()
                if any("serviceAccountToken" in each for each in sources):
                    self._accounts[record.name] = namespace, spec.get("serviceAccountName", "")

    def _note_user(self, claim: str, ready: Readiness) -> None:
        users = self._running.get(claim, {})
        users = {pod: node for pod, node in users.items() if self._runs_on(pod, node)}
        users[ready.name] = ready.place
        self._running[claim] = users
        if len(nodes := sorted(set(users.values()))) > 1:
            self._shared.setdefault(claim, VolumeShared(ready.t, claim, nodes))

    def _runs_on(self, key: str, node: str) -> bool:
        pod = self._pods.pods.get(key)
        if pod is None or pod["spec"].get("nodeName") != node:
            return False
        return bool(pod.get("status", {}).get("phase") == "Running")

    async def finish(self, *, pods_run: bool) -> None:
        """Record moved and shared volumes and, if `pods_run` programs, the API clients."""
        for claim, uses in list(self._uses.items()):
            await self._record_move(claim, uses)
        for shared in list(self._shared.values()):
            await self._record_sharing(shared)
        if pods_run and self._accounts and (clients := await self._api_clients()):
            self._journal.write(ApiClients(self._journal.now(), clients))

    async def _record_sharing(self, shared: VolumeShared) -> None:
        namespace, _, name = shared.claim.partition("/")
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(READ_SECONDS):
            claim = await self._client.get(PERSISTENT_VOLUME_CLAIMS, name, namespace)
            if not SHARED.isdisjoint(claim["spec"]["accessModes"]):
                return
        self._journal.write(shared)

    async def _record_move(self, key: str, uses: dict[str, float]) -> None:
        zones = {self._zones[node]: t for node, t in uses.items() if node in self._zones}
        if len(zones) < 2:
            return
        namespace, _, name = key.partition("/")
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(READ_SECONDS):
            claim = await self._client.get(PERSISTENT_VOLUME_CLAIMS, name, namespace)
            # An earlier claim of the same name had another volume.
            created = self._pods.time_of(claim["metadata"]["creationTimestamp"])
            zones = {zone: t for zone, t in zones.items() if t >= created}
            if len(zones) < 2 or not SHARED.isdisjoint(claim["spec"]["accessModes"]):
                return
        source, destination, *_ = zones
        self._journal.write(VolumeMoved(zones[destination], key, source, destination))

    async def _api_clients(self) -> list[str]:
        """List the pods that have a role, or all pods with a token if the API does not answer."""
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(READ_SECONDS):
            granted = set[str]()
            for plural in BINDINGS:
                kind = KIND[f"{plural}.rbac.authorization.k8s.io"]
                granted.update(
                    _subjects((await self._client.list(kind, labels=NOT_BUILT_IN)).items)
                )
            return [pod for pod, each in self._accounts.items() if granted & _identities(*each)]
        return list(self._accounts)


def _subjects(bindings: Iterable[Obj]) -> Iterator[str]:
    for binding in bindings:
        for each in binding.get("subjects") or ():
            namespace = each.get("namespace") or meta.namespace(binding)
            is_account = each["kind"] == "ServiceAccount"
            yield (
                f"system:serviceaccount:{namespace}:{each['name']}" if is_account else each["name"]
            )


def _identities(namespace: str, account: str) -> set[str]:
    groups = {"system:serviceaccounts", f"system:serviceaccounts:{namespace}"}
    return {f"system:serviceaccount:{namespace}:{account}", *groups}
