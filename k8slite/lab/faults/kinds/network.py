"""Network faults: partitions, packet loss, delay, bandwidth limits and connection resets."""

from __future__ import annotations

import itertools
import random
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Final, Self

import attrs

from k8slite.cluster.health.reasons import listed
from k8slite.grammar.fields import BOOLEAN, Invalid, choice, duration_text, list_of, option
from k8slite.lab.faults.effects import LinkState, Resets
from k8slite.lab.faults.options import DELAY, RATE, Option, bounded_duration
from k8slite.lab.faults.search_profile import SearchProfile, draw_delay
from k8slite.lab.faults.values import EvidenceWords, Resolved, TargetedFault, resolve
from k8slite.lab.journal.traits import Trait
from k8slite.lab.targets.notation import TARGET, Role, Target, parts_of
from k8slite.lab.targets.pods import PERCENTAGE, PodInfo, Pods
from k8slite.lab.targets.resolution import OTHERS, Flow, Hit, NoTarget, Resolver, Snapshot, between

SHAPES: Final = ("majority", "halves", "ring", "bridge")
EVERY_MEMBER: Final = Role("raftkv", "all")

Pair = tuple[Target, Target | None, str]
"""A target, its peers (None for all others), and the direction as seen from the target."""


@attrs.frozen(kw_only=True)
class NetworkFault(TargetedFault):
    """The base class of faults on the links between a target and its peers."""

    on_pods = True

    peers: Target | None = option(TARGET, "the other end of the links (default: all others)", None)
    direction: str = option(
        choice("both", "to", "from"),
        "affect traffic from the target to its peers, from the peers, or both",
        "both",
    )

    @property
    def is_divided(self) -> bool:
        """Whether the fault divides its target, instead of separating the target from peers."""
        return False

    def pairs(self, pods: Sequence[PodInfo] | None, rng: random.Random) -> list[Pair]:
        """The pairs of ends whose traffic is hit. `pods` are the running pods, if known yet."""
        return [(self.target, self.peers, self.direction)]

    def resolve(self, resolver: Resolver) -> Resolved:
        hit = _with_network(resolver.find(self.target))
        peers = _with_network(resolver.find(self.peers, hit)) if self.peers else Hit()
        near = (*hit.hosts, *hit.pods)
        far = (*peers.hosts, *peers.pods) if self.peers else OTHERS
        is_mesh = not set(hit.hosts).isdisjoint(peers.hosts)
        flows: list[Flow] = []
        for out in _mesh(near, far, self.direction) if is_mesh else [Flow(near, far)]:
            back = Flow(out.destinations, out.sources)
            flows += {"both": (out, back), "to": (out,), "from": (back,)}[self.direction]
        if not flows:
            raise NoTarget(f"there is no network between {near[0]} and itself")
        return Resolved(self, hit, peers, tuple(flows))

    def link_words(self, near: Sequence[str], far: str) -> str:
        """Describe the affected links for `k8slite status`."""
        ways = {"to": "from {0} to {1}", "from": "from {1} to {0}", "both": "between {0} and {1}"}
        return self.status_words(ways[self.direction].format(listed(near), far))

    def status_words(self, name: str) -> str:
        """The fault's text in `k8slite status`. `name` is like "between node-1 and all others"."""
        return f"packets {name} are hit by {self.kind}"


def _mesh(near: Sequence[str], far: Sequence[str], direction: str) -> list[Flow]:
    """List the links between two ends that share hosts, so that no link is affected twice."""
    flows: list[Flow] = []
    for host in near:
        covered = [f.sources[0] for f in flows if direction == "both" and host in f.destinations]
        if peers := tuple(peer for peer in far if peer != host and peer not in covered):
            flows.append(Flow((host,), peers))
    return flows


def _with_network(hit: Hit) -> Hit:
    for process in hit.processes:
        if process.node and process.node not in hit.nodes:
            raise NoTarget(
                f"{process.name} shares the network of its node: use {process.node} instead"
            )
    return hit


