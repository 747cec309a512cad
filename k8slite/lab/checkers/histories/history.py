"""Helpers that history checkers share for finding and formatting calls (pure)."""

from __future__ import annotations

import json
from abc import abstractmethod
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Any, ClassVar, Final, NamedTuple, Self

import attrs

from k8slite.grammar.fields import record
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.crashes import crash_in_app
from k8slite.lab.checkers.histories.circumstances import in_context, pod_name, pods_by_process
from k8slite.lab.journal import Call, HistoryDoubted, Journal, LoadStarted
from k8slite.lab.journal.application_records import DataGone, MemberRead
from k8slite.lab.journal.verdict import Cause, Check, Mark, Measurement, Result, Violation

EXAMPLES: Final = 3
"""How many anomalies of one kind a failure shows."""
VALUE_WIDTH: Final = 60
SERVED_MIN: Final = 10
"""The fewest successful operations with which a load's check can pass."""
TRIES_MIN: Final = 20
"""An operation that is tried this often and never succeeds makes the check inconclusive."""
CAUSES: Final = {
    "lost": Cause.LOST,
    "missing": Cause.DIVERGED,
    "stale": Cause.STALE,
    "dirty": Cause.DIRTY_READ,
    "invented": Cause.INVENTED,
    "duplicated": Cause.DUPLICATED,
    "second holder": Cause.TWO_HOLDERS,
    "old token": Cause.OLD_TOKEN,
}
"""The cause that follows from the label of the call that commits a violation."""


