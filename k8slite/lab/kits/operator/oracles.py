"""The oracles: invariants that an operator must satisfy, with or without faults (pure).

Some hold at all times. The others are applied at each `Checkpoint` of the journal. A violation
comes with the timeline of the actions that led to it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final, NamedTuple, TypeAlias

from k8slite.api.meta import Obj
from k8slite.lab import journal as j
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.object_history import Change, History, Ref, in_order, ref_of
from k8slite.lab.faults.api_faults import FOREIGN
from k8slite.lab.faults.api_requests import changed_fields
from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Check, Result, Violation
from k8slite.lab.kits.operator import differences as d
from k8slite.lab.kits.operator.views import EARLIER, Names, plain_fields, view_of

Row: TypeAlias = tuple[float, str, str]
"""A row of `Violation.timeline`."""

ROWS_AROUND: Final = 12
"""How many rows are shown before and after a fault, and before the violation."""
FAULTS_SHOWN: Final = 12
HITS: Final = {
    "crash-after-write": "the write is stored, but never answered",
    "lost-reply": "the write is stored, but its reply is lost",
    "refusal": "the request is refused, and not carried out",
    "conflict": "somebody else has changed the object just before",
    "lagging-watch": "its watch gets no events for a while",
    "time-travel": "the answer is from the past",
}
"""The timeline's text for a request that a fault hits, by perturbation."""
BEGINNINGS: Final = {
    "lagging-watch": "its watch gets no events for a while",
    "coalesced-events": "its watches get no events, and then end with 410",
    "broken-watch": "its watches are ended",
    "silent-watch": "its watches fall silent",
    "time-travel": "its next lists come from the past",
}
"""The timeline's text for the start of a fault that needs no request, by perturbation."""
ORACLES: Final = {
    "settles": "it stops writing",
    "same-end": "the objects end as in the undisturbed runs, and keep the changes of others",
    "same-effects": "nothing is created or deleted more often than in the undisturbed runs",
    "alive": "it keeps running, and handles the next change",
    "clean-deletion": "the deletion leaves no child and no finalizer",
    "idempotent": "restarting the idle operator creates and deletes nothing",
}
NOT_REACHED: Final = "no run got to a step at which this is checked"
LOOP_WRITES: Final = 30
LOOP_SECONDS: Final = 2.0
"""`LOOP_WRITES` writes of one object in this time are a loop, and not a timer."""
RESTLESS_WRITES: Final = 20
RENEWAL_SECONDS: Final = 3.0
"""A replica that has written the Lease so recently counts as the leader."""
_RETAINED: Final = ("persistentvolumeclaims", "persistentvolumes")
"""The resources that operators keep after a deletion on purpose, since they hold data."""
_ONLY_AT: Final = {"clean-deletion": "delete", "idempotent": "restart"}


def timeline_of(journal: Journal, history: History, t: float, violation: str) -> list[Row]:
    """Build the timeline rows around the faults and leading up to the violation at `t`."""
    start = history.processes[0].t
    rows = [*_of_changes(history), *_of_requests(history), *_of_faults(journal, history)]
    rows = sorted((row for row in rows if start <= row[0] <= t), key=lambda row: row[0])
    rows.append((t, "violation", violation))
    faults = [number for number, row in enumerate(rows) if row[1] == "fault"][:FAULTS_SHOWN]

    def is_shown(number: int) -> bool:
        return any(abs(number - each) <= ROWS_AROUND for each in (*faults, len(rows) - 1))

    shown: list[Row] = []
    for is_near, numbers in groupby(range(len(rows)), is_shown):
        group = [rows[number] for number in numbers]
        is_gap = not is_near and len(group) > 1
        shown += [(group[0][0], "gap", f"{len(group)} rows are left out")] if is_gap else group
    return shown


def _of_changes(history: History) -> Iterator[Row]:
    """The changes by others of the objects that matter.

    A change has no exact time, so it is placed among the operator's writes by its revision.
    """
    writes = history.writes()
    touched = history.snapshot().touched
    own = {write.revision for write in writes}
    for change in history.changes:
        if change.ref in touched and change.revision not in own:
            earlier = (w.time + 1e-6 for w in writes if w.revision < change.revision)
            later = (w.time for w in writes if w.revision > change.revision)
            t = min([max([change.after, *earlier]), *later])
            yield t, "cluster", f"{change.ref} {_describe(change)}"


def _describe(change: Change) -> str:
    if change.old is None or change.new is None:
        return "is created" if change.old is None else "is gone"
    paths = changed_fields(change.old, change.new)
    values = plain_fields(change.new)
    if "metadata.deletionTimestamp" in paths:
        return "is deleted, and waits for its finalizers"
    fields = (f"{path} = {values[path][:40]}" if path in values else path for path in paths[:3])
    return f"is changed -> {', '.join(fields)}"


