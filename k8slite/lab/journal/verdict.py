"""The verdict on a run: its checks, each with measured values and its first violation. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Any, Final, Literal, NamedTuple

from attrs import evolve, field, frozen

from k8slite.lab.journal.anomaly import Anomaly
from k8slite.lab.journal.cluster_records import LogLine
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.egress_records import EgressBlocked
from k8slite.lab.journal.leniency import Leniency
from k8slite.lab.journal.records import Op
from raftkv.base.version import VERSION


class Result(StrEnum):
    """The result of a check or of a run. Only a check can be `SKIPPED`: it does not apply."""

    PASS = "pass"
    FAIL = "fail"
    INCONCLUSIVE = "inconclusive"
    ERROR = "error"
    SKIPPED = "skipped"

    @property
    def exit_code(self) -> int:
        """The exit code of a command: 1 for fail, 3 for inconclusive, 4 for error, else 0."""
        return {"fail": 1, "inconclusive": 3, "error": 4}.get(self.value, 0)


class Subject(StrEnum):
    """The part of the system that a check covers. Reports list checks in this order."""

    APPLICATION = "application"
    CONTROL_PLANE = "controlPlane"
    RUN = "run"
    """The experiment itself: whether the other checks can be trusted."""

    @property
    def words(self) -> str:
        """The subject's name as it appears in a sentence."""
        return "k8slite's control plane" if self is Subject.CONTROL_PLANE else f"the {self.value}"


class Cause(StrEnum):
    """Why a check did not pass. Programs decide by this, and never by the check's sentence."""

    LOST = "lost"
    """Something that was acknowledged, or had been read, is gone."""
    STALE = "stale"
    """A read returned a value that had been replaced."""
    DIRTY_READ = "dirtyRead"
    """A read returned what a failed operation wrote."""
    INVENTED = "invented"
    """A read returned what nobody wrote."""
    DUPLICATED = "duplicated"
    OUT_OF_ORDER = "outOfOrder"
    """A message was delivered after one that was sent after its acknowledgement."""
    DIVERGED = "diverged"
    """Replicas have stopped changing, and still differ."""
    NOT_LINEARIZABLE = "notLinearizable"
    """No order of the operations explains them, and no simpler cause applies."""
    TWO_HOLDERS = "twoHolders"
    OLD_TOKEN = "oldToken"
    ISOLATION = "isolation"
    """Transactions show an anomaly that their isolation level forbids."""
    BROKEN = "broken"
    """A pod or component is in a state that no delay leads to, such as a crash loop."""
    TIMEOUT = "timeout"
    """Something had not happened by the end of a wait."""
    BAD_CLIENT = "badClient"
    """A client of an application cannot be started, or does not keep to the protocol."""
    STARVED = "starved"
    """The machine had no free CPU, which can explain the result."""
    UNHEALTHY = "unhealthy"
    """The system was not well before the first fault."""
    UNTESTED = "untested"
    """The run never made the state that the check is about."""
    UNREAD = "unread"
    """The final state could not be read."""
    STILL_ARRIVING = "stillArriving"
    """Data may still have been on its way when the wait for it ended."""
    INJECTOR = "injector"
    """k8slite's own injector failed, and may have left pods down or a fault in place."""
    EGRESS = "egress"
    """A pod or a request needed a destination that the test's cluster has blocked."""
    STOPPED = "stopped"
    """The runner cut a step short, so that the step has no result."""


GRAVEST_FIRST: Final = (Result.FAIL, Result.ERROR, Result.INCONCLUSIVE, Result.PASS)
INTERRUPTED: Final = 130
"""The exit code after Ctrl-C."""


class Overall(NamedTuple):
    result: Result
    exit_code: int


def overall(results: Iterable[Result], *, is_interrupted: bool = False) -> Overall:
    """Return the worst of many results, and the exit code of the command that produced them.

    If nothing passed or failed, nothing was shown, so the result is inconclusive.
    """
    seen = set(results)
    worst = next((result for result in GRAVEST_FIRST if result in seen), Result.INCONCLUSIVE)
    return Overall(worst, INTERRUPTED if is_interrupted else worst.exit_code)


