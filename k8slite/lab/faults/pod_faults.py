"""Pod faults in the form that the injector takes. Pure.

Both k8slite's own faults and Chaos Mesh manifests are translated into these values.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeAlias, get_args

import attrs

from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.lab.faults.effect_values import (
    ClockOffset,
    Deleted,
    DiskLoss,
    DiskPreparation,
    DiskState,
    DnsFailure,
    Killed,
    KilledOnce,
    Paused,
    Resets,
    ShutDown,
)
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.points import Traced
from k8slite.lab.targets.pods import Pods

CORRELATION_MAX: Final = 0.99
"""With a correlation of 1, the first packet would decide for all."""


@attrs.frozen
class Chance:
    """The fraction of packets that are affected, from 0 to 1.

    `correlation` is the probability that a packet is treated like the previous packet.
    """

    share: float = 0.0
    correlation: float = 0.0


@attrs.frozen
class Bucket:
    """A token bucket, with `rate` in bytes per second and `burst` in bytes."""

    rate: float
    burst: int = 0


@attrs.frozen(kw_only=True)
class Shaping:
    """Traffic shaping settings, with times in seconds. A loss of 1 is a partition."""

    loss: Chance = Chance()
    corruption: Chance = Chance()
    delay: float = 0.0
    jitter: float = 0.0
    """Each delay is drawn evenly from `delay - jitter` to `delay + jitter`."""
    delay_correlation: float = 0.0
    reordering: Chance = Chance()
    """The packets that are not delayed, and so overtake the others."""
    reordering_gap: int = 1
    """At most one in this many packets overtakes."""
    buckets: tuple[Bucket, ...] = ()
    queue_bytes: int = 0
    """How much may wait for the buckets before packets are dropped; 0 for the default."""


@attrs.frozen(kw_only=True)
class Pressure:
    """The CPU load and memory to consume in a container."""

    containers: tuple[str, ...] = ()
    """The containers to stress. Empty means the first container of each pod."""
    workers: int = 0
    """The number of CPU worker processes."""
    load: float = 1.0
    """The CPU load of each worker, from 0 to 1."""
    memory_bytes: int = 0
    memory_share: float = 0.0
    """Memory as a fraction of the container's limit or, without one, of the host's free memory."""
    oom_score_adj: int = 0
    """The `oom_score_adj` of the process that holds the memory."""

    def on(self, pods: tuple[Pods, ...]) -> PodFault:
        return PodFault(effect=self, pods=pods, containers=self.containers)


SignalEffect: TypeAlias = Killed | KilledOnce | Paused | Deleted
VolumeEffect: TypeAlias = Killed | DiskLoss | DiskPreparation | DiskState | FileChange
"""The effects on the volumes of pods. `Killed` counts only if it has `power`."""
PodEffect: TypeAlias = (
    SignalEffect
    | ShutDown
    | Shaping
    | Resets
    | DnsFailure
    | VolumeEffect
    | Pressure
    | ClockOffset
    | Traced
)
"""All that can be done to pods. A new one is a type error until `pod_traits.py` describes it, and
the injector's table has a mechanism for it."""


@attrs.frozen(kw_only=True)
class PodFault:
    """An effect on a selection of pods. The other fields narrow down what is selected."""

    effect: PodEffect
    pods: tuple[Pods, ...]
    containers: tuple[str, ...] = ()
    """The names of the containers to kill (all if empty), or to put under `Pressure`."""
    of_nodes: bool = False
    """Whether the pods are hit because their nodes are."""
    outgoing: bool = True
    incoming: bool = False
    peers: tuple[Pods, ...] = ()
    """The pods at the other end. Without these, `addresses` and `hosts`, every peer counts."""
    addresses: tuple[str, ...] = ()
    """Other peers: host names, addresses or ranges, each with an optional port."""
    hosts: tuple[str, ...] = ()
    """Other peers by their name in the cluster: nodes, and `apiserver`."""

    @property
    def stops_pods(self) -> bool:
        """Whether the containers are kept stopped so that their volumes can be changed."""
        if isinstance(self.effect, Killed):
            return self.effect.power
        return isinstance(self.effect, DiskLoss | DiskPreparation | FileChange)

    @property
    def lasts(self) -> bool:
        """Whether the fault stays active until it is healed, rather than acting once."""
        return not isinstance(self.effect, KilledOnce | Deleted)

    @property
    def has_peers(self) -> bool:
        """Whether only the traffic with certain peers is affected."""
        return bool(self.peers or self.addresses or self.hosts)

    def to_json(self) -> dict[str, Any]:
        effect = {"type": type(self.effect).__name__, **to_json(self.effect)}
        return {**attrs.asdict(self, recurse=False), "effect": effect}

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> PodFault:
        """Read what `to_json` has written, or the form with `action`. Raises ValueError."""
        if "effect" in stored:
            effect = from_json(_effect_class(stored["effect"]["type"]), stored["effect"])
        else:
            effect = from_json(_Action, stored).effect()
        fields = attrs.fields_dict(attrs.resolve_types(cls))
        names = (name for name in fields if name in stored and name != "effect")
        types: dict[str, Any] = {name: fields[name].type for name in names}
        return cls(effect=effect, **{n: from_json(types[n], stored[n], n) for n in types})


def _effect_class(name: str) -> type[PodEffect]:
    classes: list[type[PodEffect]] = list(get_args(PodEffect))
    for each in classes:
        if each.__name__ == name:
            return each
        classes += each.__subclasses__()
    raise ValueError(f"{name} is no effect on pods")


def destroys_data(effect: object) -> bool:
    """Whether an effect erases or damages files that were synced. Healing cannot undo that."""
    return isinstance(effect, DiskLoss | FileChange)


@attrs.frozen(kw_only=True)
class _Action:
    """An effect in an older stored ledger: an action's name, with the options of all actions."""

    action: str
    grace_seconds: int = 0
    shaping: Shaping = Shaping()
    answer: str = "error"
    patterns: tuple[str, ...] = ()
    sync_delay: float = 0.0
    stress: Pressure = Pressure()

    def effect(self) -> PodEffect:
        effects: dict[str, PodEffect] = {
            **_WITHOUT_OPTIONS,
            "delete": Deleted(self.grace_seconds),
            "network": self.shaping,
            "dns": DnsFailure(self.answer, self.patterns),
            "stress": self.stress,
            "slow-disk": DiskState(delay=self.sync_delay),
        }
        if self.action not in effects:
            raise ValueError(f"action must be one of {', '.join(effects)}, not {self.action!r}")
        return effects[self.action]


_WITHOUT_OPTIONS: Final[Mapping[str, PodEffect]] = {
    "kill": KilledOnce(),
    "fail": Killed(),
    "pause": Paused(),
    "power-loss": Killed(power=True),
    "lose-disk": DiskLoss(),
    "prepare-disks": DiskPreparation(),
    "hang-disk": DiskState(hangs=True),
    "fill": DiskState(full=True),
}
