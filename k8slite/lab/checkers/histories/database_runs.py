"""What a journal shows of a database's members, its primary and its clients. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from operator import attrgetter

import attrs

from k8slite.lab.checkers.histories.circumstances import faults_of, pod_name, pods_by_process
from k8slite.lab.journal import AppState, Call, FaultSpan, Journal, LoadStarted, Readiness
from k8slite.lab.journal.application_records import (
    DirectClient,
    IndirectClients,
    MemberRead,
    MemberRolledBack,
    MemberSettings,
)
from k8slite.lab.journal.traits import Trait


def promise_of(engine: str, settings: Mapping[str, str], members: int) -> str:
    """Name what promises that no acknowledged write is lost, or return "" if nothing does."""
    is_alone = members == 1
    if engine == "etcd":
        return "etcd"
    if engine == "postgresql":
        commit = settings.get("synchronous_commit", "off")
        if settings.get("synchronous_standby_names") and commit not in ("off", "local"):
            return "synchronous replication"
        return "synchronous_commit" if is_alone and commit != "off" else ""
    if engine == "mysql":
        if is_galera(settings):
            return "Galera"
        if settings.get("group_replication_group_name"):
            return "Group Replication"
        is_synced = settings.get("innodb_flush_log_at_trx_commit") == "1"
        return "innodb_flush_log_at_trx_commit=1" if is_alone and is_synced else ""
    is_synced = (settings.get("appendonly"), settings.get("appendfsync")) == ("yes", "always")
    return "appendfsync always" if is_alone and is_synced else ""


def fencing_lag(settings: Mapping[str, str]) -> float:
    """After how many seconds without replicas a Redis primary refuses writes, or 0 for never."""
    needs_replicas = settings.get("min-replicas-to-write", "0") != "0"
    return float(settings.get("min-replicas-max-lag", 0)) if needs_replicas else 0.0


def is_galera(settings: Mapping[str, str]) -> bool:
    return settings.get("wsrep_on") == "ON"


@attrs.frozen(slots=False)
class DatabaseRun:
    """The records of one `set` load. Only a load with `direct` has `members`."""

    journal: Journal
    load: LoadStarted

    @cached_property
    def members(self) -> list[MemberSettings]:
        return [m for m in self.journal.of(MemberSettings) if m.load == self.load.load]

    @cached_property
    def reads(self) -> list[MemberRead]:
        return [read for read in self.journal.of(MemberRead) if read.load == self.load.load]

    @cached_property
    def rollbacks(self) -> list[MemberRolledBack]:
        return [r for r in self.journal.of(MemberRolledBack) if r.load == self.load.load]

    @cached_property
    def first_primary(self) -> MemberSettings:
        """The member that led at the first fault, or any member if that is unknown."""
        leaders = self.leaders_at(self.faults[0].start if self.faults else self.load.t)
        return next((m for m in self.members if m.pod in leaders), self.members[0])

    @property
    def promise(self) -> str:
        if not self.members:
            return ""
        primary = self.first_primary
        return promise_of(primary.engine, primary.settings, len(self.members))

    @cached_property
    def faults(self) -> list[FaultSpan]:
        return faults_of(self.journal, self.load)

    @cached_property
    def adds(self) -> list[Call]:
        """All attempted writes, in the order of their ends."""
        calls = (call for call in self.journal.of(Call) if call.load == self.load.load)
        return sorted((call for call in calls if call.f == "add"), key=attrgetter("end"))

    @cached_property
    def _pods(self) -> dict[str, str]:
        return pods_by_process(self.journal, self.load)

    @cached_property
    def _direct(self) -> set[str]:
        return {c.process for c in self.journal.of(DirectClient) if c.load == self.load.load}

    def pod_of(self, call: Call) -> str:
        """The pod beside which a call was made."""
        return self._pods.get(call.process, "")

    def is_direct(self, call: Call) -> bool:
        """Whether the member in `pod_of` has answered the call itself."""
        return call.process in self._direct

    def leaders_at(self, t: float) -> Sequence[str]:
        states = [s for s in self.journal.of(AppState) if s.app == self.load.app and s.t <= t]
        return next((state.leaders for state in reversed(states) if state.leaders), ())

    def victims(self, span: FaultSpan) -> set[str]:
        """The pods that a fault has hit, by name or by their node."""
        named = {name.removeprefix("pod/") for name in span.fault.targets}
        named.update(pod for evidence in span.evidence for pod in evidence.pods)
        pods = (r for r in self.journal.of(Readiness) if r.kind == "pod" and r.t <= span.end)
        return named | {record.name for record in pods if record.place in named}

    @property
    def partitions(self) -> list[FaultSpan]:
        return [span for span in self.faults if span.has(Trait.CUTS_LINKS)]

    @property
    def unreached_primary(self) -> str:
        """A caveat if no write can have reached a pod while it was cut off, or else ""."""
        hosts = [r.host for r in self.journal.of(IndirectClients) if r.load == self.load.load]
        for span in self.partitions if hosts else ():
            start, end = span.in_force or (span.start, span.end)
            during = (call for call in self.adds if start < call.t and call.end < end)
            served = {self.pod_of(call) for call in during if call.outcome == "ok"}
            victims = self.victims(span) & set(self._pods.values())
            if victims and victims.isdisjoint(served):
                names = ", ".join(sorted(map(pod_name, victims)))
                return (
                    f"no client wrote to {names} while it was cut off, because all clients use "
                    f"{hosts[0]}: add `direct: true` to the load to test for split brain"
                )
        return ""
