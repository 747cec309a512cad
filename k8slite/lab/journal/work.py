"""Finds the work that only a leader may do, and who did it without leading. Pure."""

from __future__ import annotations

import math
import re
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import groupby, pairwise
from operator import itemgetter
from typing import Final, NamedTuple

from k8slite.lab.journal import AppState, FaultEnded, FaultStarted, Journal, LeaseHeld, Phase, Step
from k8slite.lab.journal.leaders import leaders_of, states_of
from k8slite.lab.journal.work_records import (
    LEASES,
    InFlight,
    PodProcess,
    PodWrite,
    WorkLogged,
    WorkWatched,
)

RECORDS: Final = (
    AppState, FaultEnded, FaultStarted, InFlight, LeaseHeld, Phase, PodProcess, PodWrite, Step,
    WorkLogged, WorkWatched,
)  # fmt: skip
"""The records from which the work is judged."""
DEFAULT_LEASE_SECONDS: Final = 15.0
"""client-go's Lease duration, which sets the limits for elections without a Lease."""
BURST_SECONDS: Final = 0.2
"""Acts within this time count as one, such as the requests of a connection that has recovered."""
OWN_OBJECTS_MAX: Final = 3
"""If more objects of one resource have a pod's name, they are the results of its work."""
CONFLICT: Final = 409
LOGGED: Final = "log line"
NEVER_WORK: Final = re.compile(
    rf"events(\.events\.k8s\.io)?|{LEASES}|serviceaccounts/token|\w+\.auth\w+\.k8s\.io"
)
VARYING: Final = re.compile(r"\b([a-z]*\d[a-z\d]*|[a-f]{4,}|[b-df-hj-np-tv-xz]{5})\b")
"""The parts of a name that are counters, hashes or random suffixes."""


class Act(NamedTuple):
    """One piece of work. Its `kind` is LOGGED, or like "patch configmaps default/state-*"."""

    t: float
    pod: str
    kind: str
    succeeded: bool = True


class Term(NamedTuple):
    """A pod was the latest leader from `t` until the next term. It last led at `renewed`."""

    t: float
    pod: str
    renewed: float


class Overlap(NamedTuple):
    """A pod did the leader's work from `start` on, although another pod led."""

    pod: str
    start: float
    acts: Sequence[Act]
    leader: Term
    own_term: Term | None
    """The term in which the same process had led, if it had."""
    was_frozen: bool

    @property
    def end(self) -> float:
        return self.acts[-1].t

    @property
    def seconds(self) -> float:
        return self.end - self.start


def work_of(journal: Journal) -> dict[str, Work]:
    """The work of each application whose work was watched."""
    latest = {watched.app: watched for watched in journal.of(WorkWatched)}
    return {app: Work(journal, watched) for app, watched in latest.items()}


def taking_turns(renewals: Iterable[PodWrite]) -> set[str]:
    """Return the pods that renew a Lease alternately, which a mere takeover does not explain."""
    turns = [pod for pod, _ in groupby(write.pod for write in renewals)]
    return set(turns) if len(turns) > len(set(turns)) else set()


def bursts_of(acts: Iterable[Act]) -> list[float]:
    """Return the time at which each burst of these acts began."""
    starts: list[float] = []
    for act in acts:
        if not starts or act.t > starts[-1] + BURST_SECONDS:
            starts.append(act.t)
    return starts