@attrs.frozen(kw_only=True)
class Partition(NetworkFault):
    """Isolate the target from the network or from given peers, or split it into groups.

    A shape splits the target, by default the store members. `majority` leaves the leader in a
    minority, and `halves` splits at random. In a `ring`, each member reaches only its neighbours,
    so each sees a different majority. In a `bridge`, one member reaches two halves that cannot
    reach each other.
    """

    kind = "partition"
    traits = Trait.CUTS_LINKS
    effect = LinkState(loss=1.0)
    flags: ClassVar[Mapping[str, str]] = {"groups": "group"}
    evidence = EvidenceWords("packets dropped", "dropped", "no packet was sent on these links")
    search_profile = SearchProfile(
        order=4, family="silence", phrase="{be} cut off", weight=4, is_network=True, has_shapes=True
    )

    target: Target = option(
        TARGET, "the components, nodes or pods to isolate or split", EVERY_MEMBER
    )
    groups: tuple[Target, ...] = option(list_of(TARGET), "groups to isolate from each other", ())
    shape: str | None = option(
        choice(*SHAPES), "how to split the target (by default, the store)", None
    )
    allow_idle: bool = option(BOOLEAN, "let a run pass even if no packet was dropped", False)

    def __attrs_post_init__(self) -> None:
        if len(self.groups) == 1:
            raise Invalid("a partition needs at least two groups", "groups")
        if self.groups and (self.shape or self.target != EVERY_MEMBER):
            raise Invalid("cannot be combined with a target or a shape", "groups")
        if self.is_divided and (self.peers or self.direction != "both"):
            key = "groups" if self.groups else "shape"
            raise Invalid("cannot be combined with peers or a direction", key)

    @property
    def is_divided(self) -> bool:
        return bool(self.groups or self.shape)

    def ends(self) -> dict[str, Target | tuple[Target, ...]]:
        return {"groups": self.groups} if self.groups else super().ends()

    def pairs(self, pods: Sequence[PodInfo] | None, rng: random.Random) -> list[Pair]:
        if self.groups:
            return [(one, other, "both") for one, other in itertools.combinations(self.groups, 2)]
        if not self.shape:
            return super().pairs(pods, rng)
        if pods is None:
            return [(self.target, self.target, "both")]
        flows = resolve(self, Snapshot((), pods=tuple(pods)), rng).flows
        return [(Pods(names=flow.sources), Pods(names=flow.destinations), "to") for flow in flows]

    def resolve(self, resolver: Resolver) -> Resolved:
        if self.groups:
            groups = [_with_network(resolver.find(group)) for group in self.groups]
            flows = between([(*group.hosts, *group.pods) for group in groups])
            return Resolved(self, Hit.union(groups), flows=tuple(flows))
        if self.shape:
            hit = _with_network(resolver.find(self.target))
            return Resolved(self, hit, flows=tuple(resolver.divide(self.shape, hit)))
        return super().resolve(resolver)

    @classmethod
    def read(cls, body: Any) -> Self:
        fault = super().read(body)
        has_target = "target" in body if isinstance(body, Mapping) else body is not None
        if not (has_target or fault.is_divided):
            raise Invalid("needs a target, groups or a shape")
        return fault

    def is_written(self, option: Option, value: Any) -> bool:
        return super().is_written(option, value) or (option.key == "target" and not self.is_divided)

    def option_label(self, option: Option, value: Any) -> str:
        if option.key == "groups":
            return " | ".join(map(str, value))
        return f"from {value}" if option.key == "peers" else super().option_label(option, value)

    def link_words(self, near: Sequence[str], far: str) -> str:
        if self.direction != "both":
            return super().link_words(near, far)
        return f"{listed(near)} {'is' if len(near) == 1 else 'are'} cut off from {far}"

    def status_words(self, name: str) -> str:
        return f"all packets {name} are lost"