class HistoryChecker(Checker):
    """Judges the `Call`s of each load of one workload. The check has the name of the load.

    A subclass sets `kind` and implements `check_calls`. Its options need defaults. They get their
    values from the options of the same names that the load has.
    """

    always = True
    needs_cluster = False
    safety = True
    workload: ClassVar[str] = ""
    """The kind of the loads that it judges if the journal names no checker for them."""
    functions: ClassVar[Sequence[str]] = ()
    """The values of `f` that it understands. Empty if it leaves that to its workload."""

    @abstractmethod
    def check_calls(self, calls: Sequence[Call]) -> Check:
        """Judge the calls of one load. They fit the workload, and are ordered by invocation."""

    @classmethod
    def options(cls) -> list[attrs.Attribute[Any]]:
        """List this checker's own option fields, which its load and `chaos check` expose."""
        inherited = {each.name for each in attrs.fields(Checker)}
        return [each for each in attrs.fields(cls) if each.metadata and each.name not in inherited]

    @property
    def uses_real_time(self) -> bool:
        """Whether its result depends on which calls ended before others began."""
        return True

    def wrong_value(self, call: Call) -> str:
        """Why a call's value does not fit the workload; "" if it fits."""
        return ""

    def misfit(self, calls: Iterable[Call], functions: Sequence[str] = ()) -> str:
        """Why these calls are not a history of this workload; "" if they are."""
        functions = functions or self.functions
        article = "an" if self.workload.startswith(tuple("aeiou")) else "a"
        named = f"{article} {self.workload}" if self.workload else "this workload"
        for call in calls:
            if functions and call.f not in functions:
                has = f"{named} has only {', '.join(functions)}"
                return f"line {call.invoked}: f is {shown(call.f)}, but {has}"
            if problem := self.wrong_value(call):
                return f"{when(call)}: {problem}"
        return ""

    def check(self, journal: Journal) -> Iterator[Check]:
        for load in journal.of(LoadStarted):
            if not self.judges(journal, load):
                continue
            calls = [call for call in journal.of(Call) if call.load == load.load]
            # A user's own workload may have the same word, and other records.
            if calls or load.app or load.load not in journal.ops:
                calls.sort(key=attrgetter("invoked"))
                checker = self.for_load(journal, load)
                check = checker._check_load(journal, load, calls)
                is_unread = check.cause is Cause.UNREAD and journal.complete
                if is_unread and (crash := crash_in_app(journal, load.app)):
                    check = attrs.evolve(check, text=f"{check.text}, and {crash.text}")
                yield attrs.evolve(check, name=load.load)

    def judges(self, journal: Journal, load: LoadStarted) -> bool:
        """Whether this is the checker of a load."""
        return load.checker == self.kind if load.checker else load.kind == self.workload

    def for_load(self, journal: Journal, load: LoadStarted) -> Self:
        """Return this checker, configured with the options recorded for one load."""
        configured: Self = record(type(self)).read(load.options) if load.options else self
        return configured

    def named_in(self, load: LoadStarted) -> LoadStarted:
        """A copy of a load's record that names this checker and its options."""
        return load._replace(checker=self.kind, options=record(type(self)).write(self))

    def check_journal(self, journal: Journal, load: LoadStarted, calls: Sequence[Call]) -> Check:
        """Like `check_calls`. Override it if the judgement also depends on the run's faults."""
        return self.check_calls(calls)

    def check_run(
        self, check: Check, journal: Journal, load: LoadStarted, calls: Sequence[Call]
    ) -> Check:
        """Extend a passing check with findings that need a full run, such as untested states."""
        return check

    def _check_load(self, journal: Journal, load: LoadStarted, calls: Sequence[Call]) -> Check:
        doubts = [each for each in journal.of(HistoryDoubted) if each.load == load.load]
        # Without some records, a value would seem to be lost or never written.
        if journal.holes or (load.app and journal.end is None):
            doubt = f"the journal is {'damaged' if journal.holes else 'cut short'}"
            return self.conclude("", doubt=doubt, cause=Cause.UNREAD)
        gone = data_gone(journal, load)
        voids = (e for e in doubts if e.voids and (not gone or e.cause == Cause.BAD_CLIENT))
        if void := next(voids, None):
            return self.conclude("", doubt=void.reason, cause=_cause_of(void))
        if not calls:
            doubt = "no client operation was recorded"
            return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)
        if doubt := self.misfit(calls):
            return self.conclude("", doubt=doubt, cause=Cause.BAD_CLIENT)
        check = self.check_journal(
            journal, load, _placed(calls, journal, load) if load.app else calls
        )
        if gone:
            return in_context(self._vanished(check, gone), journal, load, calls)
        # The members are compared only after the final read.
        is_read = journal.completed or any(r.load == load.load for r in journal.of(MemberRead))
        if load.app and check.cause in (Cause.LOST, Cause.DIVERGED) and not is_read:
            doubt = "the run ended while it was still waiting for missing writes"
            return self.conclude("", doubt=doubt, cause=Cause.STILL_ARRIVING)
        if check.result is Result.FAIL:
            return in_context(check, journal, load, calls) if load.app else check
        if doubts:
            return doubted(check, doubts[0].reason, _cause_of(doubts[0]))
        if check.result is Result.PASS and load.app:
            check = self.check_run(check, journal, load, calls)
        return _unless_untested(check, load, calls) if check.result is Result.PASS else check

    def _vanished(self, check: Check, gone: DataGone) -> Check:
        """Fail a load whose data no longer exists, whatever its calls can prove."""
        said = f"the server says that the data no longer exists: {gone.error}"
        if check.result is Result.FAIL:
            return attrs.evolve(check, text=f"{check.text}; {said}")
        violation = Violation(gone.t, said, cause=Cause.LOST)
        return self.conclude("", [violation], check.measurements)

    def conclude_from(
        self,
        claim: str,
        proofs: Iterable[Proof],
        measurements: Sequence[Measurement] = (),
        doubt: str = "",
        culprits: Iterable[tuple[Call, str]] = (),
        cause: Cause | None = None,
    ) -> Check:
        """Like `conclude`, and marks the calls of the proofs and further `culprits`."""
        proofs = sorted(proofs, key=lambda each: each.violation.t)
        labelled = [
            *((call, "proof") for each in proofs[:1] for call in each.calls),
            *((each.culprit, each.label) for each in proofs),
            *culprits,
        ]
        marks = {call.invoked: Mark(call.load, call.invoked, label) for call, label in labelled}
        violations = [each.violation for each in proofs]
        check = self.conclude(claim, violations, measurements, doubt, cause=cause)
        return attrs.evolve(check, marks=list(marks.values()) if proofs else ())


def data_gone(journal: Journal, load: LoadStarted) -> DataGone | None:
    """The record that a load's table, stream or queue had vanished in the end, if it had."""
    return next((each for each in journal.of(DataGone) if each.load == load.load), None)


def doubted(check: Check, reason: str, cause: Cause | None) -> Check:
    """A copy of a check that is inconclusive for this reason."""
    return attrs.evolve(check, result=Result.INCONCLUSIVE, text=reason, cause=cause)


def with_caveat(check: Check, text: str) -> Check:
    """Add a caveat about untested behaviour to a passing check and its headline."""
    remark, caveat = (
        "; ".join(filter(None, [each, text])) for each in (check.remark, check.caveat)
    )
    return attrs.evolve(check, remark=remark, caveat=caveat)


