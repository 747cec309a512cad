"""Resolves the `window` of an `expect` entry to time intervals of a run. Pure."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Final, NamedTuple

from attrs import frozen

from k8slite.grammar.fields import (
    DURATION,
    TEXT,
    Invalid,
    Type,
    choice,
    duration_text,
    option,
    record,
    unknown,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import FaultSpan, Journal, Op, Readiness

LEAD_SECONDS: Final = 1.0
"""How long before the first step the windows begin. Earlier, the cluster may still be settling."""
PROPAGATION_SECONDS: Final = 3.0
"""How long the proxies get to stop sending requests to a pod that is no longer ready."""


@frozen(kw_only=True)
class Span:
    """The time of a fault, or a time counted from the first step."""

    fault: str = option(TEXT, "the name or the kind of a fault", "")
    start: float = option(DURATION, "the time since the first step", 0.0, key="from")
    stop: float | None = option(DURATION, "the time since the first step", None, key="to")

    def __attrs_post_init__(self) -> None:
        if self.fault and (self.start or self.stop is not None):
            raise Invalid("give either a fault, or from and to", "fault")
        if self.stop is not None and self.stop <= self.start:
            raise Invalid("must be later than from", "to")


Window = str | Span
_WORDS: Final = choice("before", "during", "after", "always", "noticed")
_SPAN: Final = record(Span)
WINDOW: Final = Type(
    lambda value: (_SPAN if isinstance(value, Mapping) else _WORDS).read(value),
    {"anyOf": [_WORDS.schema, _SPAN.schema]},
    lambda window: window if isinstance(window, str) else _SPAN.write(window),
)
WINDOW_HELP: Final = (
    "before, during or after the faults, always, noticed, {fault: NAME} or {from: 2s, to: 8s}"
)


@frozen(kw_only=True)
class Expectation(Checker):
    """A checker that judges only the part of a run that its `window` names."""

    window: Window = option(WINDOW, WINDOW_HELP, "always")

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        fault = self.window.fault if isinstance(self.window, Span) else ""
        if fault and fault not in faults:
            raise Invalid(unknown("fault", fault, faults), "window", "fault")


class Interval(NamedTuple):
    """A span of time, from `start` until just before `stop`."""

    start: float
    stop: float


def intervals(journal: Journal, window: Window, *, strict: bool = False) -> list[Interval]:
    """The parts of the run in this window, in order. The last one may have no end.

    `strict`: leave out the times in which a fault was still being injected or already healed.
    """
    begin = journal.phase("steps")
    if begin is None:
        return []
    if window == "noticed":
        return merged(_noticed(journal))
    spans = [_lasting(journal, fault, strict) for fault in journal.faults]
    recovery = _recovery(journal)
    first = min((span.start for span in spans), default=begin)
    last = max((span.stop for span in spans), default=recovery)
    if isinstance(window, str):
        bounds = {
            "before": (begin - LEAD_SECONDS, journal.faults[0].start if spans else recovery),
            "during": (first, last),
            "after": (last, math.inf),
            "always": (begin - LEAD_SECONDS, math.inf),
        }
        return merged([Interval(*bounds[window])])
    if window.fault:
        named = zip(journal.faults, spans, strict=True)
        return merged(span for f, span in named if window.fault in (f.fault.name, f.fault.kind))
    stop = math.inf if window.stop is None else begin + window.stop
    return merged([Interval(begin + window.start, stop)])


def _noticed(journal: Journal) -> Iterator[Interval]:
    """Yield the rest of each fault after Kubernetes has taken its pods out of their Services."""
    for fault in journal.faults:
        stop = _lasting(journal, fault, True).stop
        aims = fault.fault.aims
        hit = [e for e in journal.of(Readiness) if e.kind == "pod" and {e.name, e.place} & aims]
        before = {each.name: each.state for each in hit if each.t <= fault.start}
        lost = {
            e.name: e.t for e in reversed(hit) if fault.start < e.t < stop and e.state != "ready"
        }
        if times := [t for pod, t in lost.items() if before.get(pod) == "ready"]:
            yield Interval(max(times) + PROPAGATION_SECONDS, stop)


def _recovery(journal: Journal) -> float:
    recovery = journal.phase("recovery")
    return math.inf if recovery is None else recovery


def _lasting(journal: Journal, fault: FaultSpan, strict: bool) -> Interval:
    """The interval of a fault. One that acts once lasts until the next fault or the recovery."""
    if strict and fault.in_force and not fault.once:
        return Interval(*fault.in_force)
    if not fault.once:
        return Interval(fault.start, fault.end if fault.healed else math.inf)
    following = (other.start for other in journal.faults if other.start > fault.end)
    return Interval(fault.start, next(following, max(_recovery(journal), fault.end)))


def merged(parts: Iterable[Interval]) -> list[Interval]:
    """The same times as intervals that are ordered, disjoint and not empty."""
    found: list[Interval] = []
    for part in sorted(part for part in parts if part.start < part.stop):
        if found and part.start <= found[-1].stop:
            found[-1] = Interval(found[-1].start, max(found[-1].stop, part.stop))
        else:
            found.append(part)
    return found


def without(parts: Sequence[Interval], holes: Iterable[Interval]) -> list[Interval]:
    """The times of `parts` that are in none of `holes`."""
    left = list(parts)
    for hole in holes:
        before = [Interval(part.start, min(part.stop, hole.start)) for part in left]
        after = [Interval(max(part.start, hole.stop), part.stop) for part in left]
        left = merged(before + after)
    return left


def due_in(ops: Sequence[Op], parts: Iterable[Interval]) -> list[Op]:
    """The operations that were due in these times. `ops` is ordered by that time."""
    found: list[Op] = []
    for part in parts:
        first, last = (bisect_left(ops, bound, key=itemgetter(0)) for bound in part)
        found += ops[first:last]
    return found


def window_text(window: Window) -> str:
    """A window as the end of a sentence, such as " during the faults"; "" for the whole run."""
    if window == "noticed":
        return " after Kubernetes noticed the fault"
    if isinstance(window, str):
        return "" if window == "always" else f" {window} the faults"
    if window.fault:
        return f" during {window.fault}"
    stop = "on" if window.stop is None else f"to {duration_text(window.stop)}"
    return f" from {duration_text(window.start)} {stop}"