def _of_requests(history: History) -> Iterator[Row]:
    """All writes, and from the first fault on also the reads. One that repeats is shown once."""
    began = min(history.faults.values(), default=0.0)
    last = ""
    replicas = list(dict.fromkeys(each.credential for each in history.requests))
    has_replicas = any(each.replica > 1 for each in history.processes)
    for request in history.requests:
        hits = [f"{name}: {HITS[name]}" for name in request.faults if name in HITS]
        who = f"replica {replicas.index(request.credential) + 1}: " if has_replicas else ""
        text = f"{who}{request.action} -> {request.outcome}"
        is_telling = history.is_work(request) and (request.effect or request.time >= began)
        if text != last and (hits or is_telling):
            yield request.time, "hit" if hits else "write" if request.effect else "read", text
            yield from ((request.time, "fault", hit) for hit in hits)
            last = text


def _of_faults(journal: Journal, history: History) -> Iterator[Row]:
    for span in journal.faults:
        options = span.fault.step.get("api", {})
        name = options.get("fault")
        only = f" ({options['watches']})" if "watches" in options else ""
        if name in BEGINNINGS:
            if "verb" not in options:
                yield span.start, "fault", f"{name}: {BEGINNINGS[name]}{only}"
            yield span.end, "fault", f"{name} ends{only}"
    has_replicas = any(each.replica > 1 for each in history.processes)
    for each in history.processes:
        who = f"replica {each.replica}" if has_replicas else "the operator"
        if each.event == "exited":
            yield each.t, "write", f"{who} exits with code {each.code}"
        else:
            yield each.t, "read" if each.event == "started" else "fault", f"{who} is {each.event}"


class Violated(NamedTuple):
    """An oracle does not hold. Violations with equal `signature`s are taken for one bug."""

    oracle: str
    text: str
    diff: Sequence[str] = ()
    signature: object = None


class Audit(NamedTuple):
    """The first violation in a journal, its time, and the history until then."""

    history: History
    violated: Violated | None
    t: float

    @property
    def checked(self) -> frozenset[str]:
        """The oracles that were applied after a fault and have held."""
        history = self.history
        began = min(history.faults.values(), default=float("inf"))
        actions = {each.action for each, _ in history.checkpoints if each.t > began}
        return frozenset(name for name in ORACLES for a in actions if _ONLY_AT.get(name, a) == a)


class Oracles(Checker):
    """Makes one check for each oracle, if the journal is that of an operator."""

    kind = "operator"
    always = True
    needs_cluster = False

    def check(self, journal: j.Journal) -> Iterator[Check]:
        if not journal.of(j.OperatorProcess):
            return
        found = audit(journal)
        for name, claim in ORACLES.items():
            if found.violated and found.violated.oracle == name:
                text, diff = found.violated.text, found.violated.diff
                timeline = timeline_of(journal, found.history, found.t, text)
                violation = Violation(found.t, text, diff, timeline=timeline)
                yield Check(name, Result.FAIL, text, (), violation)
            elif name in found.checked:
                yield Check(name, Result.PASS, claim)
            else:
                yield Check(name, Result.SKIPPED, NOT_REACHED)


def audit(journal: j.Journal) -> Audit:
    """Replay a journal until an oracle is violated."""
    history = History()
    for record in in_order(journal):
        if isinstance(record, j.Checkpoint) and (
            violated := at_any_time(history) or at_checkpoint(history, record)
        ):
            return Audit(history, violated, record.t)
        history.add(record)
    return Audit(history, at_any_time(history), journal.duration)


def at_any_time(history: History) -> Violated | None:
    """Apply the oracles that need not wait until the operator has settled."""
    for each in history.processes:
        if each.event == "exited" and not each.allowed:
            return Violated("alive", f"the operator ended with exit code {each.code}", (), "exit")
    return _lost_update(history) or _two_writers(history)


def at_checkpoint(history: History, point: j.Checkpoint) -> Violated | None:
    """Apply the oracles for the end of a step. The history does not have the checkpoint yet."""
    if not point.expected:
        if not point.at_rest:
            text = f"it is still writing {point.t - point.since:.0f} s after {point.text}"
            return _restless(history, point, text)
        left = leftovers(history, point.ignore) if point.action == "delete" else []
        return _violated_by("clean-deletion", left) if left else None
    stable, prefixes = point.expected["names"]
    expected = [d.Expected(Ref(*key), *rest) for key, *rest in point.expected["objects"]]
    names = Names([Ref(*each) for each in stable], prefixes)
    view = view_of(history.snapshot(), names, {each.key for each in expected})
    state, effects, _ = d.compare(history, view, expected, point.ignore, point.expected["missed"])
    writes = history.writes(point.since)
    is_restless = not point.at_rest and len(writes) > RESTLESS_WRITES
    if is_looping(history, point.t) or (is_restless and (state or effects)):
        return _restless(history, point, "it keeps writing")
    if effects:
        oracle = "idempotent" if point.action == "restart" else "same-effects"
        return _violated_by(oracle, effects, state)
    if not state:
        return None
    violated = _violated_by("clean-deletion" if point.action == "delete" else "same-end", state)
    if not writes and any(earlier.t > history.healed_at for earlier, _ in history.checkpoints):
        text = f"it ignored {point.text}: {violated.text}"
        return Violated("alive", text, violated.diff, "ignores")
    return violated


