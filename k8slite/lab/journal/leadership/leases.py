"""The state machine that says who holds a Lease. Pure.

The runner asks it whom a fault should hit, the checks ask it whose work was late, and the timeline
draws its terms. Its only input is the Lease's updates in commit order (see `lease_updates.py`).

States
------
A *term* is an unbroken time in which one pod holds the Lease. Each update, and the passing of
time, changes the current term as follows:

    no term   + an update with a holder            acquired: a term begins
    a term    + the same holder, by the same pod   renewed: the term goes on
    a term    + no renewal for its duration        expired
    a term    + no holder, by the same pod         released
    a term    + no holder, by anybody else         cleared
    a term    + another holder or another pod      taken: the next term begins

Deleting the Lease is an update without a holder. A pod that renews its own expired Lease begins a
new term, because any other pod could have led in between. An update that changes only metadata
renews nothing.

Some libraries create the Lease without a duration, and write one only when they take it over.
Replicas normally share their settings, so such a term expires by its successor's duration, even if
that is the same pod. A holder that never renewed may have been elected for life, so its term does
not expire.

A holder knows when its term expires or is released, so it must have stopped working by then. It
cannot know at once that its Lease was cleared or taken, which is the mistake of whoever did that.

Who
---
Identities are often UUIDs or node names, so the holder is the pod that made the update, according
to the audit log. An update from our watch has no author. Its holder is the pod that has written
the same identity, or else the pod whose name is part of the identity.

One pod may continue another's identity, as when both use their node's name. But pods that
alternate under one identity *share* it, and all of them count as holders.

When
----
An update is committed at some moment between `t`, when the API server received it, and `end`, when
the server answered. Every rule takes the moment that is best for the pod that it could accuse:

- A term begins at the `t` of its first update, and expires a duration after the `end` of its last.
- A takeover is early only if its `end` is less than a duration after the last renewal began.

A client's `renewTime` never extends a term and never accuses anybody, since libraries note it
before they read the Lease, or round it. It can only excuse a takeover, because some standbys count
from the `renewTime` that they read.
"""

from __future__ import annotations

import math
import re
from bisect import bisect_right
from collections.abc import Collection, Sequence
from typing import Literal, NamedTuple

from k8slite.lab.journal.work_records import LeaseUpdated


class Term(NamedTuple):
    """A pod led from `start` to `end`. The last term's `end` assumes no further renewal."""

    start: float
    end: float
    pod: str
    """NAMESPACE/NAME, or "" if the holder is no known pod."""
    renewed: float
    duration: float = 0.0
    identity: str = ""
    lease: str = ""
    ending: Literal["expired", "released", "cleared", "taken"] = "expired"
    ended_by: str = ""
    """The pod that cleared or took the Lease, if it is known."""
    early: float = 0.0
    """How long, at least, the previous holder had left when this term began."""


class Sharing(NamedTuple):
    """These pods alternated under one identity from `start` to `end`."""

    start: float
    end: float
    identity: str
    pods: frozenset[str]


def name_pattern(pod: str) -> re.Pattern[str]:
    """Match a pod's name as a part of an identity or of another object's name."""
    return re.compile(rf"(?<![a-z0-9]){re.escape(pod.rpartition('/')[2])}(?![a-z0-9])")


def latest_term(terms: Sequence[Term], t: float) -> Term | None:
    """Return the last term that had begun. The first term may be older than our records."""
    position = bisect_right(terms, t, key=lambda term: term.start)
    return terms[max(0, position - 1)] if terms else None


def holds(terms: Sequence[Term], pod: str, t: float) -> bool:
    term = latest_term(terms, t)
    return term is not None and term.pod == pod and t <= term.end