@attrs.frozen(kw_only=True)
class Drop(NetworkFault):
    """Drop a percentage of the packets to and from the target."""

    kind = "drop"
    traits = Trait.LOSES_PACKETS
    aliases = ("loss",)
    evidence = EvidenceWords("packets dropped", "dropped", "no packet was dropped")
    limits_throughput = True

    percent: float = option(PERCENTAGE, "percentage of packets to drop", 20.0)

    @property
    def effect(self) -> LinkState:
        return LinkState(loss=self.percent / 100)

    def status_words(self, name: str) -> str:
        return f"{self.percent:g} % of the packets {name} are lost"


@attrs.frozen(kw_only=True)
class Delay(NetworkFault):
    """Add latency to the target's network traffic.

    For pods the default direction is `to`, so each round trip is delayed once.
    """

    kind = "delay"
    traits = Trait.ONLY_SLOWS
    evidence = EvidenceWords("bytes delayed", "delayed", "nothing was sent on these links")
    search_profile = SearchProfile(
        order=5,
        family="slowness",
        phrase="get{s} a slow network",
        weight=1,
        is_network=True,
        draw_options=draw_delay,
    )

    by: float = option(DELAY, "delay in each direction", 0.1)
    jitter: float = option(
        bounded_duration(60.0, zero=True),
        "vary the delay uniformly by up to this much in either direction",
        0.0,
    )

    @property
    def effect(self) -> LinkState:
        return LinkState(delay=self.by, jitter=self.jitter)

    @property
    def _default_direction(self) -> str:
        """The default direction: `to` for pods, whose outgoing packets netem would delay."""
        return "to" if all(isinstance(part, Pods) for part in parts_of(self.target)) else "both"

    @classmethod
    def read(cls, body: Any) -> Self:
        fault = super().read(body)
        is_given = isinstance(body, Mapping) and "direction" in body
        return fault if is_given else attrs.evolve(fault, direction=fault._default_direction)

    def is_written(self, option: Option, value: Any) -> bool:
        default = self._default_direction if option.key == "direction" else option.default
        return bool(value != default)

    def status_words(self, name: str) -> str:
        jitter = f" ± {self.jitter * 1000:g}" if self.jitter else ""
        return f"packets {name} take {self.by * 1000:g}{jitter} ms longer"


@attrs.frozen(kw_only=True)
class Bandwidth(NetworkFault):
    """Limit the bandwidth of each of the target's network links."""

    kind = "bandwidth"
    traits = Trait.ONLY_SLOWS
    example: ClassVar[Mapping[str, Any]] = {"rate": "100kbit"}
    evidence = EvidenceWords("bytes throttled", "throttled", "nothing was sent on these links")
    limits_throughput = True
    # The matrix's own load needs more bandwidth than the example leaves.
    matrix_options: ClassVar[Mapping[str, Any]] = {"rate": "1mbit"}

    rate: float = option(RATE, "the limit in each direction, such as 1mbit or 50kB/s")

    @property
    def effect(self) -> LinkState:
        return LinkState(rate=self.rate)

    def status_words(self, name: str) -> str:
        return f"each link {name} carries at most {RATE.write(self.rate)}"


@attrs.frozen(kw_only=True)
class Reset(NetworkFault):
    """Reset the target's TCP connections.

    By default this happens once. With a duration, it is repeated until the fault ends.
    """

    kind = "reset"
    traits = Trait.NONE
    for_help = "keep resetting connections for this long (default: reset once)"
    evidence = EvidenceWords("connections reset", "reset", "there was no connection to reset")

    every: float = option(bounded_duration(3600.0), "interval between resets", 1.0)

    def __attrs_post_init__(self) -> None:
        if self.direction != "both":
            raise Invalid("a reset ends both directions of a connection", "direction")

    @property
    def effect(self) -> Resets:
        return Resets(self.every)

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0

    def status_words(self, name: str) -> str:
        again = f" every {duration_text(self.every)}" if self.seconds else ""
        return f"connections {name} are reset{again}"
