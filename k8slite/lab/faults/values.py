"""Defines `Fault`, the base class of all faults, and `Resolved`, a fault with its victims. Pure.

A fault is an immutable value. Its class declares its options, messages, availability and effect.
The scenario step, command, schema, Python method and menu entry are derived from the class.
"""

from __future__ import annotations

import abc
import math
import random
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Literal, NamedTuple, Self

import attrs

from k8slite.grammar.fields import option, record
from k8slite.lab.faults.effects import Effect
from k8slite.lab.faults.options import LIFETIME, Option, options_of
from k8slite.lab.faults.search_profile import SearchProfile
from k8slite.lab.journal.traits import UNDECLARED, Trait
from k8slite.lab.targets.notation import (
    TARGET,
    Host,
    LeaseHolder,
    Named,
    Role,
    Target,
    Zone,
    parts_of,
)
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.targets.resolution import Flow, Hit, NoTarget, Resolver, Snapshot


class Platform(NamedTuple):
    """The properties of a cluster that decide whether it supports a fault."""

    world: Literal["processes", "simulation"]
    store_members: int


class EvidenceWords(NamedTuple):
    """The wording of a fault's evidence."""

    counter: str
    """What real processes count, such as "packets dropped"."""
    verb: str
    """What a simulation counts, such as "dropped"."""
    nothing: str
    """The text of the evidence if nothing was counted."""


@attrs.frozen(kw_only=True)
class Fault(abc.ABC):
    """The base class of all faults. A subclass's docstring is shown as its `--help` text.

    `seconds` is the duration: math.inf means until healed, and None means `default_seconds`.
    """

    kind: ClassVar[str]
    aliases: ClassVar[tuple[str, ...]] = ()
    unavailable: ClassVar[Mapping[str, str]] = {}
    """Maps each unsupported kind of cluster (`processes`, `simulation`) to the reason."""
    on_pods: ClassVar[bool] = False
    """Whether pods can be its target."""
    roles: ClassVar[tuple[str, ...]] = ()
    """The roles that the fault can target, such as `raftkv`. Empty means all."""
    example: ClassVar[Mapping[str, Any]] = {}
    """Values for the options without a default, except for the target."""
    in_menu: ClassVar[bool] = True
    """Whether the dashboard's menu offers the fault with its default options."""
    ends_leaders: ClassVar[bool] = False
    """Whether the fault's command waits for a new leader after hitting the old one."""
    positional: ClassVar[tuple[str, ...]] = ("target", "peers")
    """The options that are arguments on the command line. All others are flags."""
    flags: ClassVar[Mapping[str, str]] = {}
    """The flags that are not named after their options."""
    for_help: ClassVar[str] = "heal after this time (default: wait for `k8slite chaos heal`)"
    evidence: ClassVar[EvidenceWords] = EvidenceWords("effects seen", "hit", "no effect was seen")
    search_profile: ClassVar[SearchProfile | None] = None
    """How `chaos search` injects a built-in fault at random times, or None if it does not."""
    limits_throughput: ClassVar[bool] = False
    """Whether the target keeps working, but slowly. `chaos matrix` then allows it more time."""
    matrix_options: ClassVar[Mapping[str, Any]] = {}
    """The options that `chaos matrix` uses instead of `example`."""

    seconds: float | None = option(LIFETIME, "how long the fault lasts", None, key="for")

    @property
    @abc.abstractmethod
    def effect(self) -> Effect:
        """What a cluster does to the targets while the fault lasts."""

    @property
    def traits(self) -> Trait:
        """What the checks need to know about the fault, such as whether it stops its target."""
        return UNDECLARED

    def why_not(self, platform: Platform) -> str:
        """Return why this kind of cluster does not support the fault, or "" if it does."""
        return self.unavailable.get(platform.world, "")

    def default_seconds(self, takeover_seconds: float) -> float:
        """Return the duration if `for` is omitted. A standby takes over in `takeover_seconds`."""
        return math.inf

    def duration(self, takeover_seconds: float) -> float:
        """Return how long the fault lasts, unless it is healed earlier."""
        return self.default_seconds(takeover_seconds) if self.seconds is None else self.seconds

    # Targets

    def ends(self) -> dict[str, Target | tuple[Target, ...]]:
        """The fault's options that hold targets, such as `target` and `peers`, by attribute."""
        values = {each.attribute: getattr(self, each.attribute) for each in options_of(type(self))}
        return {name: value for name, value in values.items() if isinstance(value, Target)}

    def targets(self) -> list[Target]:
        """List the fault's individual targets, including peers and group members."""
        ends = (end if isinstance(end, tuple) else [end] for end in self.ends().values())
        return [part for several in ends for end in several for part in parts_of(end)]

    def retargeted(self, change: Callable[[Target], Target]) -> Self:
        """A copy with `change` applied to each target, for example to replace roles by names."""
        changed: dict[str, Any] = {
            name: tuple(map(change, end)) if isinstance(end, tuple) else change(end)
            for name, end in self.ends().items()
        }
        return attrs.evolve(self, **changed)

    @property
    def aims_at_pods(self) -> bool:
        """Whether any target may resolve to pods. The holder of a Lease may be a pod."""
        return not all(
            isinstance(each, Named | Role | Zone | Host)
            or (isinstance(each, LeaseHolder) and each.namespace == "kube-node-lease")
            for each in self.targets()
        )

    def resolve(self, resolver: Resolver) -> Resolved:
        """Resolve the fault's targets to components, nodes and pods. Raises NoTarget."""
        return Resolved(self, Hit.union([resolver.find(each) for each in self.targets()]))

    # Notation

    @classmethod
    def read(cls, body: Any) -> Self:
        """Parse the value of a scenario step, where a string is the target. Raises ValueError."""
        fault: Self = record(cls, short=_short_key(cls)).read(body)
        return fault

    @classmethod
    def schema(cls) -> Mapping[str, Any]:
        """The JSON Schema of the value of a step."""
        return record(cls, short=_short_key(cls)).schema

    def given(self) -> list[tuple[Option, Any]]:
        """The options that the fault's step or command must spell out, with their values."""
        values = [(each, getattr(self, each.attribute)) for each in options_of(type(self))]
        return [(each, value) for each, value in values if self.is_written(each, value)]

    def is_written(self, option: Option, value: Any) -> bool:
        """Whether a step must spell out an option's value, as it differs from the default."""
        return bool(value not in (option.default, []))

    def label(self) -> str:
        """A short label, such as `delay raftkv-1 by 50ms for 5s`."""
        return " ".join([self.kind, *(self.option_label(*each) for each in self.given())])

    def title(self) -> str:
        """The label for a report, in which a fault without an end has no duration."""
        return (attrs.evolve(self, seconds=None) if self.seconds == math.inf else self).label()

    def option_label(self, option: Option, value: Any) -> str:
        """The part of the label for one option."""
        if option.is_positional:
            return f"with {value}" if option.key == "peers" else str(value)
        written = option.type.write(value)
        text = ",".join(map(str, written)) if isinstance(written, list) else written
        return option.key if written is True else f"{option.key} {text}"

    def status_words(self, name: str) -> str:
        """Describe an affected component or node for `k8slite status`."""
        return f"{name} is hit by {self.kind}"