LABELS: Final = {
    "changes": "leader changes",
    "none": "time without a leader",
    "looks": "probes",
    "good looks": "successful probes",
    "wrong streams": "incorrect streams",
    "with two leaders": "terms with two leaders",
    "with evidence": "took effect",
}
"""Display labels for measurements. Their names are part of the JSON output, so they are fixed."""


def seconds(value: float) -> str:
    """A duration for people, with three digits: 0.42ms, 153ms, 2.31s."""
    if abs(value) < 0.9995:
        return f"{round(value * 1000, 3):.3g}ms" if value else "0s"
    return f"{value:.3g}s" if value < 100 else f"{value:.0f}s"


@frozen
class Measurement:
    """A measured value, and its limit if it has one. A `share` is between 0 and 1.

    What could not be measured has the value `math.nan`, and is shown as unknown.
    """

    name: str
    value: float
    unit: Literal["seconds", "share", "count"] = "count"
    limit: float | None = None
    at_least: bool = False
    """Whether the limit is a minimum."""
    ended: bool = True
    """False for a time that did not end. The value is then only for how long it was watched."""

    @property
    def holds(self) -> bool:
        """Whether the value keeps its limit. True without a limit."""
        if self.limit is None:
            return True
        return self.value >= self.limit if self.at_least else self.value <= self.limit

    @property
    def label(self) -> str:
        """The name to show in the terminal and the report."""
        return LABELS.get(self.name, self.name)

    def show(self, value: float) -> str:
        """A value in this measurement's unit."""
        if math.isnan(value):
            return "unknown"
        if self.unit == "seconds":
            return seconds(value)
        return f"{value * 100:.3g}%" if self.unit == "share" else f"{value:,.0f}"

    def __str__(self) -> str:
        text = f"{self.label} {self.show(self.value)}"
        if not self.ended:
            text = f"{self.label} not over after {self.show(self.value)}"
        if self.limit is None:
            return text
        return f"{text} ({'at least' if self.at_least else 'limit'} {self.show(self.limit)})"


@frozen
class Violation:
    """A check's first violation, with evidence and the faults that were active at the time."""

    t: float
    text: str
    details: Sequence[str] = ()
    """Lines of evidence, such as the operations that contradict each other."""
    faults: Sequence[str] = ()
    """The faults that were active, or else the last one before."""
    logs: Sequence[LogLine] = ()
    repeat: str = ""
    """A command that repeats this violation, if it is not that of the run."""
    timeline: Sequence[tuple[float, str, str]] = ()
    """What led to it. Each row has a time, a sentence, and between them its kind: `cluster`,
    `read`, `write`, `hit` (a request that a fault has hit), `fault`, `gap` or `violation`."""
    cause: Cause | None = None
    """Its kind, which becomes the cause of the check that it fails."""
    anomaly: Anomaly | None = None
    """The transactions that prove it, if it is about isolation."""
    requests: Sequence[Op] = field(default=(), eq=False, repr=False)
    """The requests that failed or were too slow. `judge` turns them into `diagnoses`."""
    pods: Sequence[str] = ()
    """The pods that it is about, as NAMESPACE/NAME."""
    diagnoses: Sequence[Diagnosis] = ()
    """Its causes, the most important first. Empty unless the journal has evidence for any."""
    lasted: float = 0.0
    """For how long the wrong state went on after `t`, if that is known."""


class Mark(NamedTuple):
    """A `Call` that a failed check points at."""

    load: str
    invoked: int
    label: str
    """`lost`, `stale`, `invented`, `duplicated`, `second holder` or `old token`; `proof` for one
    that only helps to show the violation."""