def _violated_by(
    oracle: str, found: Sequence[d.Difference], also_shown: Sequence[d.Difference] = ()
) -> Violated:
    """The violation for the worst difference: an object before a field, and a status last."""
    first = min(found, key=lambda each: (bool(each.path), each.path.startswith("status.")))
    others = f" (and {len(found) - 1} more)" if len(found) > 1 else ""
    signature = first.key.resource, "surplus" if first.kind == "creations" else first.kind
    return Violated(oracle, f"{first}{others}", d.lines_of([*found, *also_shown]), signature)


def is_looping(history: History, now: float) -> bool:
    """Whether the operator is writing one object over and over."""
    counts = Counter(map(ref_of, history.writes(now - LOOP_SECONDS)))
    return max(counts.values(), default=0) >= LOOP_WRITES


def _restless(history: History, point: j.Checkpoint, text: str) -> Violated:
    counts = Counter(f"{each.action} -> {each.outcome}" for each in history.writes(point.since))
    lines = [f"{count} times: {write}" for write, count in counts.most_common(3)]
    return Violated("settles", text, lines, "restless")


def _marks(obj: Obj | None) -> set[tuple[str, str]]:
    metadata = {} if obj is None else obj["metadata"]
    return {(what, key) for what in ("label", "finalizer") for key in metadata.get(f"{what}s", ())}


def _lost_update(history: History) -> Violated | None:
    """The violation if the operator has undone the other party's change of a conflict.

    An operator may own all labels of its objects, and remove the new one after it has seen it. It
    has not seen it if the write is that of the conflict, has no resourceVersion, or keeps an older
    label of the other party.
    """
    writes = {each.revision: each for each in history.writes()}
    for revision, ref, old, new, _ in history.changes:
        if (write := writes.get(revision)) is None or new is None:
            continue
        kept = _marks(new)
        is_blind = "conflict" in write.faults or write.unconditional or ("label", EARLIER) in kept
        for what in ("finalizer", "label") if is_blind else ("finalizer",):
            if (what, FOREIGN) in _marks(old) - kept:
                text = f"its {write.verb} of {ref} removed the other party's {what}"
                lost = d.Difference(ref, "field", f"metadata.{what}s", FOREIGN, "lost")
                return Violated("same-end", text, d.lines_of([lost]), (ref.resource, "overwritten"))
    return None


def _two_writers(history: History) -> Violated | None:
    """The violation if a former leader wrote while its successor, replica 2, was paused."""
    times = {(each.replica, each.event): each.t for each in history.processes}
    if (2, "resumed") not in times:
        return None
    credentials = {r.credential for r in history.requests if r.time < times[1, "paused"]}
    start, end = times[2, "paused"], times[2, "resumed"]
    own = [r for r in history.requests if r.effect and r.credential in credentials and r.time < end]
    leads = any(ref_of(r) in history.locks and r.time > end - RENEWAL_SECONDS for r in own)
    writes = [each for each in own if each.time > start and history.is_work(each)]
    if leads or not writes:
        return None
    text = f"the former leader still writes without the Lease: {writes[0].action}"
    return Violated("same-effects", text, (), "two writers")


def leftovers(history: History, ignore: Sequence[str]) -> list[d.Difference]:
    """The objects of the workload, and their children, that remain after the workload's deletion.

    A child is an object that the operator has made after its start, that names an object of the
    workload, and that the deletion has not changed. Others may be shared, or record the deletion.
    """
    start, before = history.checkpoints[0][1], history.checkpoints[-1][1]
    now = history.snapshot()
    workload = history.workload
    words = {ref.name for ref in workload}
    words |= {before.objects[ref]["metadata"]["uid"] for ref in workload & before.objects.keys()}
    found = []
    for ref, obj in now.objects.items():
        metadata = obj["metadata"]
        mentions = [*metadata.get("labels", {}).values(), *metadata.get("annotations", {}).values()]
        is_named = any(f"-{word}-" in f"-{ref.name}-" or word in mentions for word in words)
        is_made = ref in now.touched and metadata["uid"] not in start.by_uid
        is_child = is_made and is_named and before.objects.get(ref) == obj
        may_stay = d.is_ignored(ignore, ref) or ref.resource in _RETAINED
        if (ref in workload or is_child) and not may_stay:
            found.append(d.Difference(ref, "surplus", "", "0", "1"))
    return found
