"""Watches the cluster of the growth benchmark for the outcome of each phase, and for harm."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from typing import Final

import trio

from k8slite.api.kinds import ENDPOINT_SLICES, LEASES, NAMESPACES, NODES, PODS
from k8slite.api.meta import Obj, name
from k8slite.client.api import Api
from k8slite.client.informer import Informer, metadata_only
from k8slite.controllers.nodes.node_health import is_ready
from raftkv.base.linux.host import OsHost
from raftkv.base.nursery import open_background
from raftkv.bench.processes import BenchFailed

NAMESPACE: Final = "growth"
ELECTIONS: Final = ("kube-controller-manager", "kube-scheduler")
POLL_SECONDS: Final = 0.1
QUIET_SECONDS: Final = 3.0
PATIENCE_SECONDS: Final = 900.0


class Observer:
    """Created by `open_observer`. Its waits raise BenchFailed if they time out."""

    def __init__(self, api: Api) -> None:
        host = OsHost("bench")
        self._slices = Informer(api, ENDPOINT_SLICES, host, NAMESPACE)
        self._nodes = Informer(api, NODES, host)
        self._namespaces = Informer(api, NAMESPACES, host)
        leases = Informer(api, LEASES, host, "kube-system")
        pods = Informer(api, PODS, host, NAMESPACE, trim=metadata_only)
        self.informers = (self._slices, self._nodes, self._namespaces, leases, pods)
        self._nodes.add_handler(self._on_node)
        leases.add_handler(self._on_lease)
        pods.add_handler(self._on_pod)
        self._pod_changed_at = 0.0
        self.begin_phase()

    def begin_phase(self) -> None:
        self.may_be_lost: set[str] = set()
        """The nodes that this phase kills."""
        self.may_change_holder: set[str] = set()
        """The Leases that this phase causes to be taken once more."""
        self.taken_at: dict[str, float] = {}
        self._leases_lost: list[str] = []
        self._unready: set[str] = set()

    def expect_elections(self) -> None:
        self.may_change_holder.update(ELECTIONS)

    def disturbances(self) -> dict[str, list[str]]:
        """What has happened in this phase although no fault caused it."""
        return {
            "leases_lost": self._leases_lost,
            "healthy_nodes_not_ready": sorted(self._unready - self.may_be_lost),
        }

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        self._pod_changed_at = trio.current_time()

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        if old and new and is_ready(old) and not is_ready(new):
            self._unready.add(name(new))

    def _on_lease(self, old: Obj | None, new: Obj | None) -> None:
        if not (old and new and name(new) in ELECTIONS and new["spec"].get("holderIdentity")):
            return
        if old["spec"].get("acquireTime") == new["spec"].get("acquireTime"):
            return
        self.taken_at[name(new)] = trio.current_time()
        if name(new) in self.may_change_holder:
            self.may_change_holder.remove(name(new))
        else:
            self._leases_lost.append(name(new))

    async def wait_for_endpoints(self, count: int, outside: Collection[str] = ()) -> float:
        """Wait for this many ready endpoints on other nodes than `outside`. Returns the time."""

        def ready() -> int:
            endpoints = (e for found in self._slices.list() for e in found.get("endpoints") or ())
            return sum(e["conditions"]["ready"] and e["nodeName"] not in outside for e in endpoints)

        await _wait(lambda: ready() >= count, f"{count} endpoints are not ready")
        return trio.current_time()

    async def wait_for_nodes(self, unready: set[str]) -> None:
        """Wait until exactly these nodes are not ready."""

        def is_reached() -> bool:
            return {name(node) for node in self._nodes.list() if not is_ready(node)} == unready

        await _wait(is_reached, f"the number of NotReady nodes is not {len(unready)}")

    async def wait_for_deletion(self) -> None:
        await _wait(lambda: self._namespaces.get(NAMESPACE) is None, "the namespace still exists")

    async def wait_until_quiet(self) -> None:
        def is_quiet() -> bool:
            return trio.current_time() - self._pod_changed_at >= QUIET_SECONDS

        await _wait(is_quiet, "pods keep changing")


async def _wait(is_reached: Callable[[], bool], problem: str) -> None:
    with trio.move_on_after(PATIENCE_SECONDS):
        while not is_reached():
            await trio.sleep(POLL_SECONDS)
        return
    raise BenchFailed(f"{problem} after {PATIENCE_SECONDS:.0f} s")


@asynccontextmanager
async def open_observer(api: Api) -> AsyncIterator[Observer]:
    observer = Observer(api)
    async with open_background() as nursery:
        for informer in observer.informers:
            nursery.start_soon(informer.run)
        for informer in observer.informers:
            await informer.wait_synced()
        yield observer
