"""The node lifecycle: detects unreachable nodes, updates their conditions, and taints them.

The decisions are in `node_health`. The loop periodically checks all nodes: it sets the conditions
of unreachable ones, marks their pods as not ready, and updates taints to match the conditions.
Before a node counts as unreachable, its Lease is read from the API server, since the watch may lag.
Changes of a node's conditions are handled at once. If all nodes are unreachable, nothing is
evicted, as the control plane is probably cut off.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Container, Sequence
from functools import partial

import trio

from k8slite.api.kinds import LEASES, NODES, PODS
from k8slite.api.meta import (
    Obj,
    copy,
    format_time,
    get_condition,
    key,
    name,
    namespace,
    resource_version,
    uid,
)
from k8slite.client.concurrency import for_each
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Note, Update
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import carry_out
from k8slite.controllers.nodes.node_health import (
    LastHeartbeat,
    is_ready,
    plan_taints,
    silenced_status,
    without_eviction,
)
from k8slite.controllers.nodes.node_zones import Zones
from k8slite.controllers.workloads.pods import node_index
from raftkv.base.postponing import postpones
from raftkv.base.starvation import stretched

log = logging.getLogger(__name__)

LEASE_NAMESPACE = "kube-node-lease"
CATCH_UP_SECONDS = 0.5
NAME = "node_lifecycle_controller"
WRITES_MAX = 8
"""The most concurrent writes for lost nodes, which leaves connections for the leader's Lease."""


def plan_pod_not_ready(pod: Obj, now: str) -> list[Action]:
    """Mark a pod on an unreachable node as not ready (pure)."""
    condition = get_condition(pod, "Ready")
    if condition is None or condition.get("status") != "True":
        return []
    status = copy(pod["status"])
    changed = get_condition({"status": status}, "Ready")
    assert changed is not None
    changed.update(status="False", lastTransitionTime=now)
    return [
        Update(PODS, {**pod, "status": status}, "status"),
        Note(pod, "Warning", "NodeNotReady", "Node is not ready"),
    ]


def _plan_node_not_ready(node: Obj, now: str) -> list[Action]:
    status = silenced_status(node, now)
    if status is None:
        return []
    return [
        Update(NODES, {**node, "status": status}, "status"),
        Note(node, "Normal", "NodeNotReady", f"Node {name(node)} status is now: NodeNotReady"),
    ]


async def run_node_lifecycle_controller(context: Context) -> None:
    """Monitor node heartbeats and update conditions and taints, until cancelled."""
    controller = _Controller(context)
    for informer in (controller.nodes, controller.leases, controller.pods):
        await informer.wait_synced()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(controller.monitor)
        run_workers = partial(context.run_workers, object_of=controller.nodes.get)
        nursery.start_soon(run_workers, NAME, controller.queue, controller.reconcile)


