"""The scheduler's view of the cluster (pure): nodes, their pods, and reservations.

A pod that was just scheduled is *assumed*: it counts on its node until the API server confirms the
binding or the binding fails (`forget`). A pod for which preemption makes room is *nominated*: it
has no node yet, but pods with lower priority must leave that room free. Pods may be seen before
their node, and stay after its deletion.
"""

from __future__ import annotations

import itertools
from collections.abc import Hashable, Iterable, Iterator
from contextlib import contextmanager

from k8slite.api.meta import Obj, deleting, name, uid
from k8slite.scheduler.cache.change_log import ChangeLog
from k8slite.scheduler.cache.counters import Counters, NodeFilter, PodCount
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.scores import Look, Memo
from k8slite.scheduler.cache.storage import Storage
from k8slite.scheduler.cache.terms import Choice, Term
from k8slite.scheduler.devices.inventory import Devices

MEMOS_MAX = 64
"""How many pod shapes have cached evaluations."""


class Snapshot:
    """All nodes, with the pods on them."""

    def __init__(self) -> None:
        self._infos: dict[str, NodeInfo] = {}
        self._pods: dict[str, PodInfo] = {}
        self._assumed: dict[str, None] = {}
        self.counters = Counters()
        self.storage = Storage()
        self.devices = Devices()
        self.budgets: dict[str, Obj] = {}
        """PodDisruptionBudgets by key."""
        self._nominated: dict[str, dict[str, PodInfo]] = {}
        self._memos: dict[Hashable, Memo] = {}
        self._log = ChangeLog()
        self._index: dict[str, int] = {}
        self._nodes: list[NodeInfo] | None = None

    @property
    def nodes(self) -> list[NodeInfo]:
        """The existing nodes, alternating between zones, so that any part of the list covers many
        zones.
        """
        if self._nodes is None:
            zones: dict[tuple[str, ...], list[NodeInfo]] = {}
            for info in self._infos.values():
                if info.node is not None:
                    zones.setdefault(info.zone, []).append(info)
            turns = itertools.zip_longest(*zones.values())
            self._nodes = [info for turn in turns for info in turn if info is not None]
            self._index = {info.name: i for i, info in enumerate(self._nodes)}
        return self._nodes

    def count(self, topology_key: str, choice: Choice, some: NodeFilter | None = None) -> PodCount:
        """Return the number of matching pods in each domain, on all nodes or some."""
        return self.counters.count(topology_key, choice, self.nodes, some)

    def holders(self) -> dict[Term, dict[str, int]]:
        """Return the affinity terms of existing pods, and how many pods in each domain
        have them.
        """
        return self.counters.holders(self.nodes)

    def holders_selecting(self, pod: PodInfo) -> dict[Term, dict[str, int]]:
        """Return the part of `holders` whose terms select this pod."""
        return self.counters.holders_selecting(pod, self.nodes)

    # Nominations.

    def nominate(self, info: PodInfo, node_name: str) -> None:
        """Nominate a waiting pod for the node; "" removes the nomination."""
        if info.nominated:
            self.withdraw(info)
        info.nominated = node_name
        if node_name:
            self._nominated.setdefault(node_name, {})[info.uid] = info

    def withdraw(self, info: PodInfo) -> None:
        """Remove the nomination of a pod."""
        promised = self._nominated.get(info.nominated)
        if promised is not None:
            promised.pop(info.uid, None)
            if not promised:
                del self._nominated[info.nominated]
        info.nominated = ""

    @property
    def has_promises(self) -> bool:
        """Whether any waiting pod is nominated for a node."""
        return bool(self._nominated)

    def nominated_on(self, node_name: str) -> Iterable[PodInfo]:
        """Return the waiting pods that are nominated for this node."""
        return self._nominated.get(node_name, {}).values()

    def ahead_of(self, pod: PodInfo, node_name: str) -> list[PodInfo]:
        """Return the pods nominated for the node with at least this priority, which must keep their
        room.
        """
        promised = self._nominated.get(node_name)
        if not promised:
            return []
        return [p for p in promised.values() if p.priority >= pod.priority and p.uid != pod.uid]

    @contextmanager
    def with_pods(self, node: NodeInfo, pods: Iterable[PodInfo]) -> Iterator[None]:
        """Temporarily add these pods to the node."""
        added = [pod for pod in pods if pod.uid not in node.pods]
        for pod in added:
            node.add_pod(pod)
        try:
            yield
        finally:
            for pod in added:
                node.remove_pod(pod)

    def memo(self, shape: Hashable, look: Look) -> Memo:
        """Return the cached results for pods of this shape, up to date.

        `look` evaluates one node.
        """
        found = self._memos.pop(shape, None)
        if found is None:
            found = Memo()
            if len(self._memos) >= MEMOS_MAX:
                del self._memos[next(iter(self._memos))]
        self._memos[shape] = found
        nodes = self.nodes
        found.refresh(nodes, self._log, self._index, look)
        return found

    def classes_changed(self) -> None:
        """Clear cached results because the device classes' resource names have changed."""
        self.devices.classes_changed()
        self._memos.clear()

    def node(self, node_name: str) -> NodeInfo | None:
        """Return the node with this name, or None if it does not exist."""
        info = self._infos.get(node_name)
        return info if info is not None and info.node is not None else None

    def index_of(self, node: NodeInfo) -> int:
        """Return the node's index in `nodes`."""
        assert self.nodes
        return self._index[node.name]

    def pod(self, pod_uid: str) -> PodInfo | None:
        """Return the bound or assumed pod with this uid, or None."""
        return self._pods.get(pod_uid)

    def put_node(self, node: Obj) -> None:
        """Add or update a node from its Node object."""
        info = self._info(name(node))
        before = None if info.node is None else info.zone
        info.set_node(node)
        if info.zone != before:
            self._nodes = None

    def remove_node(self, node_name: str) -> None:
        """Remove a node that was deleted. It need not exist."""
        info = self._infos.get(node_name)
        if info is None:
            return
        info.unset_node()
        self._nodes = None
        self.counters.clear()
        self._drop_if_empty(info)

    def put_pod(self, info: PodInfo) -> None:
        """Add or update a bound pod. This confirms an assumed one."""
        assert info.node
        self.remove_pod(info.uid)
        self._put(info)

    def remove_pod(self, pod_uid: str) -> None:
        """Remove a pod that was deleted or has finished. It need not exist."""
        old = self._pods.pop(pod_uid, None)
        self._assumed.pop(pod_uid, None)
        if old is not None:
            info = self._infos[old.node]
            info.remove_pod(old)
            self._drop_if_empty(info)

    def assume(self, info: PodInfo, node_name: str) -> None:
        """Count the pod on the node before it is bound."""
        assert info.uid not in self._pods, f"{info.key} has a place already"
        info.node = node_name
        self._put(info)
        self._assumed[info.uid] = None

    def confirm(self, pod: Obj) -> bool:
        """Confirm an assumed pod. Returns False if it is not exactly as assumed."""
        pod_uid = uid(pod)
        known = self._pods.get(pod_uid)
        if known is None or pod_uid not in self._assumed:
            return False
        labels = pod["metadata"].get("labels") or {}
        spec = pod["spec"]
        if spec["nodeName"] != known.node or labels != known.labels or deleting(pod):
            return False
        if {**known.pod["spec"], "nodeName": known.node} != spec:
            return False
        known.pod = pod
        del self._assumed[pod_uid]
        return True

    def forget(self, info: PodInfo) -> None:
        """Remove an assumed pod whose binding failed, unless it has since been confirmed."""
        if info.uid in self._assumed:
            self.remove_pod(info.uid)
            info.node = ""

    def is_assumed(self, pod_uid: str) -> bool:
        """Return whether the pod is counted on a node although its binding is not confirmed yet."""
        return pod_uid in self._assumed

    def _put(self, info: PodInfo) -> None:
        self._pods[info.uid] = info
        self._info(info.node).add_pod(info)

    def _info(self, node_name: str) -> NodeInfo:
        info = self._infos.get(node_name)
        if info is None:
            info = self._infos[node_name] = NodeInfo(node_name, self.counters, self._log)
        return info

    def _drop_if_empty(self, info: NodeInfo) -> None:
        if info.node is None and not info.pods:
            del self._infos[info.name]