class Work:
    """What the pods of one application did."""

    def __init__(self, journal: Journal, watched: WorkWatched) -> None:
        self.journal = journal
        self.app = watched.app
        self.lease = watched.lease
        self.lease_seconds = watched.duration or DEFAULT_LEASE_SECONDS
        self.is_busy = watched.busy
        self.states = states_of(journal).get(self.app, [])
        self.pods = {pod for state in self.states for pod in state.pods}
        self.renewals = [write for write in journal.of(PodWrite) if write.renews(self.lease)]
        self.changes = [
            step for step in journal.of(Step) if step.kind in ("run", "apply", "delete")
        ]
        """The steps that may give the application work, or disturb it."""
        starts = [span.start for span in journal.faults] or [step.t for step in self.changes]
        self.calm_until = min(starts, default=math.inf)

    @cached_property
    def terms(self) -> list[Term]:
        """The leaders in order. Renewals give exact times, and polling only approximate ones."""
        polled = [
            Term(tenure.earliest, tenure.pod, tenure.end) for tenure in leaders_of(self.states)
        ]
        renewers = {write.pod for write in self.renewals}
        terms = [term for term in polled if term.pod not in renewers]
        starts = [event for event in self.journal.of(PodProcess) if event.event == "started"]

        def process_of(write: PodWrite) -> tuple[str, int]:
            return write.pod, sum(e.pod == write.pod and e.t <= write.t for e in starts)

        for (pod, _), group in groupby(self.renewals, key=process_of):
            writes = list(group)
            terms.append(Term(writes[0].t, pod, writes[-1].t))
        return sorted(terms)

    def term_at(self, t: float) -> Term | None:
        """The latest term. Before the first, that is the first, which may be older than the run."""
        position = bisect_right(self.terms, t, key=itemgetter(0))
        return self.terms[max(0, position - 1)] if self.terms else None

    def is_by_leader(self, act: Act) -> bool:
        term = self.term_at(act.t)
        return term is not None and term.pod == act.pod

    @cached_property
    def shared_identity(self) -> tuple[float, str, set[str]] | None:
        """When, and under which one identity, several pods renewed the Lease."""
        holders = [held for held in self.journal.of(LeaseHeld) if held.lease == self.lease]
        for write in self.renewals:
            held = next((held for held in reversed(holders) if held.t < write.t), None)
            if held is None or not held.holder:
                continue
            # An API outage can hide takeovers from the watch, but each takes a whole duration.
            since = max(held.t, write.t - self.lease_seconds)
            first, last = (
                bisect_right(self.renewals, t, key=itemgetter(0)) for t in (since, write.t)
            )
            if pods := taking_turns(self.renewals[first:last]):
                return self.renewals[first].t, held.holder, pods
        return None

    @cached_property
    def _writes(self) -> list[Act]:
        """The API writes, except for those that any replica may make at any time."""
        writes = [
            write
            for write in self.journal.of(PodWrite)
            if write.pod in self.pods and not NEVER_WORK.fullmatch(write.resource)
            if write.succeeded or write.status == CONFLICT  # it has lost a race with another leader
        ]
        named: dict[tuple[str, str], set[str]] = defaultdict(set)
        for write in writes:
            if _own_name(write).search(write.name):
                named[write.pod, write.resource].add(write.name)
        own = {
            (*key, name)
            for key, names in named.items()
            if len(names) <= OWN_OBJECTS_MAX
            for name in names
        }
        return [
            Act(write.t, write.pod, _kind_of(write), write.succeeded)
            for write in writes
            if (write.pod, write.resource, write.name) not in own
        ]

    @cached_property
    def standby_kinds(self) -> set[str]:
        """The kinds of write that standbys make too, and that therefore need no leadership.

        These are the kinds that a standby wrote before the first fault. That time may be too short
        for a rare kind, which counts whenever a pod writes it before it first leads.
        """
        first_led = {term.pod: term.t for term in reversed(self.terms)}
        early = Counter(act.kind for act in self._writes if act.t < self.calm_until)
        return {
            act.kind
            for act in self._writes
            if act.t < first_led.get(act.pod, math.inf) and not self.is_by_leader(act)
            if act.t < self.calm_until or early[act.kind] < 2
        }

    @cached_property
    def acts(self) -> list[Act]:
        """The work that only a leader may do, in order."""
        lines = (line for line in self.journal.of(WorkLogged) if line.app == self.app)
        logged = [Act(line.t, line.pod, LOGGED) for line in lines]
        return sorted(
            [*logged, *(act for act in self._writes if act.kind not in self.standby_kinds)]
        )

    @cached_property
    def was_seen(self) -> bool:
        """Whether any pod did such work during the steps."""
        begin = self.journal.phase("steps")
        return begin is not None and any(act.t >= begin for act in self.acts)

    @cached_property
    def late_work(self) -> list[Overlap]:
        """All work without leadership, including what may be harmless. See `overlaps`."""
        if self.shared_identity:  # each pod has reason to believe that it leads
            return []
        found = (late for pod in sorted(self.pods) for late in self._late_work_of(pod))
        return sorted(found, key=lambda late: late.start)

    def _late_work_of(self, pod: str) -> Iterator[Overlap]:
        events = [event for event in self.journal.of(PodProcess) if event.pod == pod]
        own_terms = [term for term in self.terms if term.pod == pod]
        # An overlap ends when the pod leads again, restarts or freezes.
        breaks = [event.t for event in events if event.event in ("started", "frozen")]
        breaks = sorted([*breaks, *(term.t for term in own_terms)])
        late = (act for act in self.acts if act.pod == pod and not self.is_by_leader(act))
        for _, group in groupby(
            late if self.terms else (), key=lambda act: bisect_right(breaks, act.t)
        ):
            acts = list(group)
            first = acts[0].t
            started = max(
                (e.t for e in events if e.event == "started" and e.t <= first), default=0.0
            )
            led = [term for term in own_terms if term.t <= first and term.renewed >= started]
            if led:
                yield self._after_term(led[-1], acts, events)
                continue
            for chain in _chains(acts, self.lease_seconds):
                if leader := self.term_at(chain[0].t):
                    yield Overlap(pod, chain[0].t, chain, leader, None, was_frozen=False)

    def _after_term(self, term: Term, acts: list[Act], events: list[PodProcess]) -> Overlap:
        successor = self.terms[self.terms.index(term) + 1]
        start = successor.t
        was_frozen = False
        for event, following in pairwise([*events, None]):
            woke = following.t if following else math.inf
            if event and event.event == "frozen" and event.t < acts[0].t and woke > term.renewed:
                was_frozen = True
                start = max(start, min(woke, acts[0].t))
        return Overlap(term.pod, start, acts, successor, term, was_frozen)

    @cached_property
    def overlaps(self) -> list[Overlap]:
        """The late work that neither requests in flight nor a pod's start-up can explain."""
        return [late for late in self.late_work if not self._is_harmless(late)]

    def _is_harmless(self, late: Overlap) -> bool:
        logged = sum(act.kind == LOGGED for act in late.acts)
        if late.own_term is None:
            # Programs may write as they start, for example to install their CRDs.
            return logged < 2 and late.seconds <= self.lease_seconds
        if late.was_frozen:
            return logged < 2 and len(late.acts) - logged < 2
        # No response reaches a pod that is cut off, so its lines report no request in flight.
        cuts = [span for span in self.journal.faults if span.fault.kind == "partition"]
        lines = (act for act in late.acts if act.kind == LOGGED)
        if len(bursts_of(act for act in lines if any(c.start < act.t < c.end for c in cuts))) > 1:
            return False
        counts = (
            record.connections
            for record in self.journal.of(InFlight)
            if record.pod == late.pod and record.t >= late.leader.t
        )
        # One of the connections carries its attempts to reach the Lease.
        return len(bursts_of(late.acts)) <= max(1, next(counts, 0) - 1)


def _own_name(write: PodWrite) -> re.Pattern[str]:
    return re.compile(rf"\b{re.escape(write.pod.partition('/')[2])}\b")


def _kind_of(write: PodWrite) -> str:
    namespace, _, name = write.name.partition("/")
    shape = VARYING.sub("*", _own_name(write).sub("*", name)) or "*"
    return f"{write.verb} {write.resource} {namespace}/{shape}".replace(" /", " ")


def _chains(acts: Sequence[Act], pause: float) -> list[list[Act]]:
    """Split acts wherever more than `pause` lies between two of them."""
    chains = [[acts[0]]]
    for previous, act in pairwise(acts):
        if act.t - previous.t > pause:
            chains.append([])
        chains[-1].append(act)
    return chains
