"""Decides which servers form the database, and which Service takes its writes. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.checkers.histories.database_runs import is_galera, promise_of
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.tools.suites.database.logins import Login
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.status import Status

NAMES: Final = {"redis": "Redis", "postgresql": "PostgreSQL", "mysql": "MySQL", "etcd": "etcd"}
PROGRAMS: Final = re.compile(r"redis|valkey|postgres|patroni|mysql|maria|etcd")
SIDECARS: Final = re.compile(r"sentinel|exporter|metrics|backup|agent")
POD_NAME: Final = "statefulset.kubernetes.io/pod-name"
CHANGING_LABELS: Final = re.compile(
    r"(?i)hash$|(?<!pod)role$|pod-name$|pod-index$|instanceName$|^topology\."
)
LOOPBACK: Final = ("", "127.0.0.1", "::1")


@attrs.frozen
class Server:
    """A port of a pod that speaks a database's protocol."""

    pod: PodInfo
    workload: str
    """The pod's topmost owner, as NAMESPACE/NAME."""
    engine: str
    port: int
    login: Login
    status: Status
    directories: Sequence[str] = ()
    """Where its process keeps the data and the log, as paths in its container."""

    @property
    def is_proxy(self) -> bool:
        """Whether the answer came from another pod."""
        hostname = self.pod.obj["spec"].get("hostname") or self.pod.name
        is_remote = self.status.address.removeprefix("::ffff:") not in (*LOOPBACK, self.pod.ip)
        is_renamed = self.status.hostname.partition(".")[0] not in ("", hostname[:63])
        return is_remote or (is_renamed and not self.pod.obj["spec"].get("hostNetwork"))

    def data_volumes(self, container: str) -> set[str]:
        """The names of the volumes with its data and log. `container` is "" if unknown."""
        containers = self.pod.obj["spec"]["containers"]
        own = (c for c in containers if container in ("", c["name"]))
        mounts = [mount for c in own for mount in c.get("volumeMounts") or ()]
        mounts.sort(key=lambda mount: -len(mount["mountPath"]))
        names: set[str] = set()
        for path in map(PurePosixPath, [self.status.directory, *self.directories]):
            holding = [mount for mount in mounts if path.is_relative_to(mount["mountPath"])]
            names.update(mount["name"] for mount in holding[:1] if not mount.get("readOnly"))
        return names


@attrs.frozen
class Route:
    """A port of a Service, with the pods that it leads to."""

    service: Obj
    port: int
    target_port: int
    addresses: frozenset[str]

    @property
    def is_headless(self) -> bool:
        return bool(self.service["spec"].get("clusterIP") == "None")

    @property
    def client_port(self) -> int:
        return self.target_port if self.is_headless else self.port

    def reached(self, servers: Sequence[Server]) -> list[Server]:
        return [s for s in servers if s.pod.ip in self.addresses and s.port == self.target_port]


@attrs.frozen(kw_only=True)
class Endpoint:
    """Where the clients send their writes. Without a `host`, they try each member."""

    host: str = ""
    port: int
    group: Mapping[str, str] = attrs.Factory(dict)
    """With Sentinel, the monitored group as in `SENTINEL MASTERS`."""
    sentinels: Sequence[Server] = ()

    @property
    def text(self) -> str:
        address = f"{self.host}:{self.port}" if self.host else "the pods, as no Service fits"
        return f"Sentinel at {address}, group {self.group['name']}" if self.group else address


