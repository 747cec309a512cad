"""Turns the status of a cluster and the reports of its components into records."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Any, Final

from k8slite.cluster.health.store import was_removed
from k8slite.cluster.store.members import number_of
from k8slite.cluster.upstream.programs import parse_reported
from k8slite.lab.journal import (
    Checksum,
    Finding,
    FirstCommit,
    Health,
    JournalWriter,
    LeaseSought,
    LeaseWrite,
    LogLine,
    Member,
    Readiness,
    Record,
    RoleChanged,
)
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.component_records import (
    MembershipProposed,
    MomentEnded,
    MomentHeld,
    ProgramSeen,
)
from k8slite.lab.journal.realism_records import FailurePostponed
from k8slite.lab.journal.service_records import ContainerKilled, ContainerStopping, ServerStopped
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.runner.observers.turns import Turn
from k8slite.lab.world import Report

LOG_LINES_MAX: Final = 50
"""The most log lines recorded of one component in a second. A line says how many more came."""
TEXT_MAX: Final = 500
MEMBER_SECONDS: Final = 0.9
"""The least time between two records of a member whose role and term stay the same."""
OF_MEMBERS: Final[Mapping[str, Callable[..., Record]]] = {
    "firstCommit": FirstCommit,
    "checksum": Checksum,
    "membershipProposed": MembershipProposed,
    "momentHeld": MomentHeld,
    "momentEnded": MomentEnded,
}
"""The reports of store members that become records as they are."""


class Components:
    """Remembers the state of each component, and records only what has changed."""

    def __init__(self, journal: JournalWriter) -> None:
        self._journal = journal
        self.problems: tuple[str, ...] | None = None
        """The problems in the latest status, or None before the first."""
        self.committed = 0
        """The highest index of the store's log that was seen to be committed."""
        self._is_broken = False
        self._names: dict[int, str] = {}
        self._states: dict[str, Readiness] = {}
        self._members: dict[str, Member] = {}
        self._programs: dict[str, str] = {}
        self._voters: set[str] | None = None
        """The voting members according to the latest leader, which also knows the dead ones."""
        self._hashed_from: dict[int, int] = {}
        self._last_revision = 0
        """The store's revision when the comparison of checksums began."""
        self._crashed: set[str] = set()
        self._failed_items: set[str] = set()
        self._postponed_in: dict[tuple[str, str], int] = {}
        self._lines: Counter[tuple[str, int]] = Counter()

    def saw_health(self, problems: Iterable[str], *, again: bool = False) -> None:
        """Record the health if it has changed, or if it is wanted `again`."""
        found = tuple(problems)
        if again or found != self.problems:
            self.problems = found
            cause = Cause.BROKEN.value if self._is_broken else ""
            self._journal.write(Health(self._journal.now(), found, cause if found else None))

    def saw_status(self, status: Mapping[str, Any]) -> None:
        t = self._journal.now()
        rows = status["components"]
        self._is_broken = is_broken(status)
        for name in [name for name in self._states if name not in rows]:
            del self._states[name]
            self._journal.write(Readiness(t, "component", name, "gone"))
            if self._members.pop(name, None):
                self._journal.write(Member(t, name, "down", voter=False))
        members = _members(status)
        self._names.update((each["id"], name) for name, each in members.items() if each)
        leaders = [each for each in members.values() if each.get("role") == "leader"]
        if leader := max(leaders, key=lambda each: each["term"], default=None):
            ids = leader["members"]
            self._voters = {self._names.get(id_, f"raftkv-{number_of(id_)}") for id_ in ids}
        for name, row in rows.items():
            self._saw_row(t, name, row)
            self._saw_program(t, name, row["status"].get("program", ""))
        for name, each in members.items():
            self._saw_member(t, name, each)

    def _saw_row(self, t: float, name: str, row: Mapping[str, Any]) -> None:
        reason = row["state"] if row["state"] != "running" else ""
        if reason == "crashed" and was_removed(row["last_words"]):
            reason = "removed from the store"
        elif not reason and not row["status"]:
            reason = "not answering"
        elif not reason and row["role"] == "apiserver" and row["status"].get("ready") is False:
            reason = "not ready"
        state = Readiness(t, "component", name, "unready" if reason else "ready", reason)
        if name not in self._states or self._states[name].reason != reason:
            self._states[name] = state
            self._journal.write(state)

    def _saw_program(self, t: float, name: str, reported: str) -> None:
        if reported != self._programs.get(name) and (found := parse_reported(reported)):
            self._programs[name] = reported
            program, version = found
            self._journal.write(ProgramSeen(t, name, program, ".".join(map(str, version))))

    def _saw_member(self, t: float, name: str, status: Mapping[str, Any]) -> None:
        last = self._members.get(name)
        voter = self._voters is None or name in self._voters
        member = Member(t, name, "down", voter=voter)
        if status:
            indexes = (status["raft_commit"], status["raft_applied"])
            self.committed = max(self.committed, status["raft_commit"])
            voter = voter and status["id"] not in status["learners"]
            member = Member(t, name, status["role"], status["term"], *indexes, voter)
        if last is None and status:  # its own report of this role came before we listened
            leader = self._names.get(status["leader"], "")
            self._journal.write(RoleChanged(t, name, member.role, member.term, leader))
        is_same = last is not None and (last[2:4], last.voter) == (member[2:4], member.voter)
        if last is None or not is_same or t - last.t >= MEMBER_SECONDS:
            self._members[name] = member
            self._journal.write(member)

    def saw_checksums(self, status: Mapping[str, Any]) -> bool:
        """Record the members' checksums. Returns whether all have one of the same revision."""
        t = self._journal.now()
        members = _members(status)
        revisions = (member.get("revision", 0) for member in members.values())
        self._last_revision = self._last_revision or max(revisions, default=0)
        found = [list(self._checksums(t, name, member)) for name, member in members.items()]
        for checksum in chain(*found):
            self._journal.write(checksum)
        if not any(found):
            return not any(member.get("hashes") for member in members.values())
        return bool(set.intersection(*({each.revision for each in sums} for sums in found)))

    def _checksums(self, t: float, name: str, status: Mapping[str, Any]) -> Iterator[Checksum]:
        if "digest" in status:
            yield Checksum(t, name, status["raft_applied"], status["revision"], status["digest"])
        for hashed in status.get("hashes", ()):
            # etcd hashes the history since the last compaction, which a member may not have made.
            start = self._hashed_from.setdefault(hashed["revision"], hashed["compacted"])
            covers_run = hashed["revision"] >= self._last_revision
            if covers_run and start == hashed["compacted"]:
                yield Checksum(t, name, 0, hashed["revision"], hashed["digest"])

    async def hear(self, reports: Iterable[Report]) -> None:
        """Record all these reports, even if cancelled."""
        write = self._journal.write
        turn = Turn()
        # Of the writes in one term, only the last can have come too late.
        last_writes: dict[tuple[str, str, int], LeaseWrite] = {}
        for time, source, event, fields in reports:
            await turn.share()
            t = time - self._journal.origin
            if event == "log":
                self._log(LogLine(t, source, fields["text"][:TEXT_MAX], fields["level"]))
            elif event == "role":
                leader = self._names.get(fields["leader"], "")
                write(RoleChanged(t, source, **{**fields, "leader": leader}))
            elif event in OF_MEMBERS:
                write(OF_MEMBERS[event](t, source, **fields))
            elif event == "quorumForced":
                self.committed = 0  # The survivor's log may be shorter than the former leader's.
                write(QuorumForced(t, **fields))
            elif event == "containerStopping":
                write(ContainerStopping(t, **fields))
            elif event == "containerKilled":
                write(ContainerKilled(t, **fields))
            elif event == "serverStopped":
                write(ServerStopped(t, **fields))
            elif event == "itemFailed":
                self._item_failed(t, source, fields["text"][:TEXT_MAX])
            elif event == "failurePostponed":
                self._postponed(FailurePostponed(t, source, **fields))
            elif event == "leaseSought":
                write(LeaseSought(t, **fields))
            elif event == "leaseWrite":
                new = LeaseWrite(t, **fields)
                term = (new.lease, new.holder, new.transitions)
                if term not in last_writes or last_writes[term].revision < new.revision:
                    last_writes[term] = new
        for each in last_writes.values():
            write(each)
        self._count_left_out(int(self._journal.now()) - 1)

    def _postponed(self, record: FailurePostponed) -> None:
        """Record a postponed failure once a second, although components report it more often."""
        key = (record.component, record.failure)
        if self._postponed_in.get(key) != int(record.t):
            self._postponed_in[key] = int(record.t)
            self._journal.write(record)

    def _item_failed(self, t: float, source: str, text: str) -> None:
        """Fail the run, although the component has survived its bug. Retries add nothing new."""
        if source not in self._failed_items:
            self._failed_items.add(source)
            self._journal.write(Finding(t, "no internal error", "fail", f"{source}: {text}"))

    def _log(self, line: LogLine) -> None:
        # Only the handler of a process's unexpected exception logs at this level.
        if line.level == "critical" and line.source not in self._crashed:
            self._crashed.add(line.source)
            self._journal.write(Finding(line.t, "no crash", "fail", line.text))
        second = (line.source, int(line.t))
        self._lines[second] += 1
        if self._lines[second] <= LOG_LINES_MAX:
            self._journal.write(line)

    def _count_left_out(self, before: int) -> None:
        for source, second in [each for each in self._lines if each[1] < before]:
            more = self._lines.pop((source, second)) - LOG_LINES_MAX
            if more > 0:
                self._journal.write(LogLine(second + 1.0, source, f"({more} more lines)"))


def is_broken(status: Mapping[str, Any]) -> bool:
    """Whether a component is dead, crash-loops or has lost its data. A busy CPU is no excuse."""
    rows = status.get("components", {}).values()
    is_down = any(row["state"] in ("crashed", "killed") or row.get("crash_loop") for row in rows)
    return is_down or bool(status.get("members_to_repair"))


def members_behind(status: Mapping[str, Any], index: int) -> list[str]:
    """A sentence for each member of the store that has not applied its log up to this index."""
    return [
        f"{name} has not caught up: it has applied {each['raft_applied']} of {index} entries"
        for name, each in _members(status).items()
        if each and each["raft_applied"] < index
    ]


def _members(status: Mapping[str, Any]) -> dict[str, Mapping[str, Any]]:
    """The status of each member of the store; an empty one if it does not answer or is joining."""
    rows = status["components"].items()
    return {
        name: row["status"] if "raft_applied" in row["status"] else {}
        for name, row in rows
        if row["role"] == "raftkv"
    }