@frozen
class Check:
    """One property and whether it held."""

    name: str
    """A stable identifier, such as `linearizable`, or the name that the user gave."""
    result: Result
    text: str
    """What held or did not, or why there is no answer."""
    measurements: Sequence[Measurement] = ()
    violation: Violation | None = None
    group: Literal["always", "expect", "run"] = "always"
    """The check's group. Those of `run` are conditions for trusting the others, such as load."""
    subject: Subject = Subject.APPLICATION
    timed: bool = False
    """Whether it limits a time, so that a machine without free CPUs can make it fail."""
    remark: str = ""
    """What a reader must know beside the measurements, even if the check passed."""
    marks: Sequence[Mark] = ()
    cause: Cause | None = None
    """Why it did not pass. None if it passed, or if its name says all."""
    caveat: str = ""
    """What the result does not show. The verdict repeats it as a note."""
    doubts: Sequence[str] = ()
    """Why what it found may be wrong. `text` ends with them."""
    notes: Sequence[str] = ()
    """Further caveats, each of which the verdict repeats on its own."""

    def doubted(self, why: str, cause: Cause | None) -> Check:
        """Return this check as inconclusive, because something else can explain its finding."""
        text = self.text + _doubts_text([why])
        doubts = (*self.doubts, why)
        return evolve(self, result=Result.INCONCLUSIVE, text=text, cause=cause, doubts=doubts)

    @property
    def finding(self) -> str:
        """The text without the doubts."""
        return self.text.removesuffix(_doubts_text(self.doubts))


def _doubts_text(doubts: Sequence[str]) -> str:
    return "".join(f"; but {doubt}" for doubt in doubts)


@frozen
class Failover:
    """One change of a leader, split into phases that follow each other from `start`."""

    role: str
    """`raft`, NAMESPACE/NAME of a Lease, or the name of an application."""
    start: float
    """When the old leader stopped serving."""
    old: str
    new: str
    term: int
    """The new leader's term; 0 for a Lease."""
    cause: str
    detection: float | None
    """Until a member began an election. For a Lease: until a candidate found it vacant. None for
    an application, where it is part of `election`."""
    election: float
    first_commit: float | None
    """The seconds until the new leader's first commit; None without one, or for a Lease."""
    recovery: float | None
    """The seconds until a client's write was acknowledged again; None if no load shows it."""
    uncertainty: float = 0.0
    """By how much it may have been shorter, since the leader is observed only now and then."""
    unserved: float | None = None
    """If no write succeeded under the new leader: the seconds for which that was watched."""
    dated: float | None = None
    """When its fault began, or else by when it had certainly begun. By default, at `start`."""

    def is_within(self, parts: Iterable[tuple[float, float]]) -> bool:
        """Whether it belongs to one of these intervals, although it may start just before."""
        t = self.start if self.dated is None else self.dated
        return any(start <= t < stop for start, stop in parts)

    @property
    def ended(self) -> bool:
        """Whether clients could write again. If not, the failover has no duration."""
        return self.unserved is None

    @property
    def phases(self) -> list[tuple[str, float]]:
        """The name and duration of each phase that was seen."""
        names = ("detection", "election", "first commit", "recovery of clients")
        spans = (self.detection, self.election, self.first_commit, self.recovery)
        return [(name, span) for name, span in zip(names, spans, strict=True) if span is not None]

    @property
    def total(self) -> float:
        """The failover's duration, or how long it was observed if it has not `ended`."""
        return sum(span for _, span in self.phases) + (self.unserved or 0.0)


