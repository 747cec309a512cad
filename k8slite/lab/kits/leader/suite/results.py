"""The figures and the finding of each leader test. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import attrs

from k8slite.lab.journal import measures
from k8slite.lab.journal.verdict import Result, seconds
from k8slite.lab.kits.leader.checks import ApplicationLeader
from k8slite.lab.kits.leader.limits import LeaderSurvives
from k8slite.lab.kits.leader.suite.scenarios import APP, QUESTIONS
from k8slite.lab.kits.leader.work import ONLY_ELECTION, LeaderWork
from k8slite.lab.suites.shared.results import Row

LEADER: Final = ApplicationLeader.name_for(APP)
WORK: Final = LeaderWork.name_for(APP)
SURVIVAL: Final = LeaderSurvives.kind
UNSEEN: Final = ONLY_ELECTION.format(APP)
FINDINGS: Final = {
    "crash": "a pod took over in time",
    "node": "a pod on another node took over in time",
    "freeze": "the former leader stopped, and could lead again",
    "partition": "no late work was seen in the log of the leader that was cut off",
    "renewal": "no late work was seen while the leader could not renew",
    "rollout": "the update finished",
    "control-plane": "a pod led again after the outages",
}
BLIND_PARTITION: Final = (
    "the former leader made no late API write; work outside the API is visible only with --work-log"
)


@attrs.frozen
class LeaderRow(Row):
    subject = "lease"
    questions = QUESTIONS
    columns = ("No leader", "No work", "Overlap")

    @classmethod
    def caveat_of(cls, passed: Sequence[Row]) -> str:
        names = [row.test.name for row in passed if _saw_no_work(row)]
        where = "" if len(names) == len(passed) else f" in {', '.join(names)}"
        text = (
            f"no work was seen{where}, so only the election was checked: add --work or --work-log"
        )
        return text if names else ""

    @property
    def no_leader(self) -> float | None:
        """The longest failover, or the whole time without a leader if nobody leads at the end."""
        vacant = self._measured(LEADER, measures.NO_LEADER)
        if vacant is None:
            return None
        totals = [failover.total for failover in self.verdict.failovers if failover.role == APP]
        has_leader = self.verdict.check(LEADER).result is Result.PASS
        return max([*totals, 0.0 if has_leader else vacant])

    @property
    def no_work(self) -> float | None:
        """The longest time without a leader's work, if the leader always has some."""
        return self._measured(WORK, measures.NO_WORK)

    @property
    def overlap(self) -> float | None:
        return self._measured(WORK, measures.OVERLAP)

    def _measured(self, check_name: str, name: str) -> float | None:
        checks = (check for check in self.verdict.checks if check.name == check_name)
        return next(
            (m.value for check in checks for m in check.measurements if m.name == name), None
        )

    @property
    def figures(self) -> list[str]:
        values = (self.no_leader, self.no_work, self.overlap)
        return ["-" if value is None else seconds(value) for value in values]

    @property
    def finding(self) -> str:
        if self.result is not Result.PASS:
            return super().finding
        kind = self.test.kind
        if kind == "slow-api":
            return self._latencies
        if kind == "control-plane" and self._measured(SURVIVAL, measures.TERMS_LOST) == 0:
            return "the leader survived the short faults, and a pod led again after the outage"
        if _saw_no_work(self):
            return "only the election was checked"
        if kind == "partition" and not self._measured(WORK, measures.LOG_LINES):
            return BLIND_PARTITION
        if kind in ("partition", "renewal") and self._measured(WORK, measures.LATE_ACTIONS):
            return "all late work had an excuse"
        return FINDINGS[kind]

    @property
    def _latencies(self) -> str:
        survived = self._measured(SURVIVAL, measures.LATENCY_SURVIVED) or 0.0
        fatal = self._measured(SURVIVAL, measures.LATENCY_FATAL)
        limit = f"and gave up at {seconds(fatal)}" if fatal else "the slowest that were tried"
        return f"the leader survived Lease writes of {seconds(survived)}, {limit}"

    @property
    def notes(self) -> list[str]:
        notes = [note for note in super().notes if note != UNSEEN]
        if failed := self._measured(WORK, measures.FAILED_COMMANDS):
            commands = self._measured(WORK, measures.COMMANDS)
            notes.append(f"{failed:.0f} of {commands:.0f} --work commands failed")
        return notes

    def to_json(self) -> dict[str, Any]:
        return {
            **super().to_json(),
            "noLeader": self.no_leader,
            "noWork": self.no_work,
            "overlap": self.overlap,
            "lateWork": self._measured(WORK, measures.LATE_WORK),
            "failedWork": self._measured(WORK, measures.FAILED_COMMANDS),
            "latencySurvived": self._measured(SURVIVAL, measures.LATENCY_SURVIVED),
        }


def _saw_no_work(row: Row) -> bool:
    return row.verdict.check(WORK).result is Result.SKIPPED
