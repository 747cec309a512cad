"""The effects that do not include a pod selector. `effects.py` lists all effects."""

from __future__ import annotations

import math

import attrs


@attrs.frozen
class Killed:
    """Processes are killed and stay down. With `power`, they also lose unsynced writes."""

    power: bool = False
    keep: float = 0.0
    """The fraction of unsynced writes that survives on pod volumes."""


@attrs.frozen
class KilledOnce:
    """Containers are killed, and their kubelet starts them again without waiting for the fault."""


@attrs.frozen
class Deleted:
    """Pods are deleted through the API, once, with this grace period."""

    grace_seconds: int = 0


@attrs.frozen
class Paused:
    """Processes keep their memory, but do not run."""


@attrs.frozen
class ShutDown:
    """Processes end gracefully and stay down."""


@attrs.frozen
class LinkState:
    """One direction of a link. The default is a link without faults.

    `loss` is the share of lost packets; 1 is a partition. The delay of a packet is spread evenly
    over `delay` ± `jitter` seconds, but is never negative. `rate` is in bytes per second.
    """

    loss: float = 0.0
    delay: float = 0.0
    jitter: float = 0.0
    rate: float = math.inf


@attrs.frozen
class Resets:
    """Connections are reset at the start, and then at intervals of `every` seconds."""

    every: float


@attrs.frozen
class DnsFailure:
    """Pod DNS lookups of `names`, or of all names if that is empty, get `answer`."""

    answer: str
    names: tuple[str, ...]


@attrs.frozen
class DiskState:
    """The faults on a disk. `delay` is added to each sync, and syncs block while it `hangs`."""

    delay: float = 0.0
    hangs: bool = False
    full: bool = False


@attrs.frozen
class DiskLoss:
    """Store members or pods are killed, and restart without their data when the fault ends."""

    volumes: tuple[str, ...] = ()
    """The names of the pod volumes to erase. Empty means all."""


@attrs.frozen
class DiskPreparation:
    """Pod volumes are moved onto virtual disks, which pod disk faults require."""


@attrs.frozen
class ClockOffset:
    """Wall clocks are ahead by `seconds`, which may be negative."""

    seconds: float
    in_first_container: bool = False
    """Whether only the first container of a pod is skewed, unless containers are named."""


@attrs.frozen
class ApiDisturbance:
    """The API servers get the fault as a step, and carry it out."""


@attrs.frozen
class LeaseStall:
    """The API servers do not complete the Lease writes of the pods, or do so after a delay."""

    delay: float | None = None


@attrs.frozen
class Scripted:
    """The process that injects the fault carries it out. The cluster only keeps its record."""
