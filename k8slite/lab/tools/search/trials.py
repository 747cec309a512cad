"""Condenses a run into a `Trial`: its result, its faults' outcomes, and any new states. Pure."""

from __future__ import annotations

import enum
import re
import zlib
from bisect import bisect_right
from collections.abc import Container, Iterator
from typing import Final

import attrs

from k8slite.lab.checkers.crashes import crashes
from k8slite.lab.faults.points import SeenCall
from k8slite.lab.journal import AppState, Call, Journal, LogLine, ProcessorTime, RoleChanged, Step
from k8slite.lab.journal.fault_records import MAINTENANCE
from k8slite.lab.journal.leniency import Leniency
from k8slite.lab.journal.verdict import Cause, Check, Result, Subject, Verdict
from k8slite.lab.tools.search.fault_kinds import TRACE
from k8slite.lab.tools.search.planned_fault import Seen
from k8slite.lab.tools.search.run_summary import Phases, RunSummary, TraceResult
from k8slite.lab.tools.search.schedule import Schedule

STATES_MAX: Final = 50
"""The limit on new states per trial. A program that logs its data would otherwise fill memory."""
LOG_WORDS: Final = 6
NOT_RECOVERED: Final = "recovery"
VARIABLE: Final = re.compile(r"\S*\d\S*")

_OUTCOMES: Final = {
    Cause.LOST: "loses writes",
    Cause.STALE: "serves stale reads",
    Cause.DIRTY_READ: "shows writes that have failed",
    Cause.INVENTED: "returns data that nobody wrote",
    Cause.DUPLICATED: "applies writes twice",
    Cause.DIVERGED: "is left with replicas that differ",
    Cause.NOT_LINEARIZABLE: "is not linearizable",
    Cause.TWO_HOLDERS: "gives a lock to two holders",
    Cause.OLD_TOKEN: "hands out an old token",
    Cause.ISOLATION: "breaks the isolation of transactions",
}


@attrs.frozen
class ViolationKind:
    """The failed check and its cause. A run reproduces a failure if these are the same."""

    check: str
    """The name of the check, or NOT_RECOVERED for any check of the recovery."""
    cause: str = ""
    is_ours: bool = False
    """Whether it is about k8slite's control plane."""

    @classmethod
    def of(cls, check: Check) -> ViolationKind:
        is_ours = check.subject is Subject.CONTROL_PLANE
        if check.timed:
            return cls(NOT_RECOVERED, "", is_ours)
        return cls(check.name, check.cause.value if check.cause else "", is_ours)

    @property
    def is_about_recovery(self) -> bool:
        return self.check == NOT_RECOVERED

    @property
    def words(self) -> str:
        """The violation as a verb phrase, such as "loses writes"."""
        if self.is_about_recovery:
            return "does not recover"
        known = (words for cause, words in _OUTCOMES.items() if cause == self.cause)
        return next(known, f"fails the check {self.check}")


class Use(enum.StrEnum):
    """The purpose of a run. Surveys and trials are numbered separately."""

    BASELINE = "baseline"
    SURVEY = "survey"
    TRIAL = "trial"
    SHRINKING = "shrinking"

    @classmethod
    def of(cls, schedule: Schedule) -> Use:
        """Classify a schedule from the planner."""
        if not schedule.faults:
            return cls.BASELINE
        return cls.SURVEY if schedule.faults[0].kind == TRACE else cls.TRIAL


