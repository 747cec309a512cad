"""Asks the running servers what they are, and waits until the database is ready for a test."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.grammar.fields import Invalid
from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.broker import Broker
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.kits.database.suite import discovery, endpoints, handshake, operators, own_client
from k8slite.lab.kits.database.suite.discovery import (
    Database,
    Endpoint,
    LoginRefused,
    Route,
    Server,
    refuse_unsupported,
)
from k8slite.lab.kits.database.suite.logins import Login, Tls, certificates_for, logins_for
from k8slite.lab.kits.database.suite.managers import Owner, failover_agent
from k8slite.lab.objects.apps import are_all_made, pods_of
from k8slite.lab.objects.servers import job_of
from k8slite.lab.objects.startup import list_all
from k8slite.lab.objects.states import why_not_started
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.rollback import Rollback
from k8slite.lab.suites.shared.waiting import Waiter
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.application.status import STATUS, Status, ask_once, data_directories
from k8slite.lab.workloads.clients import command_of
from k8slite.lab.world import RunsClients, World
from raftkv.base.nursery import first_leaf
from raftkv.base.python import module_command
from raftkv.base.starvation import stretched

SUBJECT: Final = "the database"
PROBES_MAX: Final = 4
ATTEMPT_SECONDS: Final = 120.0
ABSENT_SECONDS: Final = 15.0
"""How long ready pods get to answer any handshake, unless an operator may still create others."""
LOGIN_SECONDS: Final = 15.0
"""How long a login may be refused, as users are often created after the pods are ready."""
MEMBER_SECONDS: Final = 60.0
"""The extra time for each member that an operator creates. They often start one after another."""
MANAGER_SECONDS: Final = 12.0
"""More than the usual pause between two rounds of a failover manager."""
UNCHANGED_SECONDS: Final = 20.0
"""How long the servers are left alone while pods are missing, unless a pod changes.

Each question starts a client program, which takes CPU time from the pods that are starting.
"""
PEER_PORTS: Final = frozenset(port for engine in ENGINES.values() for port in engine.peer_ports)
HANDSHAKE: Final = tuple(module_command(handshake.__name__))
STARTING: Final = "no database server answers yet"
TLS_HINT: Final = (
    "if it needs a client certificate, pass its files with "
    "--client-env CLIENT_TLS_CERT=PATH --client-env CLIENT_TLS_KEY=PATH"
)
OWN_CLIENT: Final = "for another store, adapt what `k8slite chaos client` prints, and add --client"


class _PodsMissing(NotReady):
    """The database lacks a pod, or a pod is not ready. No answer of a server can change that."""


@attrs.frozen(kw_only=True)
class Hints:
    """The flags that override a part of the discovery."""

    workload: str = ""
    engine: str = ""
    pods: str = ""
    port: int = 0
    container: str = ""
    service: str = ""
    sentinel_group: str = ""
    operator: str = ""
    login: Login = attrs.Factory(Login)
    env: Mapping[str, str] = attrs.Factory(dict)
    client: str = ""
    """The command of the user's own client, for a store of any kind."""

    @property
    def locates_server(self) -> bool:
        """Whether the user has said that there is a server that can be tested."""
        return bool(self.engine or self.port or self.client)


