"""Defines `PodMechanism`, the base class of pod fault implementations, and its inputs."""

from __future__ import annotations

import abc
import random
import time
from collections.abc import Sequence
from typing import Final, Generic, Self, TypeVar

import attrs
import trio

from k8slite.client.client import Client
from k8slite.cluster.components.context import Context
from k8slite.lab.faults.pod_faults import PodEffect, PodFault
from k8slite.lab.injection.processes.pods.aiming import AimedAction, filter_of
from k8slite.lab.injection.processes.pods.known_pods import KnownPods
from k8slite.lab.injection.processes.pods.ledger import Ledger
from k8slite.lab.injection.processes.pods.processes import ProcessTable
from k8slite.lab.injection.processes.pods.tracers import Tracers
from k8slite.lab.injection.processes.pods.traffic import Filter, Traffic
from k8slite.lab.targets.pods import PodInfo
from k8slite.network import namespaces
from k8slite.network.addresses import namespace_name

E = TypeVar("E", bound=PodEffect)
E_co = TypeVar("E_co", bound=PodEffect, covariant=True)

API_SECONDS: Final = 10.0
START_SECONDS: Final = 5.0
"""How long a container may take from its admission until it runs."""
POLL_SECONDS: Final = 0.02


class PodCluster:
    """A cluster as the mechanisms see it. `nursery` lasts as long as the injector."""

    def __init__(
        self, context: Context, client: Client, pods: KnownPods, nursery: trio.Nursery
    ) -> None:
        self.context, self.client, self.pods, self.nursery = context, client, pods, nursery
        self.traffic = Traffic(random.Random())
        self.ledger = Ledger(context.layout, self.traffic.counters)
        self.tracers = Tracers(context, nursery)
        self._admitted: dict[str, tuple[float, float]] = {}
        """By the uid of a pod: when a start was last allowed, on trio's clock and since 1970."""
        self._tunnels: dict[str, Sequence[str]] = {}

    def namespace_of(self, node: str) -> str:
        """Return the path of a node's network namespace, or "" if it has none."""
        name = namespace_name(self.context.layout.network(self.context.spec.name), node)
        return namespaces.path_of(name) if name in namespaces.names() else ""

    def filter_of(self, part: Part[PodEffect], pods: Sequence[PodInfo]) -> Filter:
        """Return a part's filter, with the addresses that its peers have now. Raises OSError."""
        more: list[str] = []
        senders: list[str] = []
        for node in part.fault.hosts:
            if netns := self.namespace_of(node):
                from k8slite.lab.injection.processes.pods.node_links import addresses_of_node

                own, virtual = addresses_of_node(netns, self.context.place.cluster_cidr)
                # A dead node has none, and will probably get the same again.
                self._tunnels[node] = own or self._tunnels.get(node, [])
                more += self._tunnels[node]
                senders += virtual
        return filter_of(part.id, part.aimed, pods, more, senders)

    def list_processes(self) -> ProcessTable:
        return ProcessTable(self.context.layout.nodes, self.context.spec.runtime)

    def admit(self, pod: PodInfo) -> None:
        """Record that a container of this pod is about to start."""
        now = trio.current_time()
        self._admitted = {u: t for u, t in self._admitted.items() if t[0] + START_SECONDS > now}
        self._admitted[pod.uid] = now, time.time()

    async def wait_for_starts(self, pods: Sequence[PodInfo]) -> None:
        """Wait for containers that were admitted before a fault, so that none escapes it."""
        for pod in (pod for pod in pods if pod.uid in self._admitted):
            moment, since = self._admitted[pod.uid]
            with trio.move_on_at(moment + START_SECONDS):
                while not self.list_processes().has_started(pod, since):
                    await trio.sleep(POLL_SECONDS)


@attrs.frozen
class Part(Generic[E_co]):
    """A part of the fault with this id, and the pods that it applies to now."""

    id: int
    effect: E_co
    aimed: AimedAction
    pods: Sequence[PodInfo]

    @property
    def fault(self) -> PodFault:
        return self.aimed.fault


class PodMechanism(abc.ABC, Generic[E]):
    """Carries out the effects of one family. It writes their evidence into the cluster's ledger.

    Methods raise OSError, and NoTarget with words for the user. Either refuses a fault that is
    beginning. Later, an OSError is logged, and `apply` is called again.
    """

    def __init__(self, cluster: PodCluster) -> None:
        self.cluster, self.ledger = cluster, cluster.ledger

    @classmethod
    def of(cls, effect: E) -> type[Self]:
        """Return this class. The call makes mypy check that the effect is of its family."""
        return cls

    async def check(self, part: Part[E]) -> list[str]:
        """Refuse a fault before anything is done. Returns remarks for the user."""
        return []

    async def begin(self, part: Part[E], rng: random.Random) -> None:
        """Run a fault's one-time actions after its first `apply`. `rng` uses the fault's seed."""

    @abc.abstractmethod
    async def apply(self, parts: Sequence[Part[E]]) -> None:
        """Keep these parts in effect, end all others, and bring the evidence up to date.

        It is called whenever faults or pods change, before a container starts, and twice a second.
        """

    async def before_start(self, pod: PodInfo) -> bool:
        """Prepare for any pod's container to start. Return False to be called again later."""
        return True
