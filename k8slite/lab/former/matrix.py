"""The former checks of the fault matrix, which watch a simulated cluster instead of a journal."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from itertools import count
from typing import Final

import trio

from k8slite.api.kinds import CONFIG_MAPS, LEASES, NODES, PODS
from k8slite.api.meta import Obj, condition_is, name, resource_version
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.informer import Informer, open_informer
from k8slite.lab.worlds.simulation.cluster import SimCluster
from raftkv.base.nursery import open_background

WRITE_PAUSE_SECONDS: Final = 0.5
RETRY_SECONDS: Final = 0.1
IN_FLIGHT_SECONDS: Final = 0.5
REQUEST_SECONDS: Final = 2.0
"""As in `kubectl --request-timeout=2s`."""
ELECTED: Final = {"kube-scheduler": "scheduler", "kube-controller-manager": "controller-manager"}


class Checks:
    """Collects violations. `hit`: the hosts that may lose their leadership."""

    def __init__(self, cluster: SimCluster, hit: Collection[str]) -> None:
        self.violations: dict[str, None] = {}
        self.gap_seconds = 0.0
        self._cluster = cluster
        self._hit = hit
        self._began_at = self._written_at = trio.current_time()
        self._pods: set[str] = set()
        self._unrenewed: set[str] = set()
        self._began = trio.Event()

    def fail(self, text: str) -> None:
        self.violations[text] = None

    def begin(self) -> None:
        """Note that the fault has just begun."""
        self._began_at = self._written_at = trio.current_time()
        self._unrenewed = {host for host in self._cluster.running if host.startswith("node-")}
        self._began.set()

    def on_node_lease(self, old: Obj | None, new: Obj | None) -> None:
        # A renewal that was under way when the fault began proves nothing.
        if new is not None and trio.current_time() > self._began_at + IN_FLIGHT_SECONDS:
            self._unrenewed.discard(name(new))

    async def wait_nodes_renewed(self, seconds: float) -> None:
        """Wait until each node has renewed its Lease, at most `seconds` from the fault's start."""
        with trio.move_on_at(self._began_at + seconds):
            while self._unrenewed:
                await trio.sleep(RETRY_SECONDS)
        for node in sorted(self._unrenewed):
            self.fail(f"{node} did not renew its Lease")

    def on_node(self, old: Obj | None, new: Obj | None) -> None:
        if new is None or not condition_is(new, "Ready") or new["spec"].get("taints"):
            self.fail(f"{name(new or old or {})} was not ready")

    def on_pod(self, old: Obj | None, new: Obj | None) -> None:
        if new is None or new["metadata"].get("deletionTimestamp"):
            self.fail(f"pod {name(new or old or {})} was evicted")
            return
        self._pods.add(name(new))
        if old is not None and condition_is(old, "Ready") and not condition_is(new, "Ready"):
            self.fail(f"pod {name(new)} was not ready")

    def on_lease(self, old: Obj | None, new: Obj | None) -> None:
        if old is None or new is None or name(new) not in ELECTED:
            return
        holder = old["spec"].get("holderIdentity")
        terms = ("holderIdentity", "leaseTransitions")
        changed = any(old["spec"].get(key) != new["spec"].get(key) for key in terms)
        if changed and holder and holder not in self._hit:
            self.fail(f"{holder} lost its Lease")

    def expect_pods(self, replicas: int) -> None:
        """Check that no more pods than these have ever existed."""
        if len(self._pods) != replicas:
            self.fail(f"{len(self._pods)} pods were created for {replicas} replicas")

    async def watch_raft_leader(self) -> None:
        cluster = self._cluster
        while True:
            leader = await cluster.wait_leader("raft")
            while cluster.running[leader].is_leader and cluster.world.hosts[leader].alive:
                await trio.sleep(WRITE_PAUSE_SECONDS)
                if leader in self._hit:
                    break  # while it is paused, it still claims to lead
            else:
                if leader not in self._hit:
                    self.fail(f"{leader} lost its leadership")

    async def keep_writing(self) -> None:
        """Write as a user would, with a short timeout and retries."""
        client = self._cluster.client()
        await self._began.wait()
        for number in count():
            with trio.move_on_after(REQUEST_SECONDS):
                try:
                    patch = {"data": {"number": str(number)}}
                    await client.patch(CONFIG_MAPS, "writes", "default", patch)
                except REQUEST_ERRORS:
                    await trio.sleep(RETRY_SECONDS)
                    continue
                self.note_gap()
                self._written_at = trio.current_time() + WRITE_PAUSE_SECONDS
            await trio.sleep_until(self._written_at)

    def note_gap(self) -> None:
        self.gap_seconds = max(self.gap_seconds, trio.current_time() - self._written_at)


@asynccontextmanager
async def open_checks(cluster: SimCluster, hit: Collection[str]) -> AsyncIterator[Checks]:
    """Watch the cluster during the block. At its end, the watches have seen every change."""
    checks = Checks(cluster, hit)
    client = cluster.client()
    host = cluster.world.host("user")
    async with (
        open_informer(client, NODES, host) as nodes,
        open_informer(client, PODS, host, "default") as pods,
        open_informer(client, LEASES, host, "kube-system") as leases,
        open_informer(client, LEASES, host, "kube-node-lease") as node_leases,
        open_background() as nursery,
    ):
        handlers = {
            nodes: checks.on_node,
            pods: checks.on_pod,
            leases: checks.on_lease,
            node_leases: checks.on_node_lease,
        }
        for informer, handler in handlers.items():
            await informer.wait_synced()
            informer.add_handler(handler)
        nursery.start_soon(checks.watch_raft_leader)
        nursery.start_soon(checks.keep_writing)
        yield checks
        checks.note_gap()
        for informer, space in ((nodes, None), (pods, "default"), (leases, "kube-system")):

            async def has_all(informer: Informer = informer, space: str | None = space) -> bool:
                listed = await client.list(informer.kind, space)
                return all(informer.seen(resource_version(obj)) for obj in listed.items)

            await cluster.eventually(has_all)
