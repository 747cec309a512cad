"""Finds the work that only a leader may do, and who did it without leading. Pure."""

from __future__ import annotations

import math
import re
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from k8slite.lab.journal import (
    AppState,
    FaultEnded,
    FaultStarted,
    Health,
    Journal,
    LeaseHeld,
    Phase,
    ProcessorTime,
    Readiness,
    Step,
)
from k8slite.lab.journal.cluster_records import ApiOutage
from k8slite.lab.journal.leadership.elections import (
    DEFAULT_LEASE_SECONDS,
    is_heartbeat,
    leases_held_by,
    polled_terms,
    won_terms,
)
from k8slite.lab.journal.leadership.leaders import states_of
from k8slite.lab.journal.leadership.leases import (
    Lease,
    Sharing,
    Term,
    holds,
    latest_term,
    name_pattern,
)
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.traits import FaultTraits
from k8slite.lab.journal.work_records import (
    LEASES,
    InFlight,
    LeaseRead,
    LeaseUpdated,
    PodProcess,
    PodWrite,
    ServesWebhooks,
    WorkLogged,
    WorkWatched,
)

RECORDS: Final = (
    AppState, FaultEnded, FaultStarted, FaultTraits, InFlight, LeaseHeld, LeaseRead, LeaseUpdated,
    Phase, PodProcess, PodTerminating, PodWrite, ProcessorTime, Readiness, ServesWebhooks, Step,
    WorkLogged, WorkWatched, ApiOutage, Health,
)  # fmt: skip
"""The records from which the work is judged."""
BURST_SECONDS: Final = 0.2
"""Acts within this time count as one, such as the requests of a connection that has recovered."""
OWN_OBJECTS_MAX: Final = 3
"""If more objects of one resource have a pod's name, they are the results of its work."""
START_UP_BURSTS_MAX: Final = 3
WATCH_LAG_SECONDS: Final = 1.0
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
    object: str = ""
    """The resource and name of the object that it wrote, unless the name was generated."""
    verb: str = ""
    resource: str = ""


class LateWork(NamedTuple):
    """A pod did the leader's work from `start` on, although it did not lead."""

    pod: str
    start: float
    acts: Sequence[Act]
    leader: Term | None
    """The term of another pod that led meanwhile. Without one, there was no overlap."""
    own_term: Term | None
    """The term in which the same process had led, if it had."""
    was_frozen: bool

    @property
    def end(self) -> float:
        return self.acts[-1].t

    @property
    def seconds(self) -> float:
        return self.end - self.start

    @property
    def overlap_start(self) -> float:
        """When the other pod's term and this work began to overlap. That is `end` if never."""
        return min(self.end, max(self.start, self.leader.start)) if self.leader else self.end