def _short_key(cls: type[Fault]) -> str:
    return "target" if "target" in attrs.fields_dict(cls) else ""


@attrs.frozen(kw_only=True)
class TargetedFault(Fault):
    """A fault that hits components, nodes or pods."""

    target: Target = option(TARGET, "the components, nodes or pods to hit")


@attrs.frozen
class Resolved:
    """A fault with the components, nodes and pods that its targets resolved to at its start."""

    fault: Fault
    hit: Hit = attrs.field(factory=Hit)
    peers: Hit = attrs.field(factory=Hit)
    """The other end of a network fault; empty if that is all others."""
    flows: tuple[Flow, ...] = ()
    """The traffic that a network fault affects."""
    choices: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Each target that is not a plain name, with the names that it resolved to."""
    known_pods: tuple[PodInfo, ...] = attrs.field(default=(), eq=False, repr=False)
    """The pods that the targets were chosen from."""

    @property
    def on_pods(self) -> bool:
        """Whether pods are at one end, now or once they start."""
        selects = any(isinstance(each, Pods) for each in self.fault.targets())
        return selects or bool(self.hit.pods or self.peers.pods)

    def carries(self, source: str, destination: str) -> bool:
        """Whether it affects the packets from one host to another."""
        return any(flow.carries(source, destination) for flow in self.flows)


def resolve(fault: Fault, snapshot: Snapshot, rng: random.Random) -> Resolved:
    """Resolve a fault's targets. Raises NoTarget, or NotNow if a retry may succeed."""
    resolver = Resolver(snapshot, rng)
    resolved = fault.resolve(resolver)
    if resolved.hit.pods and not fault.on_pods:
        pod = resolved.hit.pods[0]
        target = ",".join(map(str, fault.targets()))
        raise NoTarget(f"{target} is the pod {pod}, which {fault.kind} cannot hit")
    return attrs.evolve(resolved, choices=tuple(resolver.choices.items()), known_pods=snapshot.pods)