@attrs.frozen(kw_only=True)
class Database:
    """The database under test."""

    members: Sequence[Server]
    """The primary comes first."""
    selector: str
    container: str
    """The database's container, or "" if that is unclear."""
    endpoint: Endpoint
    login: Login

    @property
    def primary(self) -> Server:
        return self.members[0]

    @property
    def claims(self) -> list[str]:
        volumes = (v for m in self.members for v in m.pod.obj["spec"].get("volumes") or ())
        return [
            v["persistentVolumeClaim"]["claimName"] for v in volumes if "persistentVolumeClaim" in v
        ]

    @property
    def data_volumes(self) -> list[str]:
        """The names of the volumes that hold the members' data and log."""
        return sorted({name for m in self.members for name in m.data_volumes(self.container)})

    def summary(self) -> Iterator[str]:
        """Yield the lines that say what was found."""
        primary = self.primary
        settings = primary.status.settings
        promise = promise_of(primary.engine, settings, len(self.members))
        names = ", ".join(sorted(member.pod.name for member in self.members))
        container = self.container or "unknown"
        yield f"engine:     {NAMES[primary.engine]}, port {primary.port}, container {container}"
        yield f"members:    {names} ({self.selector})"
        yield f"primary:    {primary.pod.name}"
        yield f"writes to:  {self.endpoint.text}"
        yield f"login:      {self.login.user or 'the default user'}, {self.login.source}"
        if settings:
            yield "settings:   " + ", ".join(f"{k}={v or '(empty)'}" for k, v in settings.items())
        yield (
            f"durability: {promise} promises no loss"
            if promise
            else ("durability: the last writes before a failure may be lost")
        )

    @property
    def unsettled(self) -> str:
        """Why a fault would come too early, or ""."""
        for member in self.members:
            if not member.status.replicates:
                return f"{member.pod.name} does not replicate from {self.primary.pod.name}"
        sentinels = self.endpoint.sentinels
        for sentinel in sentinels:
            groups = (g for g in sentinel.status.groups if g["name"] == self.endpoint.group["name"])
            group = next(groups, {})
            if int(group.get("num-slaves", 0)) < len(self.members) - 1:
                return f"the Sentinel in {sentinel.pod.name} does not know all replicas"
            if int(group.get("num-other-sentinels", 0)) < len(sentinels) - 1:
                return f"the Sentinel in {sentinel.pod.name} does not know all Sentinels"
        return ""


def choose_members(
    servers: Sequence[Server], wanted: str, routes: Sequence[Route] = (), *, is_one: bool = False
) -> list[Server]:
    """Return the members of one database, the primary first. Raises Invalid and NotReady.

    `wanted` is a workload, as NAME or NAMESPACE/NAME. `is_one`: all servers belong to it.
    """
    by_pod = {
        s.pod.key: s for s in reversed(servers) if s.status.role != "sentinel" and not s.is_proxy
    }
    workloads: dict[str, list[Server]] = {}
    for _, server in sorted(by_pod.items()):
        workloads.setdefault(server.workload, []).append(server)
    if not workloads:
        raise NotReady("only Sentinels and proxies answer")
    databases = [list(by_pod.values())] if is_one else _databases(workloads, routes)
    databases = [sorted(members, key=lambda member: member.pod.key) for members in databases]
    if wanted:
        named = [d for d in databases if any(wanted in _names_of(s.workload) for s in d)]
        if not named:
            raise Invalid(unknown("database", wanted, workloads))
        databases = named
    if len(databases) > 1:
        choices = (f"\n  {_name_of(d)} ({NAMES[d[0].engine]}, {_pods(d)})" for d in databases)
        problem = "there are several databases: add one to the command" + "".join(choices)
        led = sum(any(server.status.role != "replica" for server in d) for d in databases)
        # Replicas that have only just started may not follow their primary yet.
        raise Invalid(problem) if led > 1 else NotReady(problem)
    return _with_primary_first(databases[0])


def _names_of(workload: str) -> tuple[str, str]:
    return workload, workload.partition("/")[2]


def _name_of(members: Sequence[Server]) -> str:
    return min(members, key=lambda member: member.status.role == "replica").workload


def _pods(members: Sequence[Server]) -> str:
    return f"{len(members)} pod{'s' * (len(members) != 1)}"


def _databases(
    workloads: Mapping[str, list[Server]], routes: Sequence[Route]
) -> list[list[Server]]:
    """Join each workload of replicas to the database that they say they follow."""
    databases = {name: list(servers) for name, servers in workloads.items()}
    for name in workloads:
        replicas = databases[name]
        if any(server.status.role != "replica" for server in replicas):
            continue
        others = [s for other, servers in databases.items() if other != name for s in servers]
        sources = [source for replica in replicas for source in _sources(replica, others, routes)]
        followed = [d for d in databases.values() if any(source in d for source in sources)]
        if len(followed) == 1:
            followed[0] += databases.pop(name)
    return list(databases.values())


def _sources(replica: Server, servers: Sequence[Server], routes: Sequence[Route]) -> list[Server]:
    """The servers that a replica may be following: by their address, or else by their lineage."""
    status = replica.status
    namespace = replica.pod.namespace
    peers = [s for s in servers if (s.engine, s.pod.namespace) == (replica.engine, namespace)]
    if named := [peer for peer in peers if is_named(peer.pod, status.source, routes)]:
        return named
    primaries = (peer for peer in peers if peer.status.role == "primary")
    return [peer for peer in primaries if status.lineage and peer.status.lineage == status.lineage]