class Lease:
    """The history of one Lease. `pods` are those that an identity may name."""

    def __init__(self, updates: Sequence[LeaseUpdated], pods: Collection[str] = ()) -> None:
        self.terms: list[Term] = []
        self.renewals: list[LeaseUpdated] = []
        """The updates that acquired or renewed it, each with its holder's pod."""
        self.sharings: list[Sharing] = []
        self.is_audited = any(update.pod for update in updates)
        self._pods = sorted(pods, key=len, reverse=True)
        self._authors = {update.holder: update.pod for update in reversed(updates) if update.pod}
        self._began = -math.inf
        """The earliest time from which a standby may count the current duration."""
        for update in updates:
            if not update.holder:
                self._vacate(update)
            elif not self._changes_only_metadata(update):
                self._hold(update)

    @property
    def duration(self) -> float:
        """The duration that its last holder gave it, or 0."""
        return self.terms[-1].duration if self.terms else 0.0

    def why_not_held_by(self, pod: str, started: float, now: float) -> str:
        """Explain why a pod that has run since `started` is no holder `now`, or return ""."""
        if not self.terms or self.terms[-1].ending != "expired":
            return "nobody holds the Lease"
        term = self.terms[-1]
        if self.sharings and self.sharings[-1].end == term.start and pod in self.sharings[-1].pods:
            term = next(own for own in reversed(self.terms) if own.pod == pod)
        if term.pod != pod:
            return f"the Lease's holder is {term.pod or repr(term.identity)}"
        if term.duration and now > term.renewed + term.duration:
            return "its Lease has expired"
        if term.duration and term.renewed < started:
            return "it has not renewed the Lease since it restarted"
        return ""

    def _current(self, update: LeaseUpdated) -> Term | None:
        """Return the term that was still running when this update arrived."""
        if self.terms and self.terms[-1].ending == "expired" and update.t <= self.terms[-1].end:
            return self.terms[-1]
        return None

    def _vacate(self, update: LeaseUpdated) -> None:
        if (term := self._current(update)) is None:
            return
        end = min(term.end, update.end)
        if update.pod and update.pod == term.pod:
            self.terms[-1] = term._replace(end=end, ending="released")
        else:
            self.terms[-1] = term._replace(end=end, ending="cleared", ended_by=update.pod)

    def _changes_only_metadata(self, update: LeaseUpdated) -> bool:
        if not self.renewals or update.stamp is None or self.terms[-1].ending != "expired":
            return False
        last = self.renewals[-1]
        is_same = (update.holder, update.stamp) == (last.holder, last.stamp)
        return is_same and update.pod not in ("", last.pod) and update.revision != last.revision

    def _hold(self, update: LeaseUpdated) -> None:
        pod = update.pod or self._pod_of(update.holder)
        self._authors[update.holder] = pod
        expiry = update.end + (update.duration or math.inf)
        new = Term(update.t, expiry, pod, update.end, update.duration, update.holder, update.lease)
        term = self._current(update)
        if term is None:
            self.terms.append(new)
        elif self._reveals_expiry(term, update):
            expired = term.renewed + update.duration
            self.terms[-1] = term._replace(end=expired, duration=update.duration)
            self.terms.append(new)
        elif term.pod == pod and (pod or term.identity == new.identity):
            self.terms[-1] = new._replace(start=term.start, early=term.early)
        else:
            self.terms[-1] = term._replace(end=update.t, ending="taken", ended_by=pod)
            self.terms.append(new._replace(early=self._early(term, update)))
            self._note_sharing()
        self._began = update.t if update.stamp is None else min(update.t, update.stamp)
        if update.pod and self.renewals:  # a timestamp from before the previous renewal is wrong
            self._began = max(self._began, self.renewals[-1].t)
        self.renewals.append(update._replace(pod=pod))

    def _reveals_expiry(self, term: Term, takeover: LeaseUpdated) -> bool:
        """Whether a takeover has the duration that the term lacks, and comes after it ran out."""
        was_renewed = self.renewals[-1].t > term.start
        silence = takeover.t - term.renewed
        return was_renewed and not term.duration and 0 < takeover.duration < silence

    def _pod_of(self, identity: str) -> str:
        named = (pod for pod in self._pods if name_pattern(pod).search(identity))
        return self._authors.get(identity) or next(named, "")

    def _early(self, term: Term, update: LeaseUpdated) -> float:
        if update.holder == term.identity:
            return 0.0
        # A candidate may count with its own duration, which it writes into the Lease.
        return max(0.0, self._began + min(term.duration, update.duration) - update.end)

    def _note_sharing(self) -> None:
        """Note it if the new holder has had the Lease before, under an unchanged identity."""
        new = self.terms[-1]
        pods = {new.pod}
        for term in reversed(self.terms[:-1]):
            if (term.ending, term.identity) != ("taken", new.identity):
                return
            if term.pod == new.pod:
                self.sharings.append(Sharing(term.end, new.start, new.identity, frozenset(pods)))
                return
            pods.add(term.pod)
