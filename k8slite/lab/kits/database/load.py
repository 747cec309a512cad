"""Adds numbers to a set through each endpoint and each member of a database (`database`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, Final

import attrs
import trio

from k8slite.grammar.fields import BOOLEAN, TEXT, Invalid, Type, key_of, option, record, shown
from k8slite.lab.checkers.histories.history import HistoryChecker
from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.broker import Broker
from k8slite.lab.journal import End, Journal, Phase, Readiness, Record
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.kits.database.checks import RUN_LIMITS, DatabaseHistory
from k8slite.lab.kits.database.endpoints import ENDPOINTS, Endpoint, Endpoints, settings_of
from k8slite.lab.kits.database.losses import LossLimit
from k8slite.lab.kits.database.members import Members
from k8slite.lab.kits.database.objects import RESOURCE, record_config_files, record_objects
from k8slite.lab.kits.database.peers import IN_SYNC, Peers
from k8slite.lab.kits.history.loads.sets import NEEDS_BUILT_IN, SetDriver, SetLoad
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.load import Driver, option_of
from k8slite.lab.workloads.application.pool import Client, Reply
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.application.status import data_directories

NO_MANAGERS: Final = (
    "true", "false", "yes", "no", "on", "off", "1", "0", "none", "never", "auto", "disabled",
)  # fmt: skip


def _read_failover(value: Any) -> str:
    """Read a manager's name, or the words of `chaos database --failover`."""
    word = str(value).strip().lower()
    if word in ("optional", "required"):
        return "its failover manager" if word == "required" else ""
    if value is not None and word in NO_MANAGERS:
        raise Invalid(f"must be required, optional or a manager's name, not {shown(value)}")
    manager: str = TEXT.read(value)
    return manager


@attrs.frozen(kw_only=True)
class DatabaseLoad(SetLoad):
    """Writes to a database through its endpoints, and to each member. Judges its failovers."""

    kind = "database"
    client_workload = SetLoad.kind
    checker = DatabaseHistory
    takes_brokers = True

    max_loss: LossLimit | None = option_of(DatabaseHistory, "max_loss")
    max_outage: float = option_of(DatabaseHistory, "max_outage")
    endpoints: tuple[Endpoint, ...] = option(
        ENDPOINTS, "further Services or Sentinels that take writes", ()
    )
    failover: str = option(
        attrs.evolve(TEXT, read=_read_failover),
        "who must replace a primary that a fault keeps away, such as Sentinel; or `optional`",
        "",
    )
    operator: str = option_of(DatabaseHistory, "operator")
    resource: str = option(
        RESOURCE, "that custom resource, as KIND.GROUP/NAME, so that fixes can patch it", ""
    )

    def __attrs_post_init__(self) -> None:
        if any(e.sentinel_group for e in self.endpoints) and not self.client.engine.monitor:
            able = (engine for engine in ENGINES.values() if engine.monitor)
            asks = ", and ".join(f"`{e.name}` can ask a {e.monitor_title}" for e in able)
            raise Invalid(f"only the client {asks}", "endpoints")

    @property
    def needs_setup(self) -> bool:
        return super().needs_setup or not self.client.use

    @classmethod
    def other_entries(cls) -> Mapping[str, Type]:
        entry = record(DirectSet)
        schema = {**entry.schema, "description": record(SetLoad).schema["description"]}

        def write(load: SetLoad) -> Any:
            return record(type(load)).write(load)

        return {SetLoad.kind: Type(lambda value: entry.read(value).meant(), schema, write)}

    def history_checker(self) -> HistoryChecker:
        return DatabaseHistory(**{name: getattr(self, name) for name in RUN_LIMITS})

    def environment(self) -> Mapping[str, str]:
        return {"K8SLITE_NAME_SERVER": "1"}

    def driver(self) -> type[Driver]:
        engine = self.client.engine
        if not self.client.use:
            return _OwnClientDriver
        if not isinstance(engine, Broker):
            return _DatabaseDriver
        return _ConsumingDriver if engine.consumes else _BrokerDriver


@attrs.frozen(kw_only=True)
class DirectSet(DatabaseLoad):
    """A `database` load that a scenario spells `set: {direct: true}`.

    It keeps that kind, by which `expect` may name it, and which is its default name.
    """

    kind = SetLoad.kind
    direct: bool = option(BOOLEAN, "make this a `database` load", False)

    def __attrs_post_init__(self) -> None:
        if self.direct and not self.client.use:
            raise Invalid(NEEDS_BUILT_IN, "direct")
        if self.direct:
            super().__attrs_post_init__()

    def meant(self) -> SetLoad:
        """Return this load, or without `direct` a plain `set` load. Raises Invalid."""
        if self.direct:
            return self
        plain = attrs.fields_dict(SetLoad)
        for field in attrs.fields(DatabaseLoad):
            if field.name not in plain and getattr(self, field.name):
                raise Invalid("needs `direct: true`, or a `database` load", key_of(field))
        return SetLoad(**{name: getattr(self, name) for name in plain})


