"""Applies changes of a running pod's resources. See `resize` for the decisions.

Owns the pod's allocated resources, and its resize conditions.
"""

from __future__ import annotations

from math import inf

import attrs

from k8slite.api.meta import Obj
from k8slite.kubelet.containers.resize import (
    IN_PROGRESS,
    PENDING,
    POD,
    differs,
    first_allocated,
    plan_resize,
    with_allocated,
)
from k8slite.kubelet.containers.resources import memory_of, resources_of
from k8slite.kubelet.context import Context
from k8slite.kubelet.node.allocations import Allocation, others_at_turn
from k8slite.kubelet.node.node import allocatable
from k8slite.kubelet.plan import KillContainer
from k8slite.kubelet.pods import Observed, find_container
from k8slite.kubelet.runtime.interface import RuntimeFailure

RETRY_SECONDS = 10.0


@attrs.define
class Resizer:
    context: Context
    conditions: dict[str, tuple[str, str]] = attrs.field(factory=dict)
    """Reason and message by condition type."""
    _allocated: dict[str, Obj] | None = None
    _accepted: Obj | None = attrs.field(default=None, init=False)
    """The pod whose resize is being applied. Its room is taken before the runtime has answered."""
    _deferred_at: float = attrs.field(default=inf, init=False)

    def allocation(self, pod: Obj, *, is_ending: bool) -> Allocation:
        held = self._accepted or self.granted(pod)
        return Allocation(held, held if is_ending else pod, self._deferred_at)

    def granted(self, pod: Obj) -> Obj:
        """Return the pod with its allocated resources."""
        if self._allocated is None:
            self._allocated = first_allocated(pod)
        return with_allocated(pod, self._allocated)

    async def sync(self, pod: Obj, observed: Observed) -> tuple[list[KillContainer], float | None]:
        """Apply the changes that are possible. Returns the containers to restart, and the time of
        the next attempt.
        """
        if self._allocated is None:
            self._allocated = first_allocated(pod)
        if not differs(pod, self._allocated):
            self.conditions.clear()
            self._accepted = None
            self._deferred_at = inf
            return [], None
        room = allocatable(self.context.config, self.context.machine)
        others = others_at_turn(pod, self.context.allocations(), room)
        plan = plan_resize(pod, self._allocated, others, room)
        if plan.refused is not None:
            self._refuse(pod, *plan.refused)
            return [], self.context.host.now() + RETRY_SECONDS
        self.conditions.pop(PENDING, None)
        self._accepted = pod
        self._deferred_at = inf
        kills = []
        for name, restarts in plan.changed.items():
            kill = await self._change(pod, name, restarts, observed)
            if kill is not None:
                kills.append(kill)
        if IN_PROGRESS in self.conditions:
            return kills, self.context.host.now() + RETRY_SECONDS
        return kills, None

    def _refuse(self, pod: Obj, reason: str, message: str) -> None:
        now = self.context.host.now()
        self._deferred_at = min(self._deferred_at, now) if reason == "Deferred" else inf
        if self.conditions.get(PENDING) != (reason, message):
            self.conditions[PENDING] = reason, message
            self.context.event(pod, "Warning", f"Resize{reason}", message)

    async def _change(
        self, pod: Obj, name: str, restarts: bool, observed: Observed
    ) -> KillContainer | None:
        assert self._allocated is not None, "sync has made it"
        container = pod["spec"] if name == POD else find_container(pod, name)
        assert container is not None, "planned from the specification"
        running = next((s for s in observed.running() if s.name == name), None)
        if name == POD or (running is not None and not restarts):
            wanted = resources_of(
                pod,
                container,
                pids_max=self.context.config.pod_pids_max,
                memory_total=memory_of(self.context.machine.capacity),
            )
            try:
                if running is None:
                    await self.context.runtime.update_pod(pod["metadata"]["uid"], wanted)
                else:
                    await self.context.runtime.update_container(running.id, wanted)
            except (RuntimeFailure, OSError) as error:
                who = f"Container {name}: " if name != POD else ""
                self.conditions[IN_PROGRESS] = "Error", f"{who}{error}"
                self.context.event(pod, "Warning", "ResizeError", str(error), name)
                return None
        given = container.get("resources") or {}
        self._allocated[name] = {
            part: dict(given[part]) for part in ("requests", "limits") if given.get(part)
        }
        self.conditions.pop(IN_PROGRESS, None)
        self.context.event(pod, "Normal", "ResizeCompleted", "Pod resize completed", name)
        if running is None or not restarts:
            return None
        return KillContainer(running.id, name, f"Container {name} resize requires restart")
