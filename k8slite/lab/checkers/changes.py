"""Collects the observed changes to a load's keys (pure).

Answers to writes, reads, listings and watch events each tell that a key had a value at a revision.
Together they give the order of the changes, so that no check has to search for one.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from k8slite.lab.journal import Journal, LoadStarted, Op, WatchEvent
from k8slite.lab.journal.forced_quorums import surviving_history

SPARED: Final = "the scenario puts no load on the control plane"
REGISTER_KINDS: Final = ("api", "store")


class Seen(NamedTuple):
    """One item of a listing."""

    t: float
    key: str
    value: str
    revision: int


Sighting = Op | WatchEvent | Seen
"""A record that shows the `value` that a `key` got at a `revision`."""


def register_loads(journal: Journal) -> list[str]:
    """The names of the loads that write and read keys of k8slite's API or store."""
    kinds = {each.load: each.kind for each in journal.of(LoadStarted)}
    named = [name for name, kind in kinds.items() if kind in REGISTER_KINDS]
    others = (n for n, ops in journal.ops.items() if n not in kinds and ops[0].kind != "request")
    return [*named, *others]


def spared_control_plane(journal: Journal) -> bool:
    """Whether the scenario has chosen to put no load on k8slite's API and store."""
    spec = journal.run.scenario.get("spec")
    is_off = isinstance(spec, dict) and spec.get("backgroundLoad") is False
    return is_off and not register_loads(journal)


def all_changes(journal: Journal) -> list[Changes]:
    """The changes of each load that writes and reads keys."""
    return [Changes(journal, name) for name in register_loads(journal)]


def time_of(sighting: Sighting) -> float:
    """The time at which a client received a sighting."""
    return sighting.end if isinstance(sighting, Op) else sighting.t


def describe(sighting: Sighting) -> str:
    """A sighting as one line of evidence, with its time."""
    state = "absent" if sighting.value is None else f"= {sighting.value[:40]!r}"
    fact = f"{sighting.key} {state}" + (
        f" at revision {sighting.revision}" if sighting.revision else ""
    )
    if isinstance(sighting, Seen):
        return f"{sighting.t:.3f}s: a listing has {fact}"
    if isinstance(sighting, WatchEvent):
        return f"{sighting.t:.3f}s: watcher {sighting.watcher} receives {fact}"
    op = sighting
    condition = f" if at revision {op.expected}" if op.kind == "cas" else ""
    outcome = "rejected" if op.rejected else op.outcome
    error = f" ({op.error})" if op.error else ""
    return f"{op.sent:.3f}s to {op.end:.3f}s: {op.kind}{condition}: {fact}: {outcome}{error}"


class Changes:
    """The known changes of one load's keys."""

    def __init__(self, journal: Journal, load: str) -> None:
        self.load = load
        history = surviving_history(journal, load)
        self.ops: Sequence[Op] = history.ops
        self.listings = list(history.listings)
        self.discarded = history.lost
        """The acknowledged writes that a forced quorum has lost. They are not part of `ops`."""
        recovery = journal.phase("recovery")
        last = self.listings[-1] if self.listings else None
        self.final = last if last and recovery is not None and last.t >= recovery else None
        """The listing after the recovery. What follows it, such as cleaning up, is not judged."""
        limit = self.final.revision if self.final and self.final.revision else math.inf
        self.events = [event for event in history.events if event.revision <= limit]
        self.writers = {op.value: op for op in self.ops if op.value is not None and op.is_write}
        self.at: dict[int, Sighting] = {}
        """One sighting for each revision; the acknowledged write itself if there is one."""
        self.forks: list[tuple[Sighting, Sighting]] = []
        """Pairs of sightings that disagree about one revision."""
        for sighting in self._sightings():
            first = self.at.setdefault(sighting.revision, sighting)
            if first.value != sighting.value or first.key != sighting.key:
                self.forks.append((first, sighting))
        self.by_key: dict[str, list[int]] = {}
        """The revisions of each key, in order."""
        for revision in sorted(self.at):
            self.by_key.setdefault(self.at[revision].key, []).append(revision)
        self._deletes: dict[str, float] = {}
        for op in self.ops:
            if op.kind == "delete" and op.outcome != "fail" and not (op.rejected or op.revision):
                self._deletes.setdefault(op.key, op.sent)

    def _sightings(self) -> Iterator[Sighting]:
        yield from (op for op in self.ops if op.revision and op.acknowledged)
        yield from self.events
        yield from (o for o in self.ops if o.kind == "get" and o.outcome == "ok" and o.revision)
        for listing in self.listings:
            yield from (Seen(listing.end, *item) for item in listing.items)

    def newest(self, key: str, revision: float) -> Sighting | None:
        """The last known change of a key up to this revision."""
        line = self.by_key.get(key, ())
        position = bisect_right(line, revision)
        return self.at[line[position - 1]] if position else None

    def deletion_after(self, key: str, revision: int, by: float) -> int | None:
        """The first deletion after a revision that can have happened by this time, or None.

        Returns its revision, or 0 if that is unknown.
        """
        if self._deletes.get(key, math.inf) <= by:
            return 0
        line = self.by_key.get(key, [])
        for position in range(bisect_right(line, revision), len(line)):
            change = self.at[line[position]]
            if change.value is None and (not isinstance(change, Op) or change.sent <= by):
                return change.revision
        return None