def is_named(pod: PodInfo, host: str, routes: Sequence[Route]) -> bool:
    """Whether an address or a DNS name, as used in the pod's namespace, leads to the pod."""
    spec = pod.obj["spec"]
    own = [r.service for r in routes if pod.ip in r.addresses]
    addresses = {pod.ip, *(service["spec"].get("clusterIP") for service in own)}
    services = {meta.name(service) for service in own}
    hostname = spec.get("hostname") or pod.name
    subdomains = {*services, spec.get("subdomain")}
    names = {hostname, *services, *(f"{hostname}.{name}" for name in subdomains if name)}
    short = host.partition(".svc")[0]
    return bool(host) and (
        host in addresses or not names.isdisjoint([short, short.removesuffix(f".{pod.namespace}")])
    )


def _with_primary_first(members: Sequence[Server]) -> list[Server]:
    name = _name_of(members)
    if denied := [member for member in members if member.status.role == "denied"]:
        problem = f"{denied[0].pod.name} refuses the login ({denied[0].status.error})"
        raise LoginRefused(f"{problem}: pass one with --user, --password and --database")
    if any(member.status.sharded for member in members):
        raise Invalid(
            f"{name} is sharded, and these tests need one primary with all data: write a scenario "
            "with your own client (docs/databases.md)"
        )
    primaries = [member.pod.name for member in members if member.status.role == "primary"]
    if len(primaries) != 1:
        state = f"several primaries ({', '.join(primaries)})" if primaries else "no primary"
        hint = ": if they are separate databases, select one with --pods" if primaries else ""
        raise NotReady(f"{name} has {state}{hint}")
    return sorted(members, key=lambda member: member.status.role != "primary")


class LoginRefused(NotReady):
    """No login works. A server that has only just started may still be creating its users."""


def selector_of(members: Sequence[Server], selectors: Sequence[Mapping[str, str]]) -> str:
    """A label selector for the members and their replacements.

    `selectors` are the `matchLabels` of their workloads. Operators' own kinds have none.
    """
    if not all(selectors):
        labels = [member.pod.labels for member in members]
        shared = set.intersection(*(set(pod.items()) for pod in labels))
        selectors = [{key: value for key, value in shared if not CHANGING_LABELS.search(key)}]
    terms = []
    for key in sorted(set.intersection(*map(set, selectors))):
        values = sorted({selector[key] for selector in selectors})
        terms.append(f"{key}={values[0]}" if len(values) == 1 else f"{key} in ({','.join(values)})")
    if not terms:
        raise Invalid(f"the pods of {members[0].workload} share no label: select them with --pods")
    return ",".join(terms)


def instances_of(resource: Obj) -> int:
    """How many members a custom resource asks for, or 0. Operators may add them one at a time."""
    spec = resource.get("spec") or {}
    counts = (spec.get(field) for field in ("instances", "replicas", "size"))
    return next((count for count in counts if isinstance(count, int)), 0)


def container_of(server: Server) -> str:
    """The container that runs the server, by its declared port or else by its name, or ""."""
    containers = server.pod.obj["spec"]["containers"]
    declaring = [
        container
        for container in containers
        if any(port["containerPort"] == server.port for port in container.get("ports") or ())
    ]
    plain = [container for container in containers if not SIDECARS.search(container["name"])]
    named = [container for container in plain if PROGRAMS.search(container["name"])]
    unique = (some for some in (declaring, containers, plain, named) if len(some) == 1)
    return next((str(some[0]["name"]) for some in unique), "")


def routes_of(services: Sequence[Obj], slices: Sequence[Obj]) -> list[Route]:
    routes = []
    for service in services:
        name = meta.name(service)
        near = (s for s in slices if meta.namespace(s) == meta.namespace(service))
        own = [s for s in near if meta.labels(s).get("kubernetes.io/service-name") == name]
        endpoints = [endpoint for s in own for endpoint in s.get("endpoints") or ()]
        addresses = frozenset(ip for endpoint in endpoints for ip in endpoint["addresses"])
        targets = {p.get("name") or "": p["port"] for s in own for p in s.get("ports") or ()}
        for port in service["spec"].get("ports") or ():
            if target := targets.get(port.get("name") or ""):
                routes.append(Route(service, port["port"], target, addresses))
    # Of equal Services, applications usually get the one with an address and the plainest name.
    return sorted(routes, key=lambda route: (route.is_headless, len(meta.name(route.service))))


