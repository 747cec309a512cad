"""Hands faults of pods and of the API to the parts that inject them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

import attrs
import trio

from k8slite.lab.faults.effects import ApiDisturbance
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.injection.processes.active import Active, Cluster

__all__ = ["Delegate", "Delegated"]


class Delegate(Protocol):
    """Injects faults. Their ids, durations and owners are not its concern."""

    async def begin(self, id: int, fault: Any, seed: int) -> Mapping[str, Any]:  # noqa: A002
        """Raises control.Refused. The result may have `pods` that were hit, `notes` for the user,
        and the `seconds` that a fault without a duration lasts (math.inf: until it is healed).
        """

    async def end(self, id: int) -> Evidence:  # noqa: A002
        """Undo a fault. This never fails."""

    async def evidence(self, id: int) -> Evidence: ...  # noqa: A002


def _pods(cluster: Cluster, nursery: trio.Nursery) -> Delegate:
    from k8slite.lab.injection.processes.pods.delegate import PodFaults

    return PodFaults(cluster, nursery)


def _api(cluster: Cluster, nursery: trio.Nursery) -> Delegate:
    from k8slite.client.client import Client
    from k8slite.client.kubeconfig import read_kubeconfig
    from k8slite.lab.injection.processes.api import ApiFaults
    from raftkv.base.linux.host import OsHost

    return ApiFaults(Client(read_kubeconfig(cluster.layout.kubeconfig), OsHost("chaos")), nursery)


DELEGATES: Final[dict[str, Callable[[Cluster, trio.Nursery], Delegate]]] = {
    "pods": _pods,
    "api": _api,
}
"""How each delegate is made, by the kind of its faults. All other kinds go to "pods"."""


class Delegated:
    """A `Mechanism`. Each delegate is imported and made when it is first needed."""

    def __init__(self, cluster: Cluster, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._delegates: dict[str, Delegate] = {}
        self._begun: dict[int, Delegate] = {}

    def _delegate(self, name: str) -> Delegate:
        if name not in self._delegates:
            self._delegates[name] = DELEGATES[name](self._cluster, self._nursery)
        return self._delegates[name]

    async def prepare_pods(self) -> None:
        """Start the injector for pods, so that their first fault is on time and needs no API."""
        from k8slite.lab.injection.processes.pods.delegate import PodFaults

        delegate = self._delegate("pods")
        assert isinstance(delegate, PodFaults), "see DELEGATES"
        await delegate.prepare()

    async def begin(self, active: Active) -> None:
        fault = active.pinned or active.fault
        delegate = self._delegate("api" if fault.effect == ApiDisturbance() else "pods")
        result = await delegate.begin(active.id, fault, active.seed)
        self._begun[active.id] = delegate
        seconds = active.injection.seconds
        if fault.seconds is None:
            seconds = result.get("seconds", seconds)
        pods = tuple(result.get("pods", ()))
        active.injection = attrs.evolve(active.injection, targets=pods, seconds=seconds)
        active.until = trio.current_time() + seconds
        active.note(*result.get("notes", ()))

    async def end(self, active: Active) -> None:
        if delegate := self._begun.pop(active.id, None):
            evidence = await delegate.end(active.id)
            active.injection = attrs.evolve(active.injection, evidence=evidence)

    async def evidence(self, active: Active) -> Evidence:
        delegate = self._begun.get(active.id)
        return await delegate.evidence(active.id) if delegate else active.injection.evidence
