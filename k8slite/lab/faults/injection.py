"""The record of an injected fault: what it hit, and the evidence that it took effect."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.lab.faults.points import CallsSeen
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.faults.vocabulary import parse_step, write_step
from k8slite.lab.targets.affected import AffectedPods
from k8slite.lab.targets.resolution import Flow


@attrs.frozen
class Evidence:
    """The observed effects of a fault so far.

    `took_effect` is true only if something was observed, such as a process exit or a dropped
    packet. That usually takes some time, so check it when the fault ends. `text` describes the
    observations, and `counters` has the numbers.
    """

    took_effect: bool = False
    text: str = ""
    counters: Mapping[str, float] = attrs.field(factory=dict, hash=False)
    pods: tuple[str, ...] = ()
    """All pods that the fault has applied to, also those that started later."""
    peers: tuple[str, ...] = ()
    """All pods that have been at the other end of a network fault."""
    sides: tuple[tuple[tuple[str, ...], ...], ...] = ()
    """For each part of a fault between pods, the pods at one end and the pods at the other."""
    calls: CallsSeen | None = None
    """The syscalls that were observed, if the fault traces them."""
    injector_failed: bool = False
    """Whether `text` is an error of k8slite's own injector."""

    def with_pods(self, own: Sequence[AffectedPods], peers: Sequence[AffectedPods]) -> Evidence:
        """A copy that lists the pods at both ends. Its text names those that were added later."""
        text, names = [self.text], []
        for words, end in (("later also hit", own), ("later peers:", peers)):
            names.append(tuple(dict.fromkeys(n for each in end for n in each.names.values())))
            if later := dict.fromkeys(name for each in end for name in each.later):
                text.append(f"{words} {', '.join(later)}")
        pairs = (pair for pair in zip(own, peers, strict=False) if pair[1].names)
        sides = tuple(tuple(tuple(end.names.values()) for end in pair) for pair in pairs)
        return attrs.evolve(self, text="; ".join(text), pods=names[0], peers=names[1], sides=sides)


SCRIPTED: Final = Evidence(False, "known only to the process that has injected it")
"""The placeholder evidence that a cluster holds for a scripted fault."""


@attrs.frozen
class Release:
    """Hosts that have left a fault although nobody healed it, as when their machine is removed."""

    time: float
    """A Unix timestamp."""
    hosts: tuple[str, ...]
    is_last: bool
    """Whether the fault has ended, because nothing was left for it to affect."""


@attrs.frozen(kw_only=True)
class Injection:
    """A fault that was injected into a cluster."""

    id: int
    fault: Fault
    targets: tuple[str, ...] = ()
    """What was hit: components, whole nodes, and pods as NAMESPACE/NAME."""
    components: tuple[str, ...] = ()
    """The components that were hit, also those of whole nodes."""
    flows: tuple[Flow, ...] = ()
    choices: Mapping[str, tuple[str, ...]] = attrs.field(factory=dict, hash=False)
    """The names that each role resolved to, such as {"raft-leader": ("raftkv-2",)}."""
    seconds: float = math.inf
    """How long it lasts from its start, unless it is healed earlier."""
    began: float = 0.0
    """The start time, as a Unix timestamp."""
    ended: float = 0.0
    """The end time, as a Unix timestamp, or 0 while the fault is active."""
    active: bool = True
    evidence: Evidence = Evidence()
    notes: tuple[str, ...] = ()
    """Remarks for the user, such as differences from real machines."""
    is_armed: bool = False
    """Whether the fault is still waiting for its crash point. `seconds` counts from then."""
    fired: float = 0.0
    """When a fault that waited for a moment of the store took effect, as a Unix timestamp."""
    releases: tuple[Release, ...] = ()

    def __attrs_post_init__(self) -> None:
        # Only the evidence knows of pods that were hit after the start.
        targets = tuple(dict.fromkeys((*self.targets, *self.evidence.pods)))
        object.__setattr__(self, "targets", targets)

    @classmethod
    def of(cls, id: int, resolved: Resolved, seconds: float) -> Injection:  # noqa: A002
        """The record of a fault that begins, without evidence."""
        return cls(
            id=id,
            fault=resolved.fault,
            targets=resolved.hit.names,
            components=resolved.hit.components,
            flows=resolved.flows,
            choices=dict(resolved.choices),
            seconds=seconds,
        )

    def to_json(self) -> dict[str, Any]:
        evidence = self.evidence
        return {
            "id": self.id,
            "fault": write_step(self.fault),
            "targets": list(self.targets),
            "components": list(self.components),
            "flows": [{"from": list(f.sources), "to": list(f.destinations)} for f in self.flows],
            "choices": {role: list(names) for role, names in self.choices.items()},
            "seconds": self.seconds if math.isfinite(self.seconds) else None,
            "began": self.began,
            "ended": self.ended,
            "active": self.active,
            **({"armed": True} if self.is_armed else {}),
            **({"fired": self.fired} if self.fired else {}),
            **({"releases": to_json(self.releases)} if self.releases else {}),
            "evidence": {
                "tookEffect": evidence.took_effect,
                "text": evidence.text,
                "counters": dict(evidence.counters),
                **({"injectorFailed": True} if evidence.injector_failed else {}),
                **({"calls": to_json(evidence.calls)} if evidence.calls else {}),
                **(
                    {"sides": [[*map(list, pair)] for pair in evidence.sides]}
                    if evidence.sides
                    else {}
                ),
                **{
                    key: list(pods) for key in ("pods", "peers") if (pods := getattr(evidence, key))
                },
            },
            "notes": list(self.notes),
        }

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> Injection:
        evidence = stored["evidence"]
        pods, peers = (tuple(evidence.get(key, ())) for key in ("pods", "peers"))
        sides = tuple(tuple(map(tuple, pair)) for pair in evidence.get("sides", ()))
        calls = from_json(CallsSeen, evidence["calls"]) if "calls" in evidence else None
        return cls(
            id=stored["id"],
            fault=parse_step(stored["fault"]),
            targets=tuple(stored["targets"]),
            components=tuple(stored["components"]),
            flows=tuple(Flow(tuple(f["from"]), tuple(f["to"])) for f in stored["flows"]),
            choices={role: tuple(names) for role, names in stored["choices"].items()},
            seconds=math.inf if stored["seconds"] is None else stored["seconds"],
            began=stored.get("began", 0.0),
            ended=stored.get("ended", 0.0),
            active=stored["active"],
            evidence=Evidence(
                evidence["tookEffect"],
                evidence["text"],
                evidence["counters"],
                pods,
                peers,
                sides,
                calls,
                evidence.get("injectorFailed", False),
            ),
            notes=tuple(stored["notes"]),
            is_armed=stored.get("armed", False),
            fired=stored.get("fired", 0.0),
            releases=tuple(from_json(Release, release) for release in stored.get("releases", ())),
        )