@attrs.frozen(kw_only=True)
class Trial:
    """One run of a schedule."""

    number: int
    seed: int
    schedule: Schedule
    result: Result
    """FAIL only for a safety violation, or for no recovery after all faults were healed."""
    reason: str = ""
    seconds: float = 0.0
    """How long it took, with its setup."""
    elapsed: float = 0.0
    """The time since the previous run ended. Unlike `seconds`, it adds up across parallel runs."""
    starved: float = 0.0
    """The fraction of the time after setup in which the run was starved of CPU."""
    kinds: tuple[ViolationKind, ...] = ()
    """The violations in chronological order, except that a failure to recover comes last."""
    at: float = 0.0
    """The time of the first violation."""
    seen: tuple[Seen, ...] = ()
    """The outcome of each fault that was started."""
    failovers: tuple[tuple[str, float], ...] = ()
    """The role and the duration of each failover."""
    pods: tuple[tuple[str, int], ...] = ()
    """How many pods each application had."""
    states: tuple[int, ...] = ()
    """Digests of the states that no earlier trial had reached."""
    is_unfit: bool = False
    """Whether the system was broken before the first fault, other than by CPU starvation."""
    phases: Phases = attrs.Factory(Phases)
    recovery_seconds: float = 0.0
    """The time from healing the last fault until the system worked again."""
    settling_seconds: float = 0.0
    """The longest time from the end of a fault until a request succeeded."""
    traced: tuple[TraceResult, ...] = ()
    tasks: tuple[tuple[str, str, float], ...] = ()
    """The group, name and duration of each maintenance task that ran."""
    task_error: str = ""
    """The task that has failed without any fault, with its output."""
    error: str = ""
    """The error with which the program exited if it did not recover, with numbers removed."""
    calls: tuple[SeenCall, ...] = ()
    """A failing run's syscalls up to its last crash point, with times relative to that point."""
    logged: tuple[str, ...] = ()
    """What that pod logged after the crash point."""
    has_missed_points: bool = False
    """Whether it is inconclusive only because none of its points was reached."""
    use: Use = attrs.Factory(lambda self: Use.of(self.schedule), takes_self=True)
    had_data: bool = True
    """False if no write had been acknowledged when its last fault ended."""
    lack_of_disks: str = ""
    """The reason, if the trial could not run because the host does not support disk faults."""
    leniencies: tuple[Leniency, ...] = ()
    blocked_egress: tuple[tuple[str, str, str], ...] = ()
    """The sender, the destination and `allowed` of each `EgressBlocked`."""

    @property
    def name(self) -> str:
        return "the run without faults" if self.use is Use.BASELINE else f"{self.use} {self.number}"

    @classmethod
    def planned(cls, number: int, seed: int, schedule: Schedule) -> Trial:
        """Create a trial that has not run yet. Its result is ERROR until a run replaces it."""
        return cls(number=number, seed=seed, schedule=schedule, result=Result.ERROR)

    @property
    def has_answer(self) -> bool:
        """Whether the run shows conclusively if its schedule causes a failure."""
        return self.result in (Result.PASS, Result.FAIL) or self.has_missed_points

    @property
    def is_suspect(self) -> bool:
        """Whether the run exceeded a shortened recovery timeout, which does not prove a failure."""
        return self.result is Result.INCONCLUSIVE and bool(self.kinds)


def trial_of(
    planned: Trial, journal: Journal, verdict: Verdict, known: Container[int] = ()
) -> Trial:
    """Fill in a planned trial from its journal and verdict.

    `known` holds the digests of the states that earlier trials reached.
    """
    summary = RunSummary(planned.schedule, journal)
    begin = summary.begin
    seen = list(summary.seen())
    new = _new_states(journal, [begin + each.start for each in seen], known)
    seen = [attrs.evolve(e, new_states=[*new.values()].count(n)) for n, e in enumerate(seen)]
    failed = [c for c in verdict.checks if c.result is Result.FAIL and c.subject is not Subject.RUN]
    failed.sort(key=lambda check: (check.timed, check.violation.t if check.violation else 0.0))
    result, reason = _result(verdict, failed, any(each.took_effect for each in seen))
    calls, logged = summary.last_crash() if failed else ((), ())
    broken = (each for each in journal.of(Step) if each.kind == MAINTENANCE and each.error)
    starved = [each.starved for each in journal.of(ProcessorTime) if each.t >= begin]
    return attrs.evolve(
        planned,
        starved=round(sum(starved) / max(1, len(starved)), 2),
        result=result,
        reason=reason,
        kinds=tuple(dict.fromkeys(map(ViolationKind.of, failed))),
        at=round(_time_of(failed[0], journal) - begin, 2) if failed else 0.0,
        seen=tuple(seen),
        failovers=tuple(
            (each.role, round(each.total, 2)) for each in verdict.failovers if each.ended
        ),
        pods=tuple({e.app: len(e.pods) for e in journal.of(AppState) if e.t <= begin}.items()),
        states=tuple(new),
        is_unfit=_is_unfit(journal, verdict),
        phases=Phases.of(journal),
        recovery_seconds=summary.recovery_seconds(),
        settling_seconds=summary.settling_seconds(),
        traced=tuple(summary.traced()),
        tasks=tuple(summary.tasks()),
        task_error=next((f"`{each.text}`: {each.error}" for each in broken), ""),
        error=_error_of(journal) if failed and failed[0].timed else "",
        calls=calls,
        logged=logged,
        had_data=summary.had_data(),
        leniencies=tuple(verdict.leniencies),
        blocked_egress=tuple((e.sender, e.destination, e.allowed) for e in verdict.blocked_egress),
        has_missed_points=_has_missed_points(planned.schedule, verdict, result),
    )


