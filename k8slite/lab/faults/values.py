"""The faults of processes, networks, disks and clocks, as values.

Each class is one word of the vocabulary: a step of a scenario, a subcommand of `k8slite chaos` and
a method of a cluster. The first line of its docstring is its help. `vocabulary.py` reads and
writes them.
"""

from __future__ import annotations

from typing import ClassVar, Final

import attrs

from k8slite.lab.base.fields import TEXT, Invalid, choice, list_of, option
from k8slite.lab.faults.options import LIFETIME, OFFSET, PERCENTAGE, RATE, bounded_duration
from k8slite.lab.targets.notation import TARGET, Role, Target

__all__ = [
    "Bandwidth", "Delay", "DiskFault", "Drop", "FailDns", "Fault", "Fill", "HangDisk", "Kill",
    "LoseDisk", "NetworkFault", "Partition", "Pause", "PowerLoss", "Reset", "Restart", "Skew",
    "SlowDisk", "TargetedFault",
]  # fmt: skip

DELAY_SECONDS_MAX: Final = 60.0
SKEW_SECONDS_MAX: Final = 10 * 365 * 86400.0
SHAPES: Final = ("majority", "ring", "bridge")
_DELAY: Final = bounded_duration(DELAY_SECONDS_MAX)


@attrs.frozen(kw_only=True)
class Fault:
    """The base of all faults.

    `seconds` is how long it lasts: math.inf until it is healed, and None for the default of its
    kind, which is also until it is healed unless the class says otherwise.
    """

    kind: ClassVar[str]
    aliases: ClassVar[tuple[str, ...]] = ()

    seconds: float | None = option(LIFETIME, "how long it lasts", None, key="for")


@attrs.frozen(kw_only=True)
class TargetedFault(Fault):
    """A fault that hits components, nodes or pods."""

    on_pods: ClassVar[bool] = False
    """Whether pods can be its target."""

    target: Target = option(TARGET, "what it hits")


# --- processes -----------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class Kill(TargetedFault):
    """Kill it with SIGKILL, and restart it after a while, so that others take over.

    By default a component stays dead for long enough that a standby takes over. The
    containers of pods restart at once; with a duration, none of them starts until its end.
    """

    kind = "kill"
    on_pods = True


@attrs.frozen(kw_only=True)
class Pause(TargetedFault):
    """Stop it with SIGSTOP: it keeps its memory, but does nothing."""

    kind = "pause"
    on_pods = True


@attrs.frozen(kw_only=True)
class Restart(TargetedFault):
    """Shut it down gracefully, so that a leader hands over first, and start it again.

    By default it starts again at once. The pods of a node keep running.
    """

    kind = "restart"


@attrs.frozen(kw_only=True)
class PowerLoss(TargetedFault):
    """Cut its power, so that it also loses what it has not synced to disk (simulation only).

    By default it stays off for as long as a killed component.
    """

    kind = "power-loss"


# --- the network ---------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class NetworkFault(TargetedFault):
    """A fault of the links between the target and its peers, by default all others."""

    on_pods = True

    peers: Target | None = option(TARGET, "the other end (default: all others)", None)
    direction: str = option(
        choice("both", "to", "from"),
        "affect only what the target sends to its peers, or what it gets from them",
        "both",
    )


EVERY_MEMBER: Final = Role("raftkv", "all")


@attrs.frozen(kw_only=True)
class Partition(NetworkFault):
    """Cut it off from all others or from its peers, or split the cluster into groups.

    A shape divides the target, by default the members of the store. `majority` leaves the leader
    in a minority. In a `ring`, each member reaches only its neighbours, and so sees another
    majority. A `bridge` is one member that reaches two halves which do not reach each other.
    """

    kind = "partition"

    target: Target = option(TARGET, "what is cut off, or divided", EVERY_MEMBER)
    groups: tuple[Target, ...] = option(list_of(TARGET), "groups that do not reach each other", ())
    shape: str | None = option(choice(*SHAPES), "divide the target (default: the store) so", None)

    def __attrs_post_init__(self) -> None:
        if len(self.groups) == 1:
            raise Invalid("a partition needs at least two groups", "groups")
        if self.groups and (self.shape or self.target != EVERY_MEMBER):
            raise Invalid("groups say everything: leave out target and shape", "groups")
        if (self.groups or self.shape) and (self.peers or self.direction != "both"):
            key = "groups" if self.groups else "shape"
            raise Invalid("cannot be combined with peers or a direction", key)