@attrs.define
class Survey:
    """Looks at a database in a running cluster. Call `find` first."""

    _hints: Hints
    _namespace: str
    """Where to look, or "" for all namespaces."""
    _waiter: Waiter
    _may_grow: bool = False
    """Whether an operator may still create the database's pods."""
    _moves_operator: bool = False
    _before_test: Callable[[], None] = lambda: None
    rollback: Rollback = attrs.Factory(Rollback)
    _protocols: dict[str, dict[int, str]] = attrs.Factory(dict)
    """The engine on each port, by the UID of the pod."""
    _logins: dict[tuple[str, int], Login] = attrs.Factory(dict)
    _since: dict[str, float] = attrs.Factory(dict)
    _errors: dict[str, str] = attrs.Factory(dict)
    """Why a server that answers handshakes gave no status, by the name of its pod."""
    _missing: tuple[object, float, _PodsMissing] | None = None
    """The state of the pods when some were missing, until when to trust it, and the reason."""
    _settings: Mapping[str, str] | None = None
    """The primary's settings, when its manager last got time to change them."""
    _found: Database | None = None
    """What `find` has returned, unless a test has begun since."""

    async def find(self, world: World) -> Database:
        """Wait until a database has all its members and one primary. Raises NotReady, Invalid."""
        self._since.clear()
        self._missing = None
        self._waiter.startup = max(self._waiter.startup, MEMBER_SECONDS * self._may_grow)

        async def attempt() -> Database:
            try:
                return await self._read_settled(world, client)
            except LoginRefused as refusal:
                if self._has_lasted("login", MEMBER_SECONDS if self._may_grow else LOGIN_SECONDS):
                    raise Invalid(str(refusal)) from None
                raise
            except NotReady as problem:
                # An operator starts each member as a primary of its own, and joins them later.
                if self._may_grow and str(problem).endswith(discovery.SEPARATE):
                    raise NotReady(str(problem).removesuffix(discovery.SEPARATE)) from None
                raise

        async with world.open_api(2) as client:
            self._found = await self._waiter.until(
                attempt, client, lambda _: True, subject=SUBJECT, request_seconds=ATTEMPT_SECONDS
            )
        return self._found

    async def wait_until_serving(self, world: World) -> None:
        """Also move the operator off the primary's node, so that chance decides no result."""
        database = self._found or await self.find(world)
        self._found = None
        is_moved = self._moves_operator and database.primary.status.role == "primary"
        operator = database.operator if is_moved else None
        node = database.primary.pod.node
        if operator and (pods := operators.movable_pods(operator, node)):
            say(f"moving the operator {operator.workload} off {node}, where the primary runs")
            async with world.open_api(2) as client:
                await operators.move_away(operator, pods, client)
            database = await self.find(world)
            self._found = None
        await trio.to_thread.run_sync(self._before_test)

    async def reset(self, failed: SuiteTest, world: World) -> None:
        """Leave the pods alone. Each test has its own key or table, and restarts risk data."""

    def _has_lasted(self, problem: str, seconds: float) -> bool:
        since = self._since.setdefault(problem, trio.current_time())
        return trio.current_time() > since + stretched(seconds)

    async def _read_settled(self, world: World, client: Client) -> Database:
        """Look again after a pause if a manager may yet tighten settings that are new to us.

        It can turn on synchronous replication only in its next round after a replica has joined.
        """
        database = await self._read(world, client)
        settings = database.primary.status.settings
        is_managed = database.owner or failover_agent(database.primary.pod, database.engine)
        may_change = len(database.members) > 1 and not database.engine.replication_promise(settings)
        if is_managed and may_change and settings != self._settings:
            await trio.sleep(stretched(MANAGER_SECONDS))
            self._settings = settings
            database = await self._read(world, client)
        return database

    async def _read(self, world: World, client: Client) -> Database:
        listed = (await client.list(PODS, self._namespace or None)).items
        objects = (pod for pod in listed if not why_no_target(pod) and not job_of(pod))
        pods = [pod for pod in PodInfo.of(objects) if not pod.has_ended]
        state = {(pod.uid, pod.running, meta.condition_is(pod.obj, "Ready")) for pod in pods}
        if self._missing:
            earlier, deadline, problem = self._missing
            if state == earlier and trio.current_time() < deadline:
                raise problem.with_traceback(None)
        try:
            if self._hints.client:
                return await self._read_unknown_store(client, pods)
            return await self._ask(world, client, pods)
        except _PodsMissing as missing:
            self._missing = state, trio.current_time() + UNCHANGED_SECONDS, missing
            raise

    async def _read_unknown_store(self, client: Client, pods: Sequence[PodInfo]) -> Database:
        """Find the members by their workload, since only the user's client can ask them."""
        hints = self._hints
        if hints.pods:
            pods = App(name="db", pods=f"{self._namespace or 'default'}/{hints.pods}").among(pods)
        if not pods:
            problem = f"no pod matches --pods {hints.pods}" if hints.pods else "there is no pod"
            raise NotReady(problem) if self._is_awaited("absent") else Invalid(problem)
        workloads = {pod: meta.key(await operators.workload_of(pod, client)) for pod in pods}
        try:
            chosen = pods if hints.pods else own_client.choose_pods(workloads, hints.workload)
        except Invalid as error:
            if self._may_grow and self._is_awaited("absent"):
                raise NotReady(error.message) from None
            raise
        members = [
            own_client.member_of(pod, workloads[pod], hints.port, hints.container)
            for pod in sorted(chosen, key=lambda pod: pod.key)
        ]
        owners = await operators.custom_owners_of(members[0].pod, client)
        owner = next(iter(owners), None)
        return Database(
            members=members,
            selector=await self._selector(members, owners, client),
            container=self._container(members[0]),
            endpoints=[Endpoint(port=hints.port)],
            login=hints.login,
            owner=owner,
            operator=await operators.find_operator(owner, hints.operator, chosen, client),
            client=hints.client,
        )

    def _is_awaited(self, problem: str) -> bool:
        return not self._has_lasted(problem, MEMBER_SECONDS if self._may_grow else ABSENT_SECONDS)

    async def _ask(self, world: World, client: Client, pods: Sequence[PodInfo]) -> Database:
        hints = self._hints
        servers = await self._servers(world, client, pods)
        chosen = servers
        if hints.pods:
            app = App(name="db", pods=f"{self._namespace or 'default'}/{hints.pods}")
            if not (selected := app.among(pods)):
                raise self._absence(pods, f"no pod matches --pods {hints.pods}")
            chosen = [server for server in servers if server.pod in selected]
        if not chosen:
            raise self._absence(pods, self._why_no_server(pods))
        services, slices = [
            (await client.list(KIND[name], self._namespace or None)).items
            for name in ("services", "endpointslices.discovery.k8s.io")
        ]
        routes = discovery.routes_of(services, slices, sorted({s.port for s in servers}))
        members = discovery.choose_members(chosen, hints.workload, routes, is_one=bool(hints.pods))
        namespace = members[0].pod.namespace
        near = [server for server in servers if server.pod.namespace == namespace]
        routes = [route for route in routes if meta.namespace(route.service) == namespace]
        database = await self._describe(members, near, routes, client)
        if problem := database.unsettled or _silent_monitor(database, pods, near):
            raise NotReady(problem)
        members = [await _locate(world, member) for member in members]
        return await self._with_assumptions(world, attrs.evolve(database, members=members))

    async def _with_assumptions(self, world: World, database: Database) -> Database:
        """Choose the application's settings for a broker, and ask what is then in force."""
        broker = database.engine
        if not (isinstance(broker, Broker) and isinstance(world, RunsClients)):
            return database
        usual = broker.assumed(len(database.members))
        assumed = {name: value for name, value in usual.items() if name not in self._hints.env}
        first, *others = database.members
        answer = await self._status(world, first, first.login, assumed)
        if answer.outcome != "ok":
            raise NotReady(f"{first.pod.name} fails on port {first.port}: {answer.reason}")
        first = attrs.evolve(first, status=answer.value)
        return attrs.evolve(database, members=[first, *others], assumed=assumed)

    async def _status(
        self, world: RunsClients, server: Server, login: Login, assumed: Mapping[str, str]
    ) -> Answer:
        launcher = await world.launcher(command_of(server.engine), "", ".")
        env = {**login.env, "CLIENT_MEMBER_PORT": str(server.port), "CLIENT_TIMEOUT": "5"}
        return await ask_once(launcher, {**env, **assumed, **self._hints.env}, server.pod, STATUS)

    async def _describe(
        self,
        members: Sequence[Server],
        servers: Sequence[Server],
        routes: Sequence[Route],
        client: Client,
    ) -> Database:
        hints = self._hints
        primary = members[0]
        owners = await operators.custom_owners_of(primary.pod, client)
        selector = await self._selector(members, owners, client)
        monitoring = endpoints.find_monitors(members, servers, routes, hints.sentinel_group)
        own = [member.pod for member in members]
        apart = [s.pod for s in (monitoring.monitors if monitoring else ()) if s.pod not in own]
        if apart and not await are_all_made(apart, client):
            raise _PodsMissing(f"not all {ENGINES[primary.engine].monitor_title}s have started")
        labels = (
            await operators.labels_selecting(apart, client) if apart and apart[0].labels else ""
        )
        owner = next(iter(owners), None)
        operator = await operators.find_operator(owner, hints.operator, [*own, *apart], client)
        if operator and not any(meta.condition_is(pod.obj, "Ready") for pod in operator.pods):
            raise _PodsMissing(f"the operator {operator.workload} is not ready")
        return Database(
            members=members,
            selector=selector,
            container=self._container(primary),
            endpoints=endpoints.choose_endpoints(
                members, servers, routes, monitoring, hints.service
            ),
            login=_login_of(primary),
            monitoring=monitoring,
            monitor_pods=labels and f"{primary.pod.namespace}/{labels}",
            owner=owner,
            operator=operator,
        )

    def _container(self, primary: Server) -> str:
        names = [container["name"] for container in primary.pod.obj["spec"]["containers"]]
        if (name := self._hints.container) and name not in names:
            raise Invalid(f"--container: {primary.pod.name} has only {', '.join(names)}")
        return name or discovery.container_of(primary)

    async def _selector(
        self, members: Sequence[Server], owners: Sequence[Owner], client: Client
    ) -> str:
        """Select the members, and check that all of them exist and are ready. Raises NotReady."""
        primary = members[0]
        asking = next((owner for owner in owners if owner.members), None)
        if asking:
            self._waiter.startup = MEMBER_SECONDS * asking.members
        own = [member.pod for member in members]
        selector = self._hints.pods or await operators.labels_selecting(
            own, client, is_operated=bool(owners)
        )
        pods = await pods_of(App(name="db", pods=f"{primary.pod.namespace}/{selector}"), client)
        pods = [pod for pod in pods if not job_of(pod.obj)]
        if asking and len(pods) < asking.members:
            wanted = f"{asking.name} asks for {asking.members} members"
            raise _PodsMissing(f"{wanted}, but has not created all of them: it has {len(pods)}")
        for pod in pods:
            if not (pod.is_active and meta.condition_is(pod.obj, "Ready")):
                raise _PodsMissing(f"{pod.name} is not ready")
            if pod.uid not in {member.uid for member in own}:
                if error := self._errors.get(pod.name):
                    raise NotReady(f"{pod.name} fails on {error}")
                hint = "if it is no member, select the members with --pods"
                raise NotReady(f"{pod.name} does not answer on port {primary.port}; {hint}")
        if not await are_all_made(pods, client):
            raise _PodsMissing(f"{primary.workload} has not created all its pods")
        return selector

    def _why_no_server(self, pods: Sequence[PodInfo]) -> str:
        for pod in pods:
            for port, protocol in self._protocols.get(pod.uid, {}).items():
                if refusal := handshake.REFUSALS.get(protocol):
                    return f"port {port} of {pod.name} {refusal}"
            if error := self._errors.get(pod.name):
                return f"{pod.name} fails on {error}"
        titles = (e.title for e in ENGINES.values() if self._hints.engine in ("", e.name))
        engine = ", ".join(titles)
        engine = " or ".join(engine.rsplit(", ", 1))
        return f"no pod answers as {engine}: give its port with --port; {OWN_CLIENT}"

    def _absence(self, pods: Sequence[PodInfo], problem: str) -> Exception:
        """Return the error for a missing database, which is final once nothing is starting."""
        protocols = (p for pod in pods for p in self._protocols.get(pod.uid, {}).values())
        has_port = any(port in handshake.PORTS for pod in pods for port in _declared_ports(pod))
        # A server that answers with an error may still be electing its first primary.
        is_expected = self._may_grow or has_port or bool(self._errors)
        if any(why_not_started(pod.obj) for pod in pods):
            self._since.pop("absent", None)
            return NotReady(problem) if self._errors else _PodsMissing(STARTING)
        if handshake.REFUSALS.keys() & set(protocols):  # an operator may still configure it
            return NotReady(problem) if self._may_grow else Invalid(problem)
        is_late = not self._is_awaited("absent")
        if (is_late or not self._may_grow) and not self._hints.locates_server:
            refuse_unsupported([{**pod.obj, "apiVersion": "v1", "kind": "Pod"} for pod in pods])
        if is_late:
            return NotReady(problem) if is_expected else Invalid(problem)
        return NotReady(STARTING if self._may_grow and not self._errors else problem)

    async def _servers(self, world: World, client: Client, pods: Sequence[PodInfo]) -> list[Server]:
        """Ask every running pod. Raises Invalid if a client's library is missing."""
        if not isinstance(world, RunsClients):
            raise NotReady("this cluster's pods run no programs", cause=Cause.BROKEN)
        self._errors.clear()
        running = [pod for pod in pods if pod.running]
        found: dict[PodInfo, list[Server]] = {}
        limiter = trio.CapacityLimiter(PROBES_MAX)
        objects = await list_all(client, ("secrets", "configmaps"))

        async def ask(pod: PodInfo) -> None:
            async with limiter:
                workload = meta.key(await operators.workload_of(pod, client))
                near = [obj for obj in objects if meta.namespace(obj) == pod.namespace]
                found[pod] = []
                for port, protocol in (await self._handshake(world, pod)).items():
                    is_tls = protocol == handshake.TLS
                    engine = _engine_behind_tls(pod, port, self._hints) if is_tls else protocol
                    engine = handshake.UPGRADES.get(engine, engine)
                    is_tls |= protocol in handshake.UPGRADES
                    if engine in ENGINES and self._hints.engine in ("", engine):
                        server = Server(pod, workload, engine, port, Login(), Status("denied"))
                        for tls in certificates_for(pod.obj, near) if is_tls else [None]:
                            if answered := await self._log_in(world, server, near, tls):
                                found[pod] += answered
                                break

        try:
            async with trio.open_nursery() as nursery:
                for pod in running:
                    nursery.start_soon(ask, pod)
        except BaseExceptionGroup as group:
            raise first_leaf(group) from None
        return [server for pod in running for server in found[pod]]

    async def _handshake(self, world: RunsClients, pod: PodInfo) -> Mapping[int, str]:
        declared = [port for port in _declared_ports(pod) if port not in PEER_PORTS]
        known = self._protocols.setdefault(pod.uid, {})
        launcher = await world.launcher(HANDSHAKE, "", ".")
        network = launcher.network_of(pod)
        # Where a pod shares the machine's network, other programs may own the usual ports.
        is_isolated = network and network.holder and not pod.obj["spec"].get("hostNetwork")
        usual = [port for port in handshake.PORTS if is_isolated or port in declared]
        ports = list(dict.fromkeys(filter(None, [self._hints.port, *usual, *declared])))
        if unknown := [port for port in ports if known.get(port) in (None, *handshake.REFUSALS)]:
            operation = Operation("handshake", unknown, returns=list)
            answer = await ask_once(launcher, {}, pod, operation)
            known.update((p, e) for p, e in zip(unknown, answer.value or (), strict=False) if e)
        return {port: known[port] for port in ports if port in known}

    async def _log_in(
        self, world: RunsClients, server: Server, objects: Sequence[Obj], tls: Tls | None
    ) -> list[Server]:
        """Return the server with its status, or nothing if it does not answer."""
        hints = self._hints
        logins = logins_for(server.pod.obj, server.engine, objects, hints.login)
        if monitor := ENGINES[server.engine].monitor:  # it may have another password, or none
            password = hints.env.get(monitor.password_variable, "")
            given = Login(password=password, source="--client-env") if password else Login()
            logins = list(dict.fromkeys([*logins, given]))
        logins = [attrs.evolve(login, tls=tls) for login in logins]
        place = server.workload, server.port
        logins.sort(key=lambda login: login != self._logins.get(place))
        denials = []
        for login in logins:
            answer = await self._status(world, server, login, {})
            if answer.outcome != "ok":
                hint = f"; {TLS_HINT}" if tls else ""
                self._errors[server.pod.name] = f"port {server.port}: {answer.reason}{hint}"
                return []
            server = attrs.evolve(server, login=login, status=answer.value)
            if server.status.role != "denied":
                # A wrong guess may be a plain word, such as the `yes` of ALLOW_EMPTY_PASSWORD.
                self._waiter.passwords.learn({"password": login.password})
                self._waiter.passwords.learn({"password": tls.key if tls else ""})
                self._logins[place] = login
                return [server]
            denials.append(server)
        return sorted(denials, key=lambda denied: not denied.login.password)[:1]