class _Controller:
    def __init__(self, context: Context) -> None:
        self.queue: WorkQueue[str] = WorkQueue()
        self._context = context
        self._timings = context.timings
        self._recorder = context.recorder("node-controller")
        self.nodes = context.informer(NODES)
        self.leases = context.informer(LEASES)
        self.pods = context.informer(PODS, node=node_index)
        self._heard: dict[str, LastHeartbeat] = {}
        self._listed: dict[str, Obj] = {}
        """The Leases of nodes as last read from the API server."""
        self._known: dict[str, Obj] = {}
        """Nodes by uid."""
        self._zones = Zones(
            self._timings.node_eviction_rate,
            self._timings.node_eviction_rate_secondary,
            self._timings.unhealthy_zone_share,
            self._timings.large_zone,
        )
        self.nodes.add_handler(enqueue_to(self.queue))
        self.leases.add_handler(self._on_lease)

    def _on_lease(self, old: Obj | None, new: Obj | None) -> None:
        """Record the time of a change. The contents of the Lease do not matter."""
        if new is not None and namespace(new) == LEASE_NAMESPACE:
            node = self.nodes.get(name(new))
            if node is not None:
                self._note(node)

    def _note(self, node: Obj) -> LastHeartbeat:
        now = trio.current_time()
        heard = self._heard.get(name(node))
        leases = self.leases.get(f"{LEASE_NAMESPACE}/{name(node)}"), self._listed.get(name(node))
        lease = max(filter(None, leases), key=lambda one: int(resource_version(one)), default=None)
        if heard is None:
            heard = self._heard[name(node)] = LastHeartbeat(now)
            heard.note(node, lease, now)
        heard.note(node, lease, now)
        return heard

    async def monitor(self) -> None:
        while True:
            with self._context.errors.contained(NAME):
                await self._look_at_all()
            due = trio.current_time() + stretched(self._timings.node_monitor_period)
            await trio.sleep_until(due)
            if trio.current_time() > due + self._timings.node_monitor_period:
                # The machine was suspended, or a test has moved the clock. Nodes were held up too.
                await trio.sleep(CATCH_UP_SECONDS)

    async def _look_at_all(self) -> None:
        nodes = self.nodes.list()
        for gone in [n for n in self._heard if self.nodes.get(n) is None]:
            del self._heard[gone]
        self._record_node_events(nodes)
        try:
            silent = await self._find_silent(nodes)
        except REQUEST_ERRORS as error:
            log.info("cannot read the Leases of nodes error=%s", error)
            return
        self._judge_zones(nodes, dict.fromkeys(map(name, silent)))
        await self._silence(silent)
        for node in nodes:
            self.queue.add(name(node))

    async def _find_silent(self, nodes: Sequence[Obj]) -> list[Obj]:
        """Return the nodes without a sign of life. Raises REQUEST_ERRORS."""
        silent = []
        for node in nodes:
            with self._context.errors.contained(NAME, node):
                if self._is_silent(node):
                    silent.append(node)
        if any(silenced_status(node, "") is not None for node in silent):
            leases = await self._context.api.list(LEASES, LEASE_NAMESPACE)
            self._listed = {name(lease): lease for lease in leases.items}
        return [node for node in silent if self._is_silent(node)]

    def _record_node_events(self, nodes: Sequence[Obj]) -> None:
        """Record events for new and deleted nodes."""
        now = {uid(node): node for node in nodes}
        for node in [node for own, node in now.items() if own not in self._known]:
            text = f"Node {name(node)} event: Registered Node {name(node)} in Controller"
            self._recorder.event(node, "Normal", "RegisteredNode", text)
        for node in [node for own, node in self._known.items() if own not in now]:
            text = f"Node {name(node)} event: Removing Node {name(node)} from Controller"
            self._recorder.event(node, "Normal", "RemovingNode", text)
        self._known = now

    def _is_silent(self, node: Obj) -> bool:
        heard = self._note(node)
        timings = self._timings
        never = get_condition(node, "Ready") is None
        grace = timings.node_startup_grace if never else timings.node_monitor_grace
        silence = trio.current_time() - heard.at
        if silence <= stretched(grace):
            return False
        is_news = not never and silenced_status(node, "") is not None
        return not (is_news and postpones(f"marking {name(node)} as not ready", silence))

    def _judge_zones(self, nodes: Sequence[Obj], silent: Container[str]) -> None:
        """Update the zones before anything is written, since they limit evictions."""
        before = self._zones.all_dark
        now = trio.current_time()
        for zone, state in self._zones.update(nodes, now, silent).items():
            log.warning("zone=%s state=%s", zone or "-", state.value)
        if self._zones.all_dark != before:
            told = "all nodes silent, evictions stop" if not before else "evictions resume"
            log.warning(told)
            if before:  # restart their grace period
                for node in nodes:
                    if name(node) not in silent:
                        self._heard[name(node)].at = now

    async def _silence(self, nodes: Sequence[Obj]) -> None:
        """Mark lost nodes, and then their pods. A failed write is repeated in the next round."""
        marked: list[str] = []

        async def mark_node(node: Obj) -> None:
            # The node may have come back while it waited for its turn.
            if self._is_silent(node) and await self._write(node, _plan_node_not_ready):
                marked.append(name(node))

        async def mark_pod(pod: Obj) -> None:
            await self._write(pod, plan_pod_not_ready)

        await for_each(nodes, mark_node, WRITES_MAX)
        pods = [pod for node in marked for pod in self.pods.by_index("node", node)]
        await for_each(pods, mark_pod, WRITES_MAX)

    async def _write(self, obj: Obj, plan: Callable[[Obj, str], list[Action]]) -> bool:
        """Carry out the plan for a node or a pod. Returns whether that succeeded."""
        with self._context.errors.contained(NAME, obj):
            try:
                actions = plan(obj, format_time(self._context.host.now()))
                await carry_out(self._context.api, self._recorder, actions)
                return True
            except REQUEST_ERRORS as error:
                log.info("not marked object=%s error=%s", key(obj), error)
        return False

    async def reconcile(self, key: str) -> float | None:
        """Update the taints of a node to match its conditions."""
        node = self.nodes.get(key)
        if node is None:
            return None
        now = format_time(self._context.host.now())
        spec = node.get("spec") or {}
        rate = self._zones.rate_of(node)
        if self._zones.all_dark and not is_ready(node):
            taints = without_eviction(node, now)
            evicts = False
        else:
            free = rate.available(trio.current_time())
            taints, evicts = plan_taints(node, now, may_evict=free)
        if taints != (spec.get("taints") or []):
            if evicts:
                rate.take()  # before any await, since workers share the rate
            changed = {**node, "spec": {**spec, "taints": taints}}
            await carry_out(self._context.api, self._recorder, [Update(NODES, changed)])
        return None
