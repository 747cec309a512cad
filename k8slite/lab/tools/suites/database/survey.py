"""Asks the running servers what they are, and waits until the database is ready for a test."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Mapping, Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS, by_gvk
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.grammar.fields import Invalid
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.objects.apps import are_all_made, pods_of
from k8slite.lab.objects.client import kind_named
from k8slite.lab.objects.servers import job_of
from k8slite.lab.objects.startup import list_all
from k8slite.lab.objects.states import why_not_started
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.tools.suites.database import discovery, handshake
from k8slite.lab.tools.suites.database.discovery import Database, LoginRefused, Server
from k8slite.lab.tools.suites.database.logins import Login, logins_for
from k8slite.lab.tools.suites.shared.plans import SuiteTest
from k8slite.lab.tools.suites.shared.rollback import Rollback
from k8slite.lab.tools.suites.shared.waiting import Waiter
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.application.status import STATUS, Probe, Status
from k8slite.lab.workloads.clients import command_of
from k8slite.lab.world import Launcher, RunsClients, World
from raftkv.base.nursery import first_leaf, open_background
from raftkv.base.starvation import stretched

SUBJECT: Final = "the database"
PROBES_MAX: Final = 4
ATTEMPT_SECONDS: Final = 120.0
ABSENT_SECONDS: Final = 15.0
"""How long ready pods get to answer any handshake, unless an operator may still create others."""
LOGIN_SECONDS: Final = 5.0
SETTLE_SECONDS: Final = 30.0
"""How long replicas get to connect before the first test. One that never does then fails it."""
PEER_PORTS: Final = (2380, 4444, 4567, 4568)
"""Ports for replication, on which etcd and Galera would take a handshake for a broken peer."""
HANDSHAKE: Final = (sys.executable, "-I", handshake.__file__)
OWN_CLIENT: Final = "for another database, write a scenario with a client (docs/applications.md)"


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
    login: Login = attrs.Factory(Login)
    env: Mapping[str, str] = attrs.Factory(dict)


@attrs.define
class Survey:
    """Looks at a database in a running cluster. Call `find` first."""

    _hints: Hints
    _namespace: str
    """Where to look, or "" for all namespaces."""
    _waiter: Waiter
    _may_grow: bool = False
    """Whether an operator may still create the database's pods."""
    rollback: Rollback = attrs.Factory(Rollback)
    _protocols: dict[str, dict[int, str]] = attrs.Factory(dict)
    """The engine on each port, by the UID of the pod."""
    _logins: dict[tuple[str, int], Login] = attrs.Factory(dict)
    _since: dict[str, float] = attrs.Factory(dict)
    _tests: int = 0
    """How many tests have been about to begin on this cluster."""

    async def find(self, world: World) -> Database:
        """Wait until a database has all its members and one primary. Raises NotReady, Invalid."""
        self._since.clear()

        async def attempt() -> Database:
            try:
                return await self._read(world, client)
            except LoginRefused as refusal:
                if self._has_lasted("login", LOGIN_SECONDS):
                    raise Invalid(str(refusal)) from None
                raise

        async with world.open_api(2) as client:
            return await self._waiter.until(
                attempt, client, lambda _: True, subject=SUBJECT, request_seconds=ATTEMPT_SECONDS
            )

    async def wait_until_serving(self, world: World) -> None:
        self._tests += 1
        if self._tests > 1:  # `find` has just done so for the first
            await self.find(world)

    async def reset(self, failed: SuiteTest, world: World) -> None:
        """Leave the pods alone. Each test has its own key or table, and restarts risk data."""

    def _has_lasted(self, problem: str, seconds: float) -> bool:
        since = self._since.setdefault(problem, trio.current_time())
        return trio.current_time() > since + stretched(seconds)

    async def _read(self, world: World, client: Client) -> Database:
        hints = self._hints
        listed = (await client.list(PODS, self._namespace or None)).items
        objects = (pod for pod in listed if not why_no_target(pod) and not job_of(pod))
        pods = [pod for pod in PodInfo.of(objects) if not pod.has_ended]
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
        routes = discovery.routes_of(services, slices)
        members = discovery.choose_members(chosen, hints.workload, routes, is_one=bool(hints.pods))
        selector = await self._selector(members, client)
        namespace = members[0].pod.namespace
        near = [server for server in servers if server.pod.namespace == namespace]
        routes = [route for route in routes if meta.namespace(route.service) == namespace]
        database = Database(
            members=members,
            selector=selector,
            container=self._container(members[0]),
            endpoint=discovery.choose_endpoint(
                members, near, routes, hints.service, hints.sentinel_group
            ),
            login=_login_of(members[0]),
        )
        problem = database.unsettled
        if problem and (self._tests or not self._has_lasted("settle", SETTLE_SECONDS)):
            raise NotReady(problem)
        return attrs.evolve(database, members=[await _locate(world, m) for m in members])

    def _container(self, primary: Server) -> str:
        names = [container["name"] for container in primary.pod.obj["spec"]["containers"]]
        if (name := self._hints.container) and name not in names:
            raise Invalid(f"--container: {primary.pod.name} has only {', '.join(names)}")
        return name or discovery.container_of(primary)

    async def _selector(self, members: Sequence[Server], client: Client) -> str:
        """Select the members, and check that all selected pods are. Raises NotReady."""
        owners = [await _workload_of(member.pod, client) for member in members]
        labels = [owner.get("spec", {}).get("selector", {}).get("matchLabels") for owner in owners]
        selector = self._hints.pods or discovery.selector_of(members, [m or {} for m in labels])
        pods = await pods_of(App(name="db", pods=f"{members[0].pod.namespace}/{selector}"), client)
        answering = {member.pod.uid for member in members}
        for pod in pods:
            if pod.uid not in answering:
                hint = "if it is no member, select the members with --pods"
                raise NotReady(f"{pod.name} does not answer on port {members[0].port}; {hint}")
            if not (pod.is_active and meta.condition_is(pod.obj, "Ready")):
                raise NotReady(f"{pod.name} is not ready")
        wanted = discovery.instances_of(await _custom_owner_of(members[0].pod, client))
        if len(pods) < wanted or not await are_all_made(pods, client):
            raise NotReady(f"{members[0].workload} has not created all its pods")
        return selector

    def _why_no_server(self, pods: Sequence[PodInfo]) -> str:
        for pod in pods:
            for port, protocol in self._protocols.get(pod.uid, {}).items():
                if protocol == handshake.TLS:
                    return (
                        f"port {port} of {pod.name} needs TLS, which the Redis and etcd clients "
                        "lack: turn it off for the test"
                    )
        engine = discovery.NAMES.get(self._hints.engine, "Redis, PostgreSQL, MySQL or etcd")
        return f"no pod answers as {engine}: give its port with --port; {OWN_CLIENT}"

    def _absence(self, pods: Sequence[PodInfo], problem: str) -> Exception:
        """Return the error for a missing database, which is final once nothing is starting."""
        protocols = (p for pod in pods for p in self._protocols.get(pod.uid, {}).values())
        is_expected = self._may_grow or any(
            port in handshake.PORTS for pod in pods for port in _declared_ports(pod)
        )
        if any(why_not_started(pod.obj) for pod in pods):
            self._since.pop("absent", None)
        elif handshake.TLS in protocols or (
            not is_expected and self._has_lasted("absent", ABSENT_SECONDS)
        ):
            return Invalid(problem)
        return NotReady(problem)

    async def _servers(self, world: World, client: Client, pods: Sequence[PodInfo]) -> list[Server]:
        """Ask every running pod. Raises Invalid if a client's library is missing."""
        if not isinstance(world, RunsClients):
            raise NotReady("this cluster's pods run no programs", cause=Cause.BROKEN)
        running = [pod for pod in pods if pod.running]
        found: dict[PodInfo, list[Server]] = {}
        limiter = trio.CapacityLimiter(PROBES_MAX)
        objects = await list_all(client, ("secrets", "configmaps"))

        async def ask(pod: PodInfo) -> None:
            async with limiter:
                workload = meta.key(await _workload_of(pod, client))
                near = [obj for obj in objects if meta.namespace(obj) == pod.namespace]
                found[pod] = []
                for port, engine in (await self._handshake(world, pod)).items():
                    if engine != handshake.TLS and self._hints.engine in ("", engine):
                        server = Server(pod, workload, engine, port, Login(), Status("denied"))
                        found[pod] += await self._log_in(world, server, near)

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
        if unknown := [port for port in ports if port not in known]:
            operation = Operation("handshake", unknown, returns=list)
            answer = await _ask_once(launcher, {}, pod, operation)
            known.update((p, e) for p, e in zip(unknown, answer.value or (), strict=False) if e)
        return {port: known[port] for port in ports if port in known}

    async def _log_in(
        self, world: RunsClients, server: Server, objects: Sequence[Obj]
    ) -> list[Server]:
        """Return the server with its status, or nothing if it does not answer."""
        hints = self._hints
        launcher = await world.launcher(command_of(server.engine), "", ".")
        logins = logins_for(server.pod.obj, server.engine, objects, hints.login)
        if server.engine == "redis":  # a Sentinel may have another password, or none
            password = hints.env.get("CLIENT_SENTINEL_PASSWORD", "")
            given = Login(password=password, source="--client-env") if password else Login()
            logins = list(dict.fromkeys([*logins, given]))
        place = server.workload, server.port
        logins.sort(key=lambda login: login != self._logins.get(place))
        denials = []
        for login in logins:
            env = {**login.env, "CLIENT_MEMBER_PORT": str(server.port), "CLIENT_TIMEOUT": "5"}
            answer = await _ask_once(launcher, {**env, **hints.env}, server.pod, STATUS)
            if answer.outcome != "ok":
                return []
            server = attrs.evolve(server, login=login, status=answer.value)
            if server.status.role != "denied":
                # A wrong guess may be a plain word, such as the `yes` of ALLOW_EMPTY_PASSWORD.
                self._waiter.passwords.learn({"password": login.password})
                self._logins[place] = login
                return [server]
            denials.append(server)
        return sorted(denials, key=lambda denied: not denied.login.password)[:1]