def work_of(journal: Journal) -> dict[str, Work]:
    """The work of each application whose work was watched."""
    latest = {watched.app: watched for watched in journal.of(WorkWatched)}
    return {app: Work(journal, watched) for app, watched in latest.items()}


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
        self.has_duration = bool(watched.duration)
        """Whether `lease_seconds` was observed, and is not just our default."""
        self.is_busy = watched.busy
        self.states = states_of(journal).get(self.app, [])
        self.pods = {pod for state in self.states for pod in state.pods}
        self.leases: dict[str, Lease] = {}
        if self.lease:
            self.leases = leases_held_by(journal, self.pods, self.lease, watched.duration)
        terms = {key: won_terms(lease, journal) for key, lease in self.leases.items()}
        self.terms = terms[self.lease] if self.lease else polled_terms(self.states)
        self.elections = {self.lease: self.terms} | {
            key: terms[key] for key, lease in self.leases.items() if not is_heartbeat(lease)
        }
        """The terms of each Lease for which the pods compete. Any of them makes a pod a leader."""
        self.serves_webhooks = any(record.app == self.app for record in journal.of(ServesWebhooks))
        self.was_inspected = bool(journal.of(PodProcess))
        self.changes = [
            step for step in journal.of(Step) if step.kind in ("run", "apply", "delete")
        ]
        """The steps that may give the application work, or disturb it."""
        starts = [span.start for span in journal.faults] or [step.t for step in self.changes]
        self.calm_until = min(starts, default=math.inf)

    def term_at(self, t: float) -> Term | None:
        """The latest term of the election that the leader rule names."""
        return latest_term(self.terms, t)

    def terms_of(self, pod: str) -> list[Term]:
        return [term for terms in self.elections.values() for term in terms if term.pod == pod]

    def duration_of(self, term: Term | None) -> float:
        return (term.duration if term else 0.0) or self.lease_seconds

    def held_by(self, act: Act) -> set[str]:
        """Return the elections that an act's pod led at that time."""
        return {key for key, terms in self.elections.items() if holds(terms, act.pod, act.t)}

    def is_by_leader(self, act: Act) -> bool:
        return bool(self.held_by(act))

    def process_start(self, act: Act) -> float:
        """When the process that did an act started, or minus infinity if before the run."""
        return self.start_of_process(act.pod, act.t)

    def start_of_process(self, pod: str, t: float) -> float:
        """Like `process_start`, for the process that ran in a pod at `t`."""
        events = (event for event in self.journal.of(PodProcess) if event.pod == pod)
        starts = (event.t for event in events if event.event == "started" and 0 < event.t <= t)
        return max(starts, default=-math.inf)

    def is_at_shutdown(self, act: Act) -> bool:
        """Whether the process that did an act had been told to shut down.

        The kubelet may learn of a pod's deletion a moment before we do.
        """
        told = [record.t for record in self.journal.of(PodTerminating) if record.pod == act.pod]
        return any(self.process_start(act) <= t <= act.t + WATCH_LAG_SECONDS for t in told)

    @cached_property
    def requests(self) -> dict[str, list[float]]:
        """When each pod read or wrote the named Lease, whether or not it succeeded."""
        namespace = self.lease.partition("/")[0]
        names = (self.lease, f"{namespace}/", "/")  # a list or a creation may have no name
        asked = [(read.pod, read.t) for read in self.journal.of(LeaseRead) if read.lease in names]
        writes = (write for write in self.journal.of(PodWrite) if write.resource == LEASES)
        asked += [(write.pod, write.t) for write in writes if write.name in names]
        found = defaultdict(list)
        for pod, t in sorted(asked):
            found[pod].append(t)
        return dict(found)

    def joined(self, pod: str, started: float) -> float:
        """When a process that `started` then first asked for the Lease; infinity if it has not.

        That is its start if it is older than the run, or if reads of the Lease are not audited.
        """
        reads = [read for read in self.journal.of(LeaseRead) if read.pod in self.pods]
        if started <= 0 or not any(read.lease == self.lease for read in reads):
            return started
        writes = (write for write in self.journal.of(PodWrite) if write.resource == LEASES)
        asked = [read.t for read in reads if read.pod == pod]
        asked += [write.t for write in writes if write.pod == pod]
        return min((t for t in asked if t >= started), default=math.inf)

    def was_terminated(self, term: Term, end: float) -> bool:
        """Whether a term's pod was told to shut down between the term's start and `end`."""
        records = self.journal.of(PodTerminating)
        return any(record.pod == term.pod and term.start <= record.t <= end for record in records)

    def was_released(self, term: Term) -> bool:
        """Whether its pod gave the Lease up, which is assumed of an unknown author at shutdown."""
        if term.ending == "cleared" and not term.ended_by:
            return self.was_terminated(term, term.end + BURST_SECONDS)
        return term.ending == "released"

    @cached_property
    def shared_identity(self) -> Sharing | None:
        """The first time that several pods held the named Lease under one identity."""
        return next(iter(self.leases[self.lease].sharings), None) if self.lease else None

    @cached_property
    def _all_writes(self) -> list[PodWrite]:
        return [
            write
            for write in self.journal.of(PodWrite)
            if write.pod in self.pods and not NEVER_WORK.fullmatch(write.resource)
            if write.succeeded or write.status == CONFLICT  # it has lost a race with another leader
        ]

    @cached_property
    def own_writes(self) -> set[Act]:
        """The writes to the few objects that have the name of the pod that wrote them."""
        named: dict[tuple[str, str], list[PodWrite]] = defaultdict(list)
        for write in self._all_writes:
            if name_pattern(write.pod).search(write.name):
                named[write.pod, write.resource].append(write)
        return {
            _act_of(write)
            for writes in named.values()
            if len({write.name for write in writes}) <= OWN_OBJECTS_MAX
            for write in writes
        }

    @cached_property
    def writes(self) -> list[Act]:
        """The API writes, except for those that any replica may make at any time."""
        return [act for act in map(_act_of, self._all_writes) if act not in self.own_writes]

    @cached_property
    def standby_kinds(self) -> set[str]:
        """The kinds of write that standbys make too, and that therefore need no leadership.

        These are the kinds that a standby wrote before the first fault. That time may be too short
        for a rare kind, or there may be no standby. A kind then counts whenever a pod writes it
        before it first leads, unless it does a leader's routine work only as it shuts down.
        """
        first_led = {
            pod: min((term.start for term in self.terms_of(pod)), default=math.inf)
            for pod in self.pods
        }
        early = Counter(act.kind for act in self.writes if act.t < self.calm_until)
        is_alone = all(len(state.pods) < 2 for state in self.states if state.t < self.calm_until)
        by_leaders = filter(self.is_by_leader, self.writes)
        routine = {act.kind for act in by_leaders if not self.is_at_shutdown(act)}
        return {
            act.kind
            for act in self.writes
            if act.t < first_led[act.pod] and not self.is_by_leader(act)
            if not (act.kind in routine and self.is_at_shutdown(act))
            if act.t < self.calm_until or early[act.kind] < 2 or is_alone
        }

    @cached_property
    def webhook_kinds(self) -> set[str]:
        """The kinds of write that follow a webhook's calls instead of the Lease.

        An API server keeps calling the same pod, so a standby may get no call before the fault.
        A kind counts if a process repeats it before it leads, or if no successor takes it over.
        """
        if not self.serves_webhooks:
            return set()
        found = set()
        before_leading = defaultdict(list)
        authors = {(act.pod, act.kind) for act in self.writes}
        for act in (act for act in self.writes if not self.is_by_leader(act)):
            if (term := self._own_term(act)) is None:
                before_leading[act.kind].append(act)
                continue
            later = (new for new in self.elections[term.lease] if new.start > term.start)
            successors = {new.pod for new in later} - {act.pod}
            if successors and not any((pod, act.kind) in authors for pod in successors):
                found.add(act.kind)
        for kind, acts in before_leading.items():
            if len(bursts_of(acts)) > START_UP_BURSTS_MAX:
                found.add(kind)
        return found - self.standby_kinds

    @cached_property
    def acts(self) -> list[Act]:
        """The work that only a leader may do, in order."""
        lines = (line for line in self.journal.of(WorkLogged) if line.app == self.app)
        logged = [Act(line.t, line.pod, LOGGED) for line in lines]
        ignored = self.standby_kinds | self.webhook_kinds
        return sorted([*logged, *(act for act in self.writes if act.kind not in ignored)])

    @cached_property
    def was_seen(self) -> bool:
        """Whether any pod did such work during the steps."""
        begin = self.journal.phase("steps")
        return begin is not None and any(act.t >= begin for act in self.acts)

    @cached_property
    def late_work(self) -> list[LateWork]:
        """All work without leadership. `checkers/excuses.py` says what is allowed."""
        if self.shared_identity or not self.terms:  # nothing says which pod should have stopped
            return []
        found = (late for pod in sorted(self.pods) for late in self._late_work_of(pod))
        return sorted(found, key=lambda late: late.start)

    def without_restart(self, late: LateWork) -> LateWork | None:
        """Attribute the work of a restarted pod to the term of its former process, if that led."""
        begun = [term for term in self.terms_of(late.pod) if term.start <= late.start]
        if late.own_term or not begun:
            return None
        events = [event for event in self.journal.of(PodProcess) if event.pod == late.pod]
        return self._after_term(max(begun, key=lambda term: term.end), list(late.acts), events)

    def _acts_without_lease(self, pod: str) -> Iterator[Act]:
        """A Lease for which nobody competes covers only the kinds of work that nobody else does."""
        shared = {act.kind for act in self.acts if act.pod != pod}
        uncontested = [lease for key, lease in self.leases.items() if key not in self.elections]
        for act in self.acts:
            if act.pod != pod or self.is_by_leader(act):
                continue
            has_lease = any(holds(lease.terms, pod, act.t) for lease in uncontested)
            if act.kind in shared or not has_lease:
                yield act

    def _late_work_of(self, pod: str) -> Iterator[LateWork]:
        events = [event for event in self.journal.of(PodProcess) if event.pod == pod]
        # Late work ends when the pod leads again, restarts or freezes.
        breaks = [event.t for event in events if event.event in ("started", "frozen")]
        breaks = sorted([*breaks, *(term.start for term in self.terms_of(pod))])
        late = self._acts_without_lease(pod)
        for _, group in groupby(late, key=lambda act: bisect_right(breaks, act.t)):
            acts = list(group)
            if term := self._own_term(acts[0]):
                yield self._after_term(term, acts, events)
                continue
            for chain in _chains(acts, self.lease_seconds):
                leader = _other_leader(self.terms, chain[0].t, chain)
                yield LateWork(pod, chain[0].t, chain, leader, None, was_frozen=False)

    def _own_term(self, act: Act) -> Term | None:
        """Return the last term of the process that did an act, if it had led by then."""
        started = self.process_start(act)
        begun = (term for term in self.terms_of(act.pod) if term.start <= act.t)
        led = (term for term in begun if term.renewed >= started)
        return max(led, key=lambda term: term.end, default=None)

    def _after_term(self, term: Term, acts: list[Act], events: list[PodProcess]) -> LateWork:
        start = min(term.end, acts[0].t)
        was_frozen = False
        for event, following in pairwise([*events, None]):
            woke = following.t if following else math.inf
            if event and event.event == "frozen" and event.t < acts[0].t and woke > term.renewed:
                was_frozen = True
                start = max(start, min(woke, acts[0].t))
        leader = _other_leader(self.elections[term.lease], start, acts)
        return LateWork(term.pod, start, acts, leader, term, was_frozen)


def _other_leader(terms: Sequence[Term], start: float, acts: Sequence[Act]) -> Term | None:
    last = acts[-1]
    others = (term for term in terms if term.pod != last.pod)
    return next((term for term in others if term.start <= last.t and term.end > start), None)


def _act_of(write: PodWrite) -> Act:
    namespace, _, name = write.name.partition("/")
    shape = VARYING.sub("*", name_pattern(write.pod).sub("*", name)) or "*"
    kind = f"{write.verb} {write.resource} {namespace}/{shape}".replace(" /", " ")
    written = f"{write.resource.partition('/')[0]} {write.name.removeprefix('/')}" if name else ""
    return Act(write.t, write.pod, kind, write.succeeded, written, write.verb, write.resource)


def _chains(acts: Sequence[Act], pause: float) -> list[list[Act]]:
    """Split acts wherever more than `pause` lies between two of them."""
    chains = [[acts[0]]]
    for previous, act in pairwise(acts):
        if act.t - previous.t > pause:
            chains.append([])
        chains[-1].append(act)
    return chains