def choose_endpoint(
    members: Sequence[Server],
    servers: Sequence[Server],
    routes: Sequence[Route],
    service: str = "",
    group_name: str = "",
) -> Endpoint:
    """Find where writes go. `service` is NAME[:PORT] from a flag. Raises Invalid and NotReady."""
    primary = members[0]
    others = [s for s in servers if s.engine == primary.engine and s not in members]
    group, sentinels = _sentinel_group(members, others, routes, group_name)
    if service:
        route = _named_route(service, routes, [*sentinels, *members, *others])
    elif group:
        fitting = (route for route in routes if route.reached(sentinels))
        route = max(fitting, key=lambda route: len(route.reached(sentinels)), default=None)
    else:
        route = next(_write_routes(members, others, routes), None)
    host = f"{meta.name(route.service)}.{primary.pod.namespace}" if route else ""
    if group and (route is None or route.reached(sentinels)):
        if route is None and not {s.pod for s in sentinels} <= {m.pod for m in members}:
            host = ",".join(sentinel.pod.ip for sentinel in sentinels)
        port = route.client_port if route else sentinels[0].port
        return Endpoint(host=host, port=port, group=group, sentinels=sentinels)
    return Endpoint(host=host, port=route.client_port if route else primary.port)


def _named_route(service: str, routes: Sequence[Route], servers: Sequence[Server]) -> Route | None:
    name, _, port = service.rpartition("/")[2].partition(":")
    named = [route for route in routes if meta.name(route.service) == name]
    if not named:
        names = dict.fromkeys(meta.name(route.service) for route in routes)
        raise Invalid(f"--service: {unknown('Service with endpoints', name, names)}")
    if port and not (named := [route for route in named if str(route.port) == port]):
        raise Invalid(f"--service: {name} has no port {port}")
    return next((route for s in servers for route in named if route.reached([s])), named[0])


def _write_routes(
    members: Sequence[Server], others: Sequence[Server], routes: Sequence[Route]
) -> Iterator[Route]:
    primary = members[0]
    if primary.engine == "etcd" or is_galera(primary.status.settings):
        writable = members
    else:
        writable = [primary]
    wanted = {member.pod.ip for member in writable}
    pinned = [
        route for route in routes if POD_NAME in (route.service["spec"].get("selector") or {})
    ]
    # If each pod has a Service of its own, that of the primary will not follow a failover.
    per_pod = pinned if len({route.addresses for route in pinned}) > 1 else []
    direct = [
        r for r in routes if r.addresses == wanted and r.reached(writable) and r not in per_pod
    ]
    proxies = [
        server
        for server in others
        if server.is_proxy and (server.status.role == "primary" or _answers_for(server, members))
    ]
    yield from (route for route in direct if not route.is_headless)
    yield from (route for route in routes if route.reached(proxies))
    yield from direct


def _answers_for(proxy: Server, members: Collection[Server]) -> bool:
    """Whether a proxy leads to a member. Pgpool answers a query from any of them."""
    names = {name for member in members for name in (member.pod.ip, member.pod.name)}
    is_spreading = proxy.engine == "postgresql" or is_galera(proxy.status.settings)
    return is_spreading and bool(names & {proxy.status.address, proxy.status.hostname})


def _sentinel_group(
    members: Sequence[Server], others: Sequence[Server], routes: Sequence[Route], name: str
) -> tuple[Mapping[str, str], list[Server]]:
    """Find the group that monitors the primary, and its Sentinels. Raises Invalid and NotReady."""
    primary = members[0].pod
    addresses = {primary.ip}
    addresses.update(
        r.service["spec"].get("clusterIP") for r in routes if r.addresses == {primary.ip}
    )
    pods = {member.pod for member in members}

    def fits(server: Server, group: Mapping[str, str]) -> bool:
        if name:
            return group["name"] == name
        is_sidecar = server.pod in pods and len(server.status.groups) == 1
        return is_sidecar or group["ip"] in addresses or group["ip"].split(".")[0] == primary.name

    found = [(s, group) for s in others for group in s.status.groups if fits(s, group)]
    if name and not found:
        known = dict.fromkeys(group["name"] for s in others for group in s.status.groups)
        raise Invalid(f"--sentinel-group: {unknown('group', name, known)}")
    for server in others if not found else ():
        if server.pod in pods and server.status.role == "denied":
            hint = "pass its password with --client-env CLIENT_SENTINEL_PASSWORD=..."
            raise LoginRefused(f"port {server.port} of {server.pod.name} refuses the login: {hint}")
    return found[0][1] if found else {}, [server for server, _ in found]
