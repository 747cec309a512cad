"""Pods with a node whose binding waits for Permit plugins."""

from __future__ import annotations

import trio
from attrs import define, field

from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.results import BindFailed


@define(eq=False)
class WaitingPod:
    """A pod that is waiting in the Permit phase.

    `pending` gives the plugins that must still allow it, with their deadlines.
    """

    pod: PodInfo
    node: str
    pending: dict[str, float]
    rejected: str = ""
    _changed: trio.Event = field(factory=trio.Event)

    def allow(self, plugin: str) -> None:
        self.pending.pop(plugin, None)
        self._changed.set()

    def reject(self, plugin: str, message: str) -> None:
        self.rejected = f"pod {self.pod.key!r} rejected while waiting on permit: {message}"
        self._changed.set()

    async def wait(self) -> None:
        """Wait until all plugins have allowed it. Raises BindFailed."""
        while self.pending and not self.rejected:
            self._changed = trio.Event()
            plugin, deadline = min(self.pending.items(), key=lambda item: item[1])
            with trio.CancelScope(deadline=deadline) as scope:
                await self._changed.wait()
            if scope.cancelled_caught:
                self.reject(plugin, f"timed out waiting for plugin {plugin}")
        if self.rejected:
            raise BindFailed(self.rejected)


class WaitingPods:
    """Waiting pods by uid, for plugins to allow or reject them."""

    def __init__(self) -> None:
        self._pods: dict[str, WaitingPod] = {}

    def all(self) -> list[WaitingPod]:
        return [*self._pods.values()]

    def get(self, pod_uid: str) -> WaitingPod | None:
        return self._pods.get(pod_uid)

    def add(self, waiting: WaitingPod) -> None:
        self._pods[waiting.pod.uid] = waiting

    def remove(self, pod_uid: str) -> None:
        self._pods.pop(pod_uid, None)