def _engine_behind_tls(pod: PodInfo, port: int, hints: Hints) -> str:
    """Guess the engine on a TLS port, since it may answer only clients with a certificate."""
    if engine := handshake.PORTS.get(port) or (hints.engine if port == hints.port else ""):
        return engine
    ports = (p for container in pod.obj["spec"]["containers"] for p in container.get("ports") or ())
    name = next((p.get("name", "") for p in ports if p["containerPort"] == port), "")
    able = (engine for engine in ENGINES.values() if not engine.why_no_certificate)
    return next((e.name for e in able if port in e.tls_ports or re.match(e.programs, name)), "")


def _silent_monitor(database: Database, pods: Sequence[PodInfo], servers: Sequence[Server]) -> str:
    """Name a pod beside the database whose monitor has yet to start, or return ""."""
    primary = database.primary
    monitor = database.engine.monitor
    if monitor is None or len(database.members) < 2:
        return ""
    answering = {server.pod for server in servers if server.port == monitor.port}
    known = database.monitors
    own = {member.pod for member in database.members}
    for pod in pods:
        is_near = pod in own or (not known and pod.namespace == primary.pod.namespace)
        if is_near and monitor.port in _declared_ports(pod) and pod not in answering:
            return f"the {monitor.title} in {pod.name} does not answer on port {monitor.port}"
    return ""


async def _locate(world: World, server: Server) -> Server:
    """Add the directories in which the server's process keeps its data and log."""
    directories = await data_directories(world, server.pod, server.port)
    return attrs.evolve(server, directories=directories)


def _login_of(primary: Server) -> Login:
    """The primary's login. Add a database that the server lists, so that none is created."""
    existing = next(iter(primary.status.databases), "")
    return attrs.evolve(primary.login, database=primary.login.database or existing)


def _declared_ports(pod: PodInfo) -> list[int]:
    ports = (port for c in pod.obj["spec"]["containers"] for port in c.get("ports") or ())
    return [port["containerPort"] for port in ports if port.get("protocol", "TCP") == "TCP"]
