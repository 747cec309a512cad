"""What a journal shows of a database's members, its settings and its clients. Pure."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from functools import cached_property
from operator import attrgetter

import attrs

from k8slite.lab.checkers.histories.circumstances import faults_of, pod_name, pods_by_process
from k8slite.lab.engines import engine_named
from k8slite.lab.engines.interface import Engine, Monitor, Settings, is_unknown
from k8slite.lab.journal import AppState, Call, FaultSpan, Journal, LoadStarted, Readiness
from k8slite.lab.journal.application_records import (
    DatabaseObject,
    DirectClient,
    EndpointClient,
    IndirectClients,
    MemberRead,
    MemberRolledBack,
    MemberSettings,
    ReplicationLag,
    ServedBy,
    WriteEndpoint,
)
from k8slite.lab.journal.traits import Trait


def unsynced_by(engine: Engine, settings: Settings) -> dict[str, str]:
    """The settings that are known to keep writes from being synced, each with its safe value."""
    return {
        name: safe[0]
        for name, safe in engine.syncing(settings).items()
        if not is_unknown(name, settings) and settings[name] not in safe
    }


def unknown_settings(engine: Engine, settings: Settings, members: int) -> list[str]:
    """The unread settings that decide whether the database promises to lose nothing."""
    if members > 1:
        return list(engine.unread_promises(settings))
    if unsynced_by(engine, settings):
        return []
    return [name for name in engine.syncing(settings) if is_unknown(name, settings)]


def promise_of(engine: Engine, settings: Settings, members: int) -> str:
    """Name what promises that no acknowledged write is lost, or return "" if nothing does."""
    if members == 1 and unsynced_by(engine, settings):
        return ""  # a majority of one is no second copy
    if promise := engine.replication_promise(settings):
        return promise
    if members > 1 or unknown_settings(engine, settings, 1):
        return ""
    return engine.sync_promise


def durability_of(engine: Engine, settings: Settings, members: int) -> str:
    """Say what the settings promise about acknowledged writes."""
    unsynced = ", ".join(f"{name}={settings[name]}" for name in unsynced_by(engine, settings))
    if promise := promise_of(engine, settings, members):
        exception = unsynced and f", unless all members lose power ({unsynced})"
        return f"{promise} promises no loss{exception}"
    if unknown := unknown_settings(engine, settings, members):
        return f"unknown, because {' and '.join(unknown)} cannot be read"
    reason = f" ({unsynced})" if unsynced and members == 1 else ""
    return f"the last writes before a failure may be lost{reason}"


@attrs.frozen(slots=False)
class DatabaseRun:
    """The records of one `database` load, or of a `set` load, which has no `members`."""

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
    def endpoints(self) -> list[WriteEndpoint]:
        return [e for e in self.journal.of(WriteEndpoint) if e.load == self.load.load]

    @property
    def monitor(self) -> Monitor | None:
        """The engine's monitor, if some clients asked one for the primary."""
        return None if all(endpoint.host for endpoint in self.endpoints) else self.engine.monitor

    @cached_property
    def slowest(self) -> ReplicationLag | None:
        """The member that was furthest behind before the first fault, if that was measured."""
        lags = (lag for lag in self.journal.of(ReplicationLag) if lag.load == self.load.load)
        return max(lags, key=lambda lag: (not lag.outlasted, lag.seconds), default=None)

    @cached_property
    def states(self) -> list[AppState]:
        return [state for state in self.journal.of(AppState) if state.app == self.load.app]

    @cached_property
    def first_primary(self) -> MemberSettings:
        """The member that led at the first fault, or any member if that is unknown."""
        leaders = self.leaders_at(self.faults[0].start if self.faults else self.load.t)
        return next((m for m in self.members if m.pod in leaders), self.members[0])

    @property
    def engine(self) -> Engine:
        return engine_named(self.members[0].engine if self.members else "")

    @property
    def settings(self) -> Settings:
        """The settings of the first primary."""
        return self.first_primary.settings if self.members else {}

    @property
    def promise(self) -> str:
        return promise_of(self.engine, self.settings, len(self.members))

    @cached_property
    def objects(self) -> list[DatabaseObject]:
        return [obj for obj in self.journal.of(DatabaseObject) if obj.load == self.load.load]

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

    @cached_property
    def direct_adds(self) -> dict[str, list[Call]]:
        """The writes that each member's own client attempted."""
        found: dict[str, list[Call]] = {}
        for call in filter(self.is_direct, self.adds):
            found.setdefault(self.pod_of(call), []).append(call)
        return found

    @cached_property
    def _endpoint_clients(self) -> dict[str, EndpointClient]:
        return {c.process: c for c in self.journal.of(EndpointClient) if c.load == self.load.load}

    @cached_property
    def _servers(self) -> dict[str, list[ServedBy]]:
        found: dict[str, list[ServedBy]] = {}
        for record in self.journal.of(ServedBy):
            if record.load == self.load.load:
                found.setdefault(record.process, []).append(record)
        return found

    def route_of(self, call: Call) -> tuple[str, bool]:
        """The endpoint of a call that is not direct, and whether it had a connection of its own."""
        if client := self._endpoint_clients.get(call.process):
            return client.endpoint, client.anew
        return self.endpoints[0].name if self.endpoints else "", False

    def connections_to(self, endpoint: str) -> list[Call]:
        """The writes that each opened a new connection through an endpoint."""
        return [call for call in self.adds if self.route_of(call) == (endpoint, True)]

    def server_of(self, call: Call) -> str:
        """The member that is known to have answered a call, or ""."""
        if self.is_direct(call):
            return self.pod_of(call)
        records = self._servers.get(call.process, ())
        index = bisect_right(records, call.t, key=attrgetter("t"))
        return records[index - 1].pod if index else ""

    def pod_of(self, call: Call) -> str:
        """The pod beside which a call was made."""
        return self._pods.get(call.process, "")

    def is_direct(self, call: Call) -> bool:
        """Whether the member in `pod_of` has answered the call itself."""
        return call.process in self._direct

    def leaders_at(self, t: float) -> Sequence[str]:
        return next((s.leaders for s in reversed(self.states) if s.leaders and s.t <= t), ())

    def victims(self, span: FaultSpan) -> set[str]:
        """The pods that a fault has hit, by name or by their node."""
        named = {name.removeprefix("pod/") for name in span.fault.targets}
        named.update(pod for evidence in span.evidence for pod in evidence.pods)
        pods = (r for r in self.journal.of(Readiness) if r.kind == "pod" and r.t <= span.end)
        return named | {record.name for record in pods if record.place in named}

    @cached_property
    def blackout(self) -> FaultSpan | None:
        """The fault that killed all of several members at once, or cut their power."""
        members = {member.pod for member in self.members}
        deaths = (span for span in self.faults if span.fault.kind in ("kill", "power-loss"))
        whole = (span for span in deaths if len(members) > 1 and members <= self.victims(span))
        return next(whole, None)

    @property
    def have_all_lost_power(self) -> bool:
        """Whether all members lost their unsynced writes at once, and kept their volumes."""
        has_lost_power = self.blackout is not None and self.blackout.fault.kind == "power-loss"
        return has_lost_power and all(member.persistent for member in self.members)

    @property
    def unsynced_text(self) -> str:
        """The settings that keep writes from being synced, with their values."""
        names = unsynced_by(self.engine, self.settings)
        return ", ".join(f"{name}={self.settings[name]}" for name in names)

    @property
    def partitions(self) -> list[FaultSpan]:
        return [span for span in self.faults if span.has(Trait.CUTS_LINKS)]

    @property
    def unreached_primary(self) -> str:
        """Say that no write can have reached a primary while it was cut off, or return ""."""
        hosts = [r.host for r in self.journal.of(IndirectClients) if r.load == self.load.load]
        for span in self.partitions if hosts else ():
            start, end = span.in_force or (span.start, span.end)
            during = (call for call in self.adds if start < call.t and call.end < end)
            served = {self.pod_of(call) for call in during if call.outcome == "ok"}
            victims = self.victims(span) & set(self._pods.values())
            if leaders := self.leaders_at(span.start):
                victims &= set(leaders)
            has_others = not victims.issuperset(self._pods.values())
            if victims and has_others and victims.isdisjoint(served):
                names = ", ".join(sorted(map(pod_name, victims)))
                return (
                    f"no client wrote to {names} while it was cut off, because all clients use "
                    f"{hosts[0]}: add `direct: true` to the load to test for split brain"
                )
        return ""