async def _locate(world: World, server: Server) -> Server:
    """Add the directories in which the server's process keeps its data and log."""
    if not isinstance(world, RunsClients):
        return server
    launcher = await world.launcher(HANDSHAKE, "", ".")
    operation = Operation("directories", server.port, returns=list)
    answer = await _ask_once(launcher, {}, server.pod, operation)
    return attrs.evolve(server, directories=answer.value or ())


def _login_of(primary: Server) -> Login:
    """The primary's login. For MySQL, add a database that exists, so that none is created."""
    existing = next(iter(primary.status.databases), "")
    return attrs.evolve(primary.login, database=primary.login.database or existing)


def _declared_ports(pod: PodInfo) -> list[int]:
    ports = (port for c in pod.obj["spec"]["containers"] for port in c.get("ports") or ())
    return [port["containerPort"] for port in ports if port.get("protocol", "TCP") == "TCP"]


async def _ask_once(
    launcher: Launcher, env: Mapping[str, str], pod: PodInfo, operation: Operation
) -> Answer:
    async with (
        open_background() as nursery,
        contextlib.aclosing(Probe(launcher, env, nursery)) as probe,
    ):
        return await probe.ask(pod, operation)


async def _custom_owner_of(pod: PodInfo, client: Client) -> Obj:
    """Return the custom resource that owns a pod, or an empty object."""
    for owner in pod.obj["metadata"].get("ownerReferences") or ():
        if by_gvk(owner["apiVersion"], owner["kind"]):
            continue
        group = owner["apiVersion"].partition("/")[0]
        if kind := await kind_named(client, f"{owner['kind']}.{group}"):
            return await client.get(kind, owner["name"], pod.namespace if kind.namespaced else None)
    return {}


async def _workload_of(pod: PodInfo, client: Client) -> Obj:
    """Return the topmost built-in workload above a pod, or the metadata of a custom owner."""
    workload = pod.obj
    while owners := [
        o for o in workload["metadata"].get("ownerReferences") or () if o.get("controller")
    ]:
        owner = owners[0]
        kind = by_gvk(owner["apiVersion"], owner["kind"])
        if kind is None or owner["apiVersion"] != "apps/v1":
            custom = {"metadata": {"namespace": pod.namespace, "name": owner["name"]}}
            return custom if workload is pod.obj else workload
        workload = await client.get(kind, owner["name"], pod.namespace)
    return workload