@attrs.frozen(kw_only=True)
class Drop(NetworkFault):
    """Drop a share of the packets from and to it."""

    kind = "drop"
    aliases = ("loss",)

    percent: float = option(PERCENTAGE, "share of packets to lose", 20.0)


@attrs.frozen(kw_only=True)
class Delay(NetworkFault):
    """Delay what it sends and receives.

    For pods the default direction is `to`, so that a round trip gains the delay once.
    """

    kind = "delay"

    by: float = option(_DELAY, "delay in each direction", 0.1)
    jitter: float = option(
        bounded_duration(DELAY_SECONDS_MAX, zero=True),
        "the delay varies evenly by up to this much, up and down",
        0.0,
    )


@attrs.frozen(kw_only=True)
class Bandwidth(NetworkFault):
    """Limit the bandwidth of each of its links."""

    kind = "bandwidth"

    rate: float = option(RATE, "in each direction, such as 1mbit or 50kB/s")


@attrs.frozen(kw_only=True)
class Reset(NetworkFault):
    """Reset its connections, once or again and again.

    By default it happens once. With a duration, it is repeated until the end.
    """

    kind = "reset"
    on_pods = False

    every: float = option(bounded_duration(3600.0), "time between resets while it lasts", 1.0)

    def __attrs_post_init__(self) -> None:
        if self.direction != "both":
            raise Invalid("a reset ends both directions of a connection", "direction")


@attrs.frozen(kw_only=True)
class FailDns(TargetedFault):
    """Make the DNS queries of pods fail."""

    kind = "fail-dns"
    aliases = ("dns",)
    on_pods = True

    names: tuple[str, ...] = option(
        list_of(TEXT), "only these names; * is a wildcard (default: all)", ()
    )
    answer: str = option(
        choice("error", "timeout", "random"), "SERVFAIL, no answer, or a random address", "error"
    )


# --- disks and clocks ----------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class DiskFault(TargetedFault):
    """A fault of the disks of the store members in the target."""


@attrs.frozen(kw_only=True)
class SlowDisk(DiskFault):
    """Make every sync of a store member's disk take longer."""

    kind = "slow-disk"

    by: float = option(_DELAY, "added to each sync", 0.1)


@attrs.frozen(kw_only=True)
class HangDisk(DiskFault):
    """Make the syncs of a store member's disk hang."""

    kind = "hang-disk"


@attrs.frozen(kw_only=True)
class Fill(DiskFault):
    """Fill the disk of a store member or a node."""

    kind = "fill"
    aliases = ("full-disk", "fill-disk")


@attrs.frozen(kw_only=True)
class LoseDisk(DiskFault):
    """Kill a store member and erase its data; at the end, an empty member replaces it.

    By default it is replaced at once.
    """

    kind = "lose-disk"


@attrs.frozen(kw_only=True)
class Skew(TargetedFault):
    """Set the wall clock of a component ahead or back."""

    kind = "skew"
    aliases = ("clock-skew",)

    by: float = option(OFFSET, "how far ahead; negative for back")

    def __attrs_post_init__(self) -> None:
        if not 0 < abs(self.by) <= SKEW_SECONDS_MAX:
            raise Invalid("must not be 0, and at most ten years", "by")


ALL: Final = (
    Kill, Pause, Restart, PowerLoss, Partition, Drop, Delay, Bandwidth, Reset, FailDns, SlowDisk,
    HangDisk, Fill, LoseDisk, Skew,
)  # fmt: skip