def _new_states(journal: Journal, starts: list[float], known: Container[int]) -> dict[int, int]:
    """Map the digest of each new state to the index of the fault that preceded it."""
    new: dict[int, int] = {}
    for t, state in _states(journal) if starts else ():
        digest = zlib.crc32(state.encode(errors="replace"))
        if digest not in known and t >= starts[0] and len(new) < STATES_MAX:
            new.setdefault(digest, bisect_right(starts, t) - 1)
    return new


def _has_missed_points(schedule: Schedule, verdict: Verdict, result: Result) -> bool:
    doubts = [(e.name, e.cause) for e in verdict.checks if e.result is Result.INCONCLUSIVE]
    is_only_doubt = result is Result.INCONCLUSIVE and doubts == [("faults", Cause.UNTESTED)]
    return is_only_doubt and all(each.point for each in schedule.faults)


def _is_unfit(journal: Journal, verdict: Verdict) -> bool:
    if journal.phase("steps") is None and journal.hit_pods:
        return False  # a fault at the first start may have broken the setup
    baseline = (each for each in verdict.checks if each.name == "baseline")
    return any(e.result is not Result.PASS and e.cause is not Cause.STARVED for e in baseline)


def _error_of(journal: Journal) -> str:
    """Return the first pod's exit error, which distinguishes one outage from another."""
    errors = [each.error for each in journal.derived(crashes)]
    return " ".join(VARIABLE.sub("", errors[0]).split()) if errors else ""


def _time_of(check: Check, journal: Journal) -> float:
    """Estimate when a violation happened, as the end of the last affected write.

    The final read, which detects the violation, can be much later.
    """
    label = "proof" if check.cause is Cause.DUPLICATED else "lost"
    marked = {(mark.load, mark.invoked) for mark in check.marks if mark.label == label}
    ends = (call.end for call in journal.of(Call) if (call.load, call.invoked) in marked)
    return max(ends, default=check.violation.t if check.violation else 0.0)


def _result(verdict: Verdict, failed: list[Check], any_took_effect: bool) -> tuple[Result, str]:
    if failed:
        return Result.FAIL, f"{failed[0].name}: {failed[0].text}"
    # Faults that are drawn at random also meet pods that are down already. Only those that took
    # effect count as covered, so the others need not spoil the trial.
    excused = ("faults", Cause.UNTESTED) if any_took_effect else None
    rest = [each for each in verdict.checks if (each.name, each.cause) != excused]
    verdict = attrs.evolve(verdict, checks=rest)
    result = Result.INCONCLUSIVE if verdict.result is Result.FAIL else verdict.result
    return result, "" if result is Result.PASS else verdict.reason


def _states(journal: Journal) -> Iterator[tuple[float, str]]:
    """Yield the states that the system passed through, without run-specific names and numbers."""

    def faults_at(t: float) -> list[str]:
        return sorted(span.fault.kind for span in journal.faults if span.start <= t <= span.end)

    for state in journal.of(AppState):
        counts = (len(state.pods), len(state.leaders), len(state.unknown))
        yield state.t, f"{state.app} {counts} {faults_at(state.t)}"
    for change in journal.of(RoleChanged):
        yield change.t, f"{change.role} {VARIABLE.sub('', change.reason)} {faults_at(change.t)}"
    for line in journal.of(LogLine):
        yield line.t, " ".join(VARIABLE.sub("", line.text).split()[:LOG_WORDS])
