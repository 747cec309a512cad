"""The scheduling queue (pure).

*Active* pods are tried next, by priority, then by age. Pods *backing off* are tried after a delay
that doubles with each failure, or earlier if no other pod is waiting. *Unschedulable* pods did not
fit on any node. They are retried after a change that may help according to a plugin that rejected
them, or after five minutes. *Gated* pods are held back by a plugin. A pod *in hand* was popped and
has no result yet; changes in the meantime are kept and checked when it returns. The size is limited
by the number of pods.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Mapping
from typing import Any

from attrs import define

from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.guard import PluginFailed
from k8slite.scheduler.hints import Change, pod_change
from k8slite.scheduler.profile import Profile

BACKOFF_SECONDS_MIN = 1.0
BACKOFF_SECONDS_MAX = 10.0
UNSCHEDULABLE_SECONDS_MAX = 300.0
CHANGES_MAX = 4096
"""How many changes are kept for in-flight pods. If there are more, these pods are retried."""
PLACES = ("active", "backoff", "unschedulable", "gated", "in hand")


@define(eq=False)
class Waiting:
    """A pod in the queue.

    `seen` is the number of changes when it was popped. `refusals` says how often no node fit.
    `errors` holds consecutive failures for other reasons.
    """

    info: PodInfo
    order: int
    added_at: float = 0.0
    attempts: int = 0
    place: str = "active"
    failed_at: float = 0.0
    refusals: int = 0
    errors: int = 0
    rejected_by: tuple[str, ...] = ()
    seen: int = 0


class SchedulingQueue:
    """The queue of pods that wait to be scheduled. `now` arguments are monotonic seconds."""

    def __init__(
        self,
        profiles: Mapping[str, Profile],
        *,
        backoff_min: float = BACKOFF_SECONDS_MIN,
        backoff_max: float = BACKOFF_SECONDS_MAX,
        on_error: Callable[[PodInfo, PluginFailed], None] = lambda pod, error: None,
    ) -> None:
        """`on_error` is told if a PreEnqueue or QueueSort plugin fails. The pod then backs off."""
        self._on_error = on_error
        self._profiles = profiles
        self._backoff_min = backoff_min
        self._backoff_max = backoff_max
        self._waiting: dict[str, Waiting] = {}
        self._parked: dict[tuple[str, ...], dict[str, Waiting]] = {}
        """Unschedulable and gated pods by the plugins that rejected them, to find pods for a
        change.
        """
        self._active: list[tuple[Any, int, str]] = []
        self._backing_off: list[tuple[float, int, str]] = []
        self._failed: list[tuple[float, int, str]] = []
        """Pods backing off after an error, which changes in the cluster cannot help."""
        self._changes: list[Change] = []
        self._first_change = 0
        self._in_hand = 0
        self._order = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def count(self, place: str) -> int:
        """Return the number of pods in one of PLACES."""
        return sum(waiting.place == place for waiting in self._waiting.values())

    def get(self, pod_uid: str) -> PodInfo | None:
        waiting = self._waiting.get(pod_uid)
        return None if waiting is None else waiting.info

    def waited(self, pod_uid: str) -> tuple[int, float]:
        """Return how often a pod was tried, and when it was added."""
        waiting = self._waiting.get(pod_uid)
        return (0, 0.0) if waiting is None else (waiting.attempts, waiting.added_at)

    def add(self, info: PodInfo, now: float) -> None:
        """Add an unscheduled pod, or update a waiting one. The latter is retried if the change may
        help according to a plugin that rejected it.
        """
        waiting = self._waiting.get(info.uid)
        if waiting is None:
            self._order += 1
            waiting = self._waiting[info.uid] = Waiting(info, self._order, now)
            self._push_active(waiting, now)
            return
        before, waiting.info = waiting.info, info
        info.nominated = info.nominated or before.nominated
        change = pod_change(before.pod, info.pod)
        if change is None:
            return
        if waiting.place in ("unschedulable", "gated") and self._helps(waiting, change):
            self._move(waiting, now)

    def remove(self, pod_uid: str) -> None:
        """Remove a pod that was deleted or scheduled. Its heap entries are skipped later."""
        waiting = self._waiting.pop(pod_uid, None)
        if waiting is not None:
            self._leave(waiting)
            self._forget_changes()

    def pop(self, now: float) -> PodInfo | None:
        """Take the next pod to try, or None."""
        self._flush(now)
        while self._active:
            _, order, pod_uid = heapq.heappop(self._active)
            waiting = self._waiting.get(pod_uid)
            if waiting is not None and waiting.place == "active" and waiting.order == order:
                return self._take(waiting)
        # No active pods: try one that is backing off before its delay has ended.
        if self._due_of(self._backing_off) < float("inf"):
            _, _, pod_uid = heapq.heappop(self._backing_off)
            return self._take(self._waiting[pod_uid])
        return None

    def _take(self, waiting: Waiting) -> PodInfo:
        waiting.place = "in hand"
        waiting.attempts += 1
        waiting.seen = self._first_change + len(self._changes)
        self._in_hand += 1
        return waiting.info

    def next_due(self) -> float:
        """Return when the next back-off ends, or infinity if there is none."""
        return min(self._due_of(self._backing_off), self._due_of(self._failed))

    def _due_of(self, heap: list[tuple[float, int, str]]) -> float:
        while heap:
            due, order, pod_uid = heap[0]
            waiting = self._waiting.get(pod_uid)
            if waiting is not None and waiting.place == "backoff" and waiting.order == order:
                return due
            heapq.heappop(heap)
        return float("inf")

    def set_unschedulable(self, pod_uid: str, rejected_by: tuple[str, ...], now: float) -> None:
        """Requeue an in-flight pod that fits on no node, unless it has since been removed."""
        waiting = self._out_of_hand(pod_uid, now)
        if waiting is None:
            return
        waiting.rejected_by = rejected_by
        waiting.refusals += 1
        waiting.errors = 0
        missed = self._missed(waiting)
        if missed is None or any(self._helps(waiting, change) for change in missed):
            self._push_backoff(waiting, now)  # a change during the attempt may help
        else:
            self._park(waiting, "unschedulable")
        self._forget_changes()

    def set_failed(self, pod_uid: str, now: float) -> None:
        """Requeue a pod with backoff after an error, such as a failed binding."""
        waiting = self._out_of_hand(pod_uid, now)
        if waiting is not None:
            waiting.errors += 1
            self._push_backoff(waiting, now)
        self._forget_changes()

    def on_change(self, change: Change, now: float) -> bool:
        """Handle a change. Returns whether a pod can be tried because of it."""
        if self._in_hand:
            self._changes.append(change)
            if len(self._changes) > CHANGES_MAX:
                self._first_change += len(self._changes) // 2
                del self._changes[: len(self._changes) // 2]
        moved = False
        for rejected_by, group in [*self._parked.items()]:
            if rejected_by and not self._may_care(rejected_by, change):
                continue
            for waiting in [*group.values()]:
                if self._helps(waiting, change):
                    self._move(waiting, now)
                    moved = True
        return moved

    def activate(self, pod_uid: str, now: float, *, gated_only: bool = False) -> bool:
        """Retry an unschedulable or gated pod. Returns False if it is neither."""
        waiting = self._waiting.get(pod_uid)
        places = ("gated",) if gated_only else ("unschedulable", "gated")
        if waiting is None or waiting.place not in places:
            return False
        self._move(waiting, now)
        return True

    def flush_unschedulable(self, now: float) -> None:
        """Retry pods after five minutes, in case a helpful change was missed."""
        for group in [*self._parked.values()]:
            for waiting in [*group.values()]:
                old = now - waiting.failed_at >= UNSCHEDULABLE_SECONDS_MAX
                if waiting.place == "unschedulable" and old:
                    self._push_active(waiting, now)

    # Who cares about what.

    def _may_care(self, rejected_by: tuple[str, ...], change: Change) -> bool:
        """Return whether one of the plugins is interested in such changes, in any profile."""
        for plugin in rejected_by:
            known = [p.wakes[plugin] for p in self._profiles.values() if plugin in p.wakes]
            for wakes in known or [None]:
                if wakes is None or any(
                    w.resource == change.resource and w.action & change.action for w in wakes
                ):
                    return True
        return False

    def _helps(self, waiting: Waiting, change: Change) -> bool:
        if not waiting.rejected_by:
            return True
        known = self._profiles[waiting.info.scheduler_name].wakes
        for plugin in waiting.rejected_by:
            wakes = known.get(plugin)
            if wakes is None or any(each.matches(waiting.info, change) for each in wakes):
                return True
        return False

    def _missed(self, waiting: Waiting) -> list[Change] | None:
        """Return the changes since the pod was popped, or None if some are no longer known."""
        start = waiting.seen - self._first_change
        return None if start < 0 else self._changes[start:]

    def _forget_changes(self) -> None:
        if not self._in_hand:
            self._first_change += len(self._changes)
            self._changes.clear()

    # Moving.

    def _out_of_hand(self, pod_uid: str, now: float) -> Waiting | None:
        waiting = self._waiting.get(pod_uid)
        if waiting is None or waiting.place != "in hand":
            return None
        self._leave(waiting)
        waiting.failed_at = now
        self._order += 1
        waiting.order = self._order  # after pods that arrived meanwhile
        return waiting

    def _leave(self, waiting: Waiting) -> None:
        """Remove a pod from the subqueue that it is in."""
        if waiting.place == "in hand":
            self._in_hand -= 1
        group = self._parked.get(waiting.rejected_by)
        if group is not None and group.pop(waiting.info.uid, None) is not None and not group:
            del self._parked[waiting.rejected_by]
        waiting.place = ""

    def _park(self, waiting: Waiting, place: str) -> None:
        waiting.place = place
        self._parked.setdefault(waiting.rejected_by, {})[waiting.info.uid] = waiting

    def _move(self, waiting: Waiting, now: float) -> None:
        if now >= waiting.failed_at + self._backoff(waiting):
            self._push_active(waiting, now)
        else:
            self._push_backoff(waiting, now)

    def _backoff(self, waiting: Waiting) -> float:
        failures = waiting.errors or waiting.refusals
        if not failures:
            return 0.0
        doubled: float = self._backoff_min * 2.0 ** min(failures - 1, 20)
        return min(doubled, self._backoff_max)

    def _is_gated(self, waiting: Waiting) -> bool:
        """Return whether a PreEnqueue plugin rejects the pod, which is then parked as gated."""
        for plugin in self._profiles[waiting.info.scheduler_name].pre_enqueue:
            if plugin.pre_enqueue(waiting.info) is not None:
                self._leave(waiting)
                waiting.rejected_by = (plugin.name,)
                self._park(waiting, "gated")
                return True
        return False

    def _push_active(self, waiting: Waiting, now: float) -> None:
        try:
            if self._is_gated(waiting):
                return
            key = self._profiles[waiting.info.scheduler_name].sort.sort_key(waiting.info)
        except PluginFailed as error:
            self._plugin_failed(waiting, error, now)
            return
        self._leave(waiting)
        waiting.place = "active"
        heapq.heappush(self._active, (key, waiting.order, waiting.info.uid))

    def _push_backoff(self, waiting: Waiting, now: float) -> None:
        try:
            if not self._is_gated(waiting):
                self._back_off(waiting)
        except PluginFailed as error:
            self._plugin_failed(waiting, error, now)

    def _plugin_failed(self, waiting: Waiting, error: PluginFailed, now: float) -> None:
        waiting.errors += 1
        waiting.failed_at = now
        self._back_off(waiting)
        self._on_error(waiting.info, error)

    def _back_off(self, waiting: Waiting) -> None:
        self._leave(waiting)
        waiting.place = "backoff"
        due = waiting.failed_at + self._backoff(waiting)
        heap = self._failed if waiting.errors else self._backing_off
        heapq.heappush(heap, (due, waiting.order, waiting.info.uid))

    def _flush(self, now: float) -> None:
        for heap in (self._backing_off, self._failed):
            while self._due_of(heap) <= now:
                _, _, pod_uid = heapq.heappop(heap)
                self._push_active(self._waiting[pod_uid], now)