class _DatabaseDriver(SetDriver):
    """Also writes to each member from beside its pod, and through each endpoint."""

    load: DatabaseLoad

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._members = Members(self.pool, self._read_member)
        self._routes = settings_of(self.load.client, self.load.endpoints)
        self._endpoints = Endpoints(self.pool, self._routes, self.load.client.engine.monitor)
        self._has_met_fault = False
        self._records: list[Record] = []

    def new_write(self) -> Operation:
        return super().new_write()._replace(returns=protocol.server)

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        self._members.saw(operation, answer)
        super().saw(client, operation, answer)

    def saw_record(self, record: Record) -> None:
        super().saw_record(record)
        self._records.append(record)
        if type(record) is Phase and record.name == "recovery":
            self._endpoints.saw_healing()
            self._members.saw_healing()

    def is_final(self, read: MemberRead) -> bool:
        """A diverged member may yet get a new copy, which matters only if the test can pass."""
        has_diverged = bool(read.extra) and not self.load.client.engine.undoes_writes
        return super().is_final(read) or (has_diverged and read.is_stuck and self._has_failed)

    @cached_property
    def _has_failed(self) -> bool:
        """Whether the final read has shown a loss that fails the test, and whose cause is known."""
        checks = DatabaseHistory().check(Journal([*self._records, End(self.pool.journal.now())]))
        writes = next((check for check in checks if check.name == self.pool.load), None)
        return bool(writes and writes.violation and writes.violation.diagnoses)

    async def prepare_members(self) -> None:
        engine = self.load.client.engine
        await self._members.prepare(engine.name, self.convergence.expected, self._locate)
        self._endpoints.prepare()
        # The journal told the pods' nodes before this driver listened, and a fault may name a node.
        listed = self.pool.listed
        self._records += [Readiness(0.0, "pod", pod.key, "ready", place=pod.node) for pod in listed]
        hosts = [env.get("CLIENT_HOST", "") for env in self._routes]
        await record_objects(self._api, self.pool, self.load.resource, hosts)
        if isinstance(engine, Broker) and not self.load.resource:
            await record_config_files(self._api, self.pool, engine)

    async def _locate(self, pod: PodInfo) -> Sequence[str]:
        env = self._routes[0]
        port = env.get("CLIENT_MEMBER_PORT") or env.get("CLIENT_PORT", "")
        number = int(port) if port.isdecimal() else self.load.client.engine.port
        return await data_directories(self._world, pod, number)

    async def observe(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._members.write_to_each, self._write_once)
            nursery.start_soon(self._endpoints.write_through_each, self._write_once)
            await super().observe()

    async def before_fault(self) -> None:
        if not self._has_met_fault:
            self._has_met_fault = True
            await self._endpoints.wait_until_started()
            await self._members.outlast_lag()
        await super().before_fault()

    async def _write_once(self, client: Client) -> Answer:
        return await self.write_and_track(client, self.new_write())

    async def read_final_state(self) -> None:
        await self._endpoints.stop()
        await self._members.stop()
        await super().read_final_state()

    def replicas(self) -> Members:
        return self._members


class _OwnClientDriver(_DatabaseDriver):
    """Drives a user's client, which uses only its own pod's server and reports no settings."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._members = Members(self.pool, self._read)
        self._endpoints.takes_writes = lambda pod: not self._has_followers or pod in self.leaders

    async def prepare_members(self) -> None:
        for client in await self._until_served(self._try_reading) if self._has_followers else ():
            what = "cannot read, although other clients can"
            hint = "beside a follower, read its copy, or else ask the leader"
            raise self.pool.bad_client(client.complaint(self.pool.load, what, hint))
        await super().prepare_members()

    async def _try_reading(self, client: Client) -> tuple[Operation, Answer]:
        return self._read, (await self.pool.peek(client, self._read)).answer

    async def _locate(self, pod: PodInfo) -> Sequence[str]:
        return ()


class _BrokerDriver(_DatabaseDriver):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._members = Peers(self.pool, IN_SYNC)


class _ConsumingDriver(_BrokerDriver):
    """Reads only at the end, so that all messages meet the faults, and joins what it consumes."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._consumed: list[int | str] = []
        self._consuming = trio.Lock()

    async def _read_among_writes(self) -> dict[str, set[int | str]]:
        return {}

    async def _peek(self, client: Client) -> Reply:
        async with self._consuming:  # the order of concurrent consumers is unknown
            reply = await super()._peek(client)
            if reply.answer.outcome != "ok":
                return reply
            self._consumed += reply.answer.value
            return reply._replace(answer=reply.answer._replace(value=list(self._consumed)))
