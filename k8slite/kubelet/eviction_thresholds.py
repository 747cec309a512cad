"""Eviction thresholds and the node's pressure conditions. Pure.

Signals, defaults and messages are those of the kubelet's eviction manager. If several nodes share a
host, they also share its free resources.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.api.values.quantity import canonical, value
from k8slite.kubelet.stats.summary import MachineState

MEMORY: Final = "memory.available"
NODE_FS: Final = "nodefs.available"
NODE_INODES: Final = "nodefs.inodesFree"
PIDS: Final = "pid.available"

CONDITION_OF: Final = {
    MEMORY: "MemoryPressure",
    NODE_FS: "DiskPressure",
    NODE_INODES: "DiskPressure",
    PIDS: "PIDPressure",
}
RESOURCE_OF: Final = {
    MEMORY: "memory",
    NODE_FS: "ephemeral-storage",
    NODE_INODES: "inodes",
    PIDS: "pids",
}
_ORDER: Final = tuple(CONDITION_OF)
"""Memory first, as in the kubelet, as it is the most urgent."""
PERCENT: Final = 100


@attrs.frozen
class Threshold:
    """An eviction threshold for one signal.

    `least` is the minimum available amount, as a quantity or a percentage of the capacity such as
    "10%". `grace_seconds` says how long it must be below that (soft thresholds). `reclaim` is the
    additional amount to free then.
    """

    signal: str
    least: str
    grace_seconds: float = 0.0
    reclaim: str = "0"

    def bytes_of(self, capacity: int) -> int:
        return _amount(self.least, capacity)

    def wanted(self, capacity: int) -> int:
        """Return the amount that must be available again after the threshold was reached."""
        return self.bytes_of(capacity) + _amount(self.reclaim, capacity)


HARD: Final = (
    Threshold(MEMORY, "100Mi"),
    Threshold(NODE_FS, "10%"),
    Threshold(NODE_INODES, "5%"),
)


def _amount(text: str, capacity: int) -> int:
    if text.endswith("%"):
        return int(capacity * float(text[:-1]) / PERCENT)
    return value(text)


class Observation(NamedTuple):
    available: int
    capacity: int


def observe(machine: MachineState) -> dict[str, Observation]:
    """Return the observations by signal; signals that could not be measured are omitted."""
    found = {}
    if machine.memory_bytes:
        found[MEMORY] = Observation(machine.memory_available_bytes, machine.memory_bytes)
    disk = machine.file_system
    if disk is not None and disk.capacity_bytes:
        found[NODE_FS] = Observation(disk.available_bytes, disk.capacity_bytes)
        if disk.inodes:  # 0 on file systems without a fixed number of inodes
            found[NODE_INODES] = Observation(disk.inodes_free, disk.inodes)
    if machine.pids_max:
        found[PIDS] = Observation(machine.pids_max - machine.pids, machine.pids_max)
    return found


def met(
    thresholds: Iterable[Threshold],
    observations: Mapping[str, Observation],
    *,
    before: Iterable[Threshold] = (),
) -> list[Threshold]:
    """Return the thresholds that are reached, memory first.

    `before` holds those reached at the previous check; they also require `reclaim` to be available.
    """
    still = set(before)
    found = []
    for threshold in thresholds:
        seen = observations.get(threshold.signal)
        if seen is None:
            continue
        limit = (
            threshold.wanted(seen.capacity)
            if threshold in still
            else threshold.bytes_of(seen.capacity)
        )
        if seen.available < limit:
            found.append(threshold)
    return sorted(found, key=lambda each: _ORDER.index(each.signal))


def reserved(thresholds: Iterable[Threshold], capacity: Mapping[str, str]) -> dict[str, str]:
    """Return the part of the node's capacity that hard thresholds reserve, by resource.

    It is not allocatable.
    """
    kept = {}
    for threshold in thresholds:
        resource = RESOURCE_OF[threshold.signal]
        if not threshold.grace_seconds and resource in ("memory", "ephemeral-storage"):
            amount = threshold.bytes_of(value(str(capacity.get(resource, "0"))))
            kept[resource] = canonical(str(amount))
    return kept


@attrs.define
class Pressure:
    """The current pressure conditions. They remain for `transition_seconds` after they were last
    observed.

    Owns the times when thresholds were first reached, and when conditions were last observed.
    """

    transition_seconds: float
    _since: dict[Threshold, float] = attrs.field(factory=dict)
    _seen: dict[str, float] = attrs.field(factory=dict)

    def note(self, found: Sequence[Threshold], now: float) -> list[Threshold]:
        """Update the state after a check. Returns the thresholds whose grace period has expired,
        for which pods must be evicted.
        """
        self._since = {each: self._since.get(each, now) for each in found}
        for each in found:
            self._seen[CONDITION_OF[each.signal]] = now
        return [each for each in found if now - self._since[each] >= each.grace_seconds]

    def met_before(self) -> list[Threshold]:
        return list(self._since)

    def conditions(self, now: float) -> frozenset[str]:
        """Return the current conditions, such as MemoryPressure."""
        return frozenset(
            kind for kind, at in self._seen.items() if now - at < self.transition_seconds
        )