def _cause_of(doubt: HistoryDoubted) -> Cause | None:
    return next((each for each in Cause if each == doubt.cause), None)


def _unless_untested(check: Check, load: LoadStarted, calls: Sequence[Call]) -> Check:
    """The check, made inconclusive or given a caveat if too few operations succeeded."""
    served = sum(call.outcome == "ok" and call.t >= load.t for call in calls)
    if load.app and served < SERVED_MIN:
        doubt = f"only {served} of its operations succeeded, and {SERVED_MIN} are needed"
        return doubted(check, doubt, Cause.UNTESTED)
    succeeded = {call.f for call in calls if call.outcome == "ok"}
    for f, count in Counter(call.f for call in calls if call.f not in succeeded).most_common(1):
        text = f"no {f} succeeded ({count:,} tried), so that operation is untested"
        # Other tools choose the values of a cas at random, so there all of them may fail by chance.
        if load.app and count >= TRIES_MIN:
            return doubted(check, text, Cause.UNTESTED)
        return with_caveat(check, text)
    return check


class _PlacedCall(Call):
    """A call of a run. Its process is shown with its pod, and it is cited by time, not by line."""

    __slots__ = ()


def _placed(calls: Sequence[Call], journal: Journal, load: LoadStarted) -> list[Call]:
    pods = pods_by_process(journal, load)
    names = {process: f"{process} (at {pod_name(pod)})" for process, pod in pods.items()}
    return [
        _PlacedCall(*call._replace(process=names.get(call.process, call.process))) for call in calls
    ]


class Proof(NamedTuple):
    """A violation, the call that commits it, that call's label, and the calls that show it."""

    violation: Violation
    culprit: Call
    label: str
    calls: Sequence[Call]


def by_key(calls: Iterable[Call]) -> Iterable[list[Call]]:
    """Group calls by key, dropping calls that definitely had no effect."""
    found: dict[str, list[Call]] = {}
    for call in calls:
        if call.outcome != "fail":
            found.setdefault(call.key, []).append(call)
    return found.values()


def identity(value: Any) -> Hashable:
    """Return a hashable key for a JSON value that distinguishes `true` from 1."""
    if value is None or type(value) in (int, str, float):
        plain: Hashable = value
        return plain
    return (json.dumps(value, sort_keys=True),)


def shown(value: Any) -> str:
    """A value as JSON, shortened to fit into a sentence."""
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= VALUE_WIDTH else f"{text[:VALUE_WIDTH]}..."


def proof(
    text: str, label: str, culprit: Call, calls: Iterable[Call] = (), cause: Cause | None = None
) -> Proof:
    """The `Proof` of a violation with this text, which `culprit` commits and `calls` show.

    The picture marks the culprit with the `label`. A label of `CAUSES` also gives the `cause`.
    """
    distinct = {call.invoked: call for call in (culprit, *calls)}
    cited = [distinct[at] for at in sorted(distinct)]
    details = [_described(call, cited) for call in cited]
    violation = Violation(culprit.end, text, details, cause=cause or CAUSES.get(label))
    return Proof(violation, culprit, label, cited)


def when(call: Call) -> str:
    """Locate a call for the reader: by line numbers in a file, or by time in a run."""
    if isinstance(call, _PlacedCall):
        return f"{call.t:.3f}s-{call.end:.3f}s"
    return f"lines {call.invoked}-{call.completed}" if call.completed else f"line {call.invoked}"


def _described(call: Call, cited: Sequence[Call]) -> str:
    return f"{when(call)}: process {call.process}: {call_text(call, cited)}"


def call_text(call: Call, cited: Sequence[Call] = ()) -> str:
    """Format a call, such as "write 3 -> ok". For a long read, list the `cited` adds it lacks."""
    value = "" if call.value is None else f" {shown(call.value)}"
    key = f" (key {call.key})" if call.key else ""
    news = call.outcome == "ok" and (call.result not in (None, call.value) or call.value is None)
    result = f" {shown(call.result)}" if news else ""
    if isinstance(call.result, list) and result.endswith("..."):
        absent = [shown(c.value) for c in cited if c.f == "add" and c.value not in call.result]
        result = f", {len(call.result):,} elements"
        if any(absent):
            result += f", without {', '.join(absent)}"
    return f"{call.f}{value}{key} -> {call.outcome}{result}"