@frozen
class Verdict:
    """All checks of one run."""

    name: str
    checks: Sequence[Check]
    failovers: Sequence[Failover] = ()
    duration: float = 0.0
    world: str = "processes"
    seed: int | None = None
    command: str = ""
    """The command that repeats the run."""
    caveats: Sequence[str] = ()
    """What a reader might wrongly take the result to show."""
    leniencies: Sequence[Leniency] = ()
    """How the cluster spared the user's software. A pass repeats them in its caveats."""
    concerns_control_plane: bool = True
    """False if the run tests only the user's software, and k8slite's own checks have passed."""
    flaws: Sequence[str] = ()
    """What went wrong without failing a check, such as a killed pod. `caveats` repeats them."""
    programs: str = ""
    """The real programs that formed the control plane, or "" if it was k8slite's own."""
    blocked_egress: Sequence[EgressBlocked] = ()
    """The connections that the cluster has blocked. `caveats` lists their destinations."""

    def name_of(self, subject: Subject) -> str:
        """A subject's name as it appears in a sentence about this run."""
        return (
            self.programs if self.programs and subject is Subject.CONTROL_PLANE else subject.words
        )

    @property
    def result(self) -> Result:
        """The worst result of a check. Without a check that passed, nothing was shown."""
        return overall(check.result for check in self.checks).result

    @property
    def exit_code(self) -> int:
        """The exit code of `k8slite chaos run` for this verdict; 0 for a pass."""
        return self.result.exit_code

    @property
    def decisive(self) -> Check | None:
        """The check that kept the run from passing; of several, that with the first violation."""
        result = self.result
        same = [each for each in self.checks if each.result is result and result is not Result.PASS]
        return min(same, key=lambda c: c.violation.t if c.violation else float("inf"), default=None)

    @property
    def reason(self) -> str:
        """One sentence on why the run has its result."""
        check = self.decisive
        if check is not None:
            return f"{check.name}: {check.text}"
        passed = sum(each.result is Result.PASS for each in self.checks)
        return f"all {passed} checks passed" if passed else "nothing was checked"

    @property
    def headline(self) -> str:
        """The reason together with its subject and the caveats, on one line, for logs."""
        if (check := self.decisive) is not None:
            found = [each.text for each in check.violation.diagnoses] if check.violation else []
            causes = [f"cause: {text}" for text in found if text not in check.text]
            caveats = [each for each in self.caveats if each not in found]
            return "; ".join(
                [f"{self.reason} (a check of {self.name_of(check.subject)})", *causes, *caveats]
            )
        passed = {each.subject for each in self.checks if each.result is Result.PASS}
        subjects = " and ".join(
            self.name_of(each) for each in Subject if each in passed - {Subject.RUN}
        )
        summary = f"{self.reason} for {subjects or Subject.RUN.words}"
        return f"{summary}, but {'; '.join(self.caveats)}" if self.caveats else summary

    def check(self, name: str) -> Check:
        """The check of this name. Raises KeyError."""
        return {check.name: check for check in self.checks}[name]

    def to_json(self) -> dict[str, Any]:
        """Build the output of `-o json`. Times are in seconds."""
        return {
            "name": self.name,
            "result": self.result.value,
            "exitCode": self.exit_code,
            "reason": self.reason,
            "headline": self.headline,
            "caveats": list(self.caveats),
            "leniencies": [each.to_json() for each in self.leniencies],
            "blockedEgress": [each.to_json() for each in self.blocked_egress],
            "world": self.world,
            "seed": self.seed,
            "duration": self.duration,
            "command": self.command,
            "checks": [_check_json(check) for check in self.checks],
            "failovers": [_failover_json(failover) for failover in self.failovers],
            "k8slite": VERSION,
        }


def _check_json(check: Check) -> dict[str, Any]:
    violation = check.violation
    return {
        "name": check.name,
        "group": check.group,
        "subject": check.subject.value,
        "result": check.result.value,
        "cause": check.cause and check.cause.value,
        "text": check.text,
        "remark": check.remark,
        "measurements": [
            {
                "name": each.name,
                "value": round(each.value, 6) if math.isfinite(each.value) else None,
                "unit": each.unit,
                "limit": each.limit,
                "atLeast": each.at_least,
                "ended": each.ended,
                "holds": each.holds,
                "text": str(each),
            }
            for each in check.measurements
        ],
        "violation": violation
        and {
            "t": round(violation.t, 6),
            "text": violation.text,
            "details": list(violation.details),
            "faults": list(violation.faults),
            "logs": [line._asdict() for line in violation.logs],
            "repeat": violation.repeat,
            "diagnoses": [each.to_json() for each in violation.diagnoses],
            "anomaly": violation.anomaly and violation.anomaly.to_json(),
        },
    }


def _failover_json(failover: Failover) -> dict[str, Any]:
    return {
        "role": failover.role,
        "start": failover.start,
        "old": failover.old,
        "new": failover.new,
        "term": failover.term,
        "cause": failover.cause,
        "phases": [{"name": name, "seconds": round(span, 6)} for name, span in failover.phases],
        "total": round(failover.total, 6) if failover.ended else None,
        "ended": failover.ended,
    }
