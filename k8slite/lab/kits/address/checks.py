"""Checks that one node at a time holds a virtual address, and serves it (`address` in `expect`)."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from attrs import evolve, frozen

from k8slite.grammar.fields import DURATION, POSITIVE_DURATION, Invalid, matching, option
from k8slite.lab.checkers.limits.limit import unexcused
from k8slite.lab.checkers.windows import Expectation, Interval, intervals, merged, without
from k8slite.lab.journal import Journal, measures
from k8slite.lab.journal.address_records import AddressHolders, AddressProbe
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds
from k8slite.lab.kits.address import causes
from k8slite.lab.targets.addresses import ADDRESS, ENDPOINT, split_address

LONGEST_OVERLAP: Final = "longest overlap"
LEAKS_ARP: Final = (
    "this kernel's nftables cannot filter bridges, so ARP crossed the partition, and a holder that "
    "was cut off could draw clients"
)
ROUND_SECONDS: Final = 0.25
"""The time between two probes."""
PROBE_SECONDS_MAX: Final = 1.0
"""How long a gap may outlast its last failed probe, if a stalled observer sent no further one."""
SETTLED_PROBES: Final = 8
"""How many probes in a row must succeed at the end, so that flapping does not pass for serving."""


class Gap(NamedTuple):
    """Consecutive failed probes. `seconds` leaves out the times at which no node could serve."""

    seconds: float
    probes: Sequence[AddressProbe]


class Overlap(NamedTuple):
    start: float
    stop: float
    nodes: Sequence[str]

    @property
    def seconds(self) -> float:
        return self.stop - self.start


@frozen(kw_only=True)
class VirtualAddress(Expectation):
    """Limits how long a virtual address does not serve, and how long two nodes hold it."""

    kind = "address"
    short = "at"
    timed = True
    at: str = option(ADDRESS, "endpoint (default), IP:PORT, or an IP to check only ARP", ENDPOINT)
    path: str = option(
        matching(r"/[!-~]*", "a path that starts with /"),
        "request this path by HTTP, instead of only connecting to the port",
        "",
    )
    max_gap: float = option(
        POSITIVE_DURATION, "the longest time in which it may not serve (default: 30s)", 30.0
    )
    max_overlap: float = option(
        DURATION, "the longest time in which two nodes may hold it (default: 2s)", 2.0
    )

    def __attrs_post_init__(self) -> None:
        if self.path and not split_address(self.at)[1]:
            raise Invalid("needs an address with a port, such as 10.89.0.200:80", "path")

    @property
    def virtual_address(self) -> str:
        return self.at

    @property
    def probed(self) -> str:
        """The `at` of its probes."""
        return self.at + self.path

    def check(self, journal: Journal) -> Check:
        probes = sorted(probe for probe in journal.of(AddressProbe) if probe.at == self.probed)
        parts = unexcused(journal, intervals(journal, self.window))
        ip = probes[0].ip if probes else ""
        states = sorted(state for state in journal.of(AddressHolders) if state.ip == ip)
        if not states or not any(_is_in(probe.t, parts) for probe in probes):
            return self.conclude("", doubt=f"the address {self.at} was not observed in its window")
        if states[0].leaks_arp and any(span.has(Trait.CUTS_LINKS) for span in journal.faults):
            return self.conclude("", doubt=LEAKS_ARP)
        gaps = list(_gaps(probes, parts))
        overlaps = list(_overlaps(states, parts, journal))
        gap = max((gap.seconds for gap in gaps), default=0.0)
        overlap = max((overlap.seconds for overlap in overlaps), default=0.0)
        measured = [
            Measurement(measures.LONGEST_GAP, gap, "seconds", self.max_gap),
            Measurement(LONGEST_OVERLAP, overlap, "seconds", self.max_overlap),
        ]
        found = [
            *(_of_gap(gap, states, self.at) for gap in gaps if gap.seconds > self.max_gap),
            *(_of_overlap(o, states, journal) for o in overlaps if o.seconds > self.max_overlap),
        ]
        final = list(self._at_end(probes, states, journal))
        story = causes.succession(states, journal.phase("steps") or 0.0)
        claim = f"{ip} was held by {story}"
        doubt = _doubt(probes, states[-1], parts) or self._blind_spot(probes, parts, journal)
        check = self.conclude(claim, final or found, measured, doubt)
        return evolve(check, timed=not final)

    def _blind_spot(
        self, probes: Sequence[AddressProbe], parts: Sequence[Interval], journal: Journal
    ) -> str:
        """Describe a time without probes that could hide a violation, or return ""."""
        longest = max(PROBE_SECONDS_MAX, min(self.max_gap, self.max_overlap) + ROUND_SECONDS)
        # The observer stops once the address has settled, which is during the recovery.
        last = max(probes[-1].t, journal.phase("recovery") or journal.duration)
        for earlier, later in pairwise([*(probe.t for probe in probes), last]):
            for start, stop in parts:
                if (unseen := min(later, stop) - max(earlier, start)) > longest:
                    return (
                        f"the address was not observed for {seconds(unseen)}, from {earlier:.2f}s"
                    )
        return ""

    def _at_end(
        self, probes: Sequence[AddressProbe], states: Sequence[AddressHolders], journal: Journal
    ) -> Iterator[Violation]:
        """Yield a violation unless one holder serves after the recovery."""
        if journal.phase("recovery") is None or not journal.completed:
            return
        last = states[-1]
        if len(last.holders) > 1:
            overlap = Overlap(last.t, journal.duration, last.holders)
            violation = _of_overlap(overlap, states, journal)
            yield evolve(violation, text=f"{violation.text}, and still did at the end")
        failed = [probe for probe in probes[-SETTLED_PROBES:] if probe.error and probe.alternatives]
        if failed:
            gap = [*_gaps(probes, [Interval(-math.inf, math.inf)])][-1]
            text = f"{last.ip} did not serve at the end, after all faults: {failed[-1].error}"
            yield evolve(_of_gap(gap, states, self.at), text=text)


def is_settled(probes: Sequence[AddressProbe], state: AddressHolders | None) -> bool:
    """Whether exactly one node holds an address, and its latest probes have all succeeded."""
    latest = sorted(probes)[-SETTLED_PROBES:]
    has_served = len(latest) == SETTLED_PROBES and not any(probe.error for probe in latest)
    return has_served and state is not None and len(state.holders) == 1


def _is_in(t: float, parts: Sequence[Interval]) -> bool:
    return any(start <= t < stop for start, stop in parts)


def _doubt(probes: Sequence[AddressProbe], last: AddressHolders, parts: Sequence[Interval]) -> str:
    if not (probes[-1].error or last.holders):
        return f"{last.ip} serves, but no node answers ARP for it, so its holder is unknown"
    if probes[-1].error and not probes[-1].alternatives:
        return "no node could have served the address at the end"
    if all(probe.error for probe in probes if _is_in(probe.t, parts)):
        return "the address never served in the window, but that time is within the limit"
    return ""


def _gaps(probes: Sequence[AddressProbe], parts: Sequence[Interval]) -> Iterator[Gap]:
    """Yield the gaps. Each lasts until the next successful probe has its answer."""
    spans = []
    for probe, following in pairwise([*probes, probes[-1]]):
        lasted = following.t - probe.t
        if not following.error:
            lasted = min(lasted, PROBE_SECONDS_MAX) + following.seconds
        spans.append((probe, lasted))
    for has_failed, run in groupby(spans, lambda span: bool(span[0].error)):
        counted = [span for span in run if span[0].alternatives and _is_in(span[0].t, parts)]
        if has_failed and counted:
            yield Gap(sum(lasted for _, lasted in counted), [probe for probe, _ in counted])


def _overlaps(
    states: Sequence[AddressHolders], parts: Sequence[Interval], journal: Journal
) -> Iterator[Overlap]:
    """Yield the times with rival holders. A paused node cannot let go, so it counts once awake."""
    pauses = [span for span in journal.faults if span.has(Trait.FREEZES)]
    changes = {state.t for state in states} | {t for s in pauses for t in (s.start, s.end)}
    contested: list[Overlap] = []
    for start, stop in pairwise(sorted({*changes, journal.duration})):
        state = causes.state_at(states, start)
        paused = {name for s in pauses if s.start <= start < s.end for name in s.fault.targets}
        if len(awake := [node for node in state.rivals if node not in paused]) > 1:
            contested.append(Overlap(start, stop, awake))
    times = merged(Interval(overlap.start, overlap.stop) for overlap in contested)
    for start, stop in without(times, without(times, parts)):
        inside = (overlap for overlap in contested if overlap.start < stop and start < overlap.stop)
        yield Overlap(start, stop, sorted({node for overlap in inside for node in overlap.nodes}))


def _of_gap(gap: Gap, states: Sequence[AddressHolders], at: str) -> Violation:
    first = gap.probes[0]
    return Violation(
        first.t,
        f"{first.ip} did not serve for {seconds(gap.seconds)}, from {first.t:.2f}s",
        causes.changes(states, first.t, gap.probes[-1].t),
        cause=Cause.TIMEOUT,
        diagnoses=[causes.of_gap(gap.probes, states, is_endpoint=at == ENDPOINT)],
        lasted=gap.probes[-1].t - first.t,
    )


def _of_overlap(overlap: Overlap, states: Sequence[AddressHolders], journal: Journal) -> Violation:
    return Violation(
        overlap.start,
        f"{' and '.join(overlap.nodes)} held {states[0].ip} at once "
        f"for {seconds(overlap.seconds)}, from {overlap.start:.2f}s",
        cause=Cause.TWO_HOLDERS,
        diagnoses=[causes.of_overlap(overlap.nodes, overlap.start, states, journal)],
        lasted=overlap.seconds,
    )
