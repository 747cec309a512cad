"""Decides which servers form the database, or names an engine that has no client. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.engines import ENGINES, engine_named
from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import Engine, Watch
from k8slite.lab.engines.unsupported import advice_about, suggests_supported, unsupported_in
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.kits.database.runs import durability_of
from k8slite.lab.kits.database.suite.logins import Login
from k8slite.lab.kits.database.suite.managers import Operator, Owner, failover_agent
from k8slite.lab.objects.templates import templates_in
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.status import Status

SIDECARS: Final = "exporter|metrics|backup|agent"
CHANGING_LABELS: Final = re.compile(
    r"(?i)hash$|(?<!pod)(?<!broker-)role$|pod-name$|pod-index$|instanceName$|^topology\."
)
SEPARATE: Final = ": if they are separate databases, select one with --pods"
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
    def watches(self) -> list[Watch]:
        """The databases that it watches, if it is a monitor."""
        monitor = engine_named(self.engine).monitor
        return [monitor.watch_of(group) for group in self.status.groups] if monitor else []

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
    group: Watch | None = None
    """If it is that of monitors, what they know about the database."""
    monitors: Sequence[Server] = ()
    replicas: Sequence[str] = ()
    """The read-only members that its Service also leads to."""
    is_moved: bool = False
    """Whether some program points its Service at the current primary."""

    @property
    def text(self) -> str:
        address = f"{self.host}:{self.port}" if self.host else "the pods, as no Service fits"
        if self.group is None:
            return address
        title = ENGINES[self.monitors[0].engine].monitor_title
        return f"{title} at {address}, group {self.group.name}"


@attrs.frozen(kw_only=True)
class Database:
    """The database under test."""

    members: Sequence[Server]
    """The primary comes first. Peers have none, until a test creates its data."""
    selector: str
    container: str
    """The database's container, or "" if that is unclear."""
    endpoints: Sequence[Endpoint]
    login: Login
    monitoring: Endpoint | None = None
    """The monitors that watch it, even if the application does not ask them."""
    monitor_pods: str = ""
    """NAMESPACE/SELECTOR of the monitors, if they have pods of their own."""
    owner: Owner | None = None
    operator: Operator | None = None
    assumed: Mapping[str, str] = attrs.Factory(dict)
    """The client's variables that stand for a broker's application, except the user's own."""
    client: str = ""
    """The command of the user's client. The engine is then unknown."""

    @property
    def primary(self) -> Server:
        return self.members[0]

    @property
    def engine(self) -> Engine:
        return engine_named(self.primary.engine)

    @property
    def monitors(self) -> Sequence[Server]:
        return self.monitoring.monitors if self.monitoring else ()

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

    @property
    def failover_manager(self) -> str:
        """Who is meant to replace a failed primary, or "" if nothing suggests a failover."""
        primary = self.primary
        settings = primary.status.settings
        if len(self.members) < 2:
            return ""
        if self.monitoring and self.engine.monitor:
            return self.engine.monitor.title
        if name := self.engine.elected_by(settings) or failover_agent(primary.pod, self.engine):
            return name
        if self.client:
            return "the store"
        if self.operator:
            return f"the operator {self.operator.workload}"
        if self.owner:
            return f"the operator of {self.owner.name}"
        moved = (endpoint.host for endpoint in self.endpoints if endpoint.is_moved)
        return next((f"the program that points {host} at the primary" for host in moved), "")

    def facts(self) -> dict[str, str]:
        """Say what was found, by heading."""
        primary = self.primary
        settings = dict(primary.status.settings)
        if self.monitoring and self.monitoring.group and self.engine.monitor:
            settings |= self.engine.monitor.settings_of(self.monitoring.group)
        names = ", ".join(sorted(member.pod.name for member in self.members))
        container = self.container or "unknown"
        facts = {
            "engine": f"{self.engine.title}, port {primary.port}, container {container}",
            "members": f"{names} ({self.selector})",
            "primary": primary.pod.name if primary.status.role == "primary" else "",
            "writes to": "; ".join(endpoint.text for endpoint in self.endpoints),
            "login": f"{self.login.user or 'the default user'}, {self.login.source}",
            "TLS": self.login.tls.source if self.login.tls else "",
            "assumed": self._assumptions,
            "settings": ", ".join(f"{k}={v or '(empty)'}" for k, v in settings.items()),
            "durability": durability_of(self.engine, settings, len(self.members)),
            "owner": self.owner.name if self.owner else "",
            "operator": self.operator.text if self.operator else "",
        }
        if self.client:
            facts["engine"] = f"unknown, container {container}"
            facts |= {"client": self.client, "writes to": "", "login": "", "durability": ""}
        return {heading: text for heading, text in facts.items() if text}

    @property
    def _assumptions(self) -> str:
        if not isinstance(self.engine, Broker):
            return ""
        values = ", ".join(f"{name}={value}" for name, value in self.assumed.items())
        chosen = values and f", with {values} (--client-env gives your application's settings)"
        return f"a new {self.engine.holder} for each test{chosen}"

    def warnings(self) -> Iterator[str]:
        for endpoint in self.endpoints:
            if endpoint.replicas:
                yield (
                    f"the Service {endpoint.host} also leads to read-only replicas "
                    f"({', '.join(endpoint.replicas)}), which refuse the application's writes"
                )
        if self.owner and not self.operator:
            yield f"no operator of {self.owner.name} was found: name it with --operator"

    @property
    def unsettled(self) -> str:
        """Why a fault would come too early, or ""."""
        for member in self.members:
            if member.status.role == "peer" and not member.status.replicates:
                return f"{member.pod.name} has not joined its cluster"
            if (
                member.status.role == "peer"
                and member.status.lineage != self.primary.status.lineage
            ):
                return f"{member.pod.name} and {self.primary.pod.name} are in different clusters"
            if not member.status.replicates:
                return f"{member.pod.name} does not replicate from {self.primary.pod.name}"
        monitors = self.monitors
        title = self.engine.monitor_title
        if self.owner and len(monitors) < self.owner.monitors:
            wanted = f"{self.owner.name} asks for {self.owner.monitors} {title}s"
            return f"{wanted}, but {len(monitors)} monitor {self.primary.pod.name}"
        name = self.monitoring.group.name if self.monitoring and self.monitoring.group else ""
        for monitor in monitors:
            watch = next((watch for watch in monitor.watches if watch.name == name), None)
            if watch is None or watch.replicas < len(self.members) - 1:
                return f"the {title} in {monitor.pod.name} does not know all replicas"
            if watch.peers < len(monitors) - 1:
                return f"the {title} in {monitor.pod.name} does not know all {title}s"
        return ""


def choose_members(
    servers: Sequence[Server], wanted: str, routes: Sequence[Route] = (), *, is_one: bool = False
) -> list[Server]:
    """Return the members of one database, the primary first. Raises Invalid and NotReady.

    `wanted` is a workload, as NAME or NAMESPACE/NAME. `is_one`: all servers belong to it.
    """
    holding = [s for s in reversed(servers) if s.status.role not in ("monitor", "witness")]
    holding.sort(key=lambda server: _merit_of(server, routes))
    by_pod = {server.pod.key: server for server in holding if not server.is_proxy}
    workloads: dict[str, list[Server]] = {}
    for _, server in sorted(by_pod.items()):
        workloads.setdefault(server.workload, []).append(server)
    if not workloads:
        raise NotReady("only proxies and servers without data answer")
    databases = [list(by_pod.values())] if is_one else _databases(workloads, routes)
    databases = [sorted(members, key=lambda member: member.pod.key) for members in databases]
    if wanted:
        named = [d for d in databases if any(wanted in names_of(s.workload) for s in d)]
        if not named:
            raise Invalid(unknown("database", wanted, workloads))
        databases = named
    if len(databases) > 1:
        choices = (
            f"\n  {_name_of(d)} ({ENGINES[d[0].engine].title}, {_pods(d)})" for d in databases
        )
        problem = "there are several databases: add one to the command" + "".join(choices)
        led = sum(any(server.status.role != "replica" for server in d) for d in databases)
        # Replicas that have only just started may not follow their primary yet.
        raise Invalid(problem) if led > 1 else NotReady(problem)
    return _with_primary_first(databases[0])


def _merit_of(server: Server, routes: Sequence[Route]) -> tuple[bool, bool]:
    """Rank a broker's listeners: it takes our login, and an ordinary Service leads to it."""
    is_peer = server.status.role == "peer"
    return is_peer, is_peer and any(r.reached([server]) for r in routes if not r.is_headless)


def names_of(workload: str) -> tuple[str, str]:
    return workload, workload.partition("/")[2]


def _name_of(members: Sequence[Server]) -> str:
    return min(members, key=lambda member: member.status.role == "replica").workload


def _pods(members: Sequence[Server]) -> str:
    return f"{len(members)} pod{'s' * (len(members) != 1)}"


def _databases(
    workloads: Mapping[str, list[Server]], routes: Sequence[Route]
) -> list[list[Server]]:
    """Join each workload of replicas or peers to the database that they say they belong to."""
    databases = {name: list(servers) for name, servers in workloads.items()}
    for name in workloads:
        replicas = databases[name]
        if any(server.status.role not in ("replica", "peer") for server in replicas):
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
    primaries = (peer for peer in peers if peer.status.role in ("primary", "peer"))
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
        problem = f"{denied[0].pod.name} refuses the login ({redacted(denied[0].status.error)})"
        raise LoginRefused(f"{problem}: pass one with --user, --password and --database")
    if any(member.status.sharded for member in members):
        raise Invalid(
            f"{name} is sharded, and these tests need one primary with all data: write a scenario "
            "with your own client (docs/testing/clients.md)"
        )
    if all(member.status.role == "peer" for member in members):
        return list(members)
    primaries = [member.pod.name for member in members if member.status.role == "primary"]
    if len(primaries) != 1:
        state = f"several primaries ({', '.join(primaries)})" if primaries else "no primary"
        hint = SEPARATE if primaries else ""
        if primaries and (doubt := next((m.status.error for m in members if m.status.error), "")):
            hint = f", or writable replicas, since {doubt}"
        raise NotReady(f"{name} has {state}{hint}")
    return sorted(members, key=lambda member: member.status.role != "primary")


class LoginRefused(NotReady):
    """No login works. A server that has only just started may still be creating its users."""


def selector_of(
    pods: Sequence[PodInfo], selectors: Sequence[Mapping[str, str]], *, is_operated: bool = False
) -> str:
    """A label selector for the pods and their replacements.

    `selectors` are the `matchLabels` of their workloads. Operators' own kinds have none.
    An operator that numbers its workloads may give a replacement the next number.
    """
    if not all(selectors):
        shared = set.intersection(*(set(pod.labels.items()) for pod in pods))
        selectors = [{key: value for key, value in shared if not CHANGING_LABELS.search(key)}]
    shares_label = bool(set.intersection(*(set(selector.items()) for selector in selectors)))
    terms = []
    for key in sorted(set.intersection(*map(set, selectors))):
        values = sorted({selector[key] for selector in selectors})
        if len(values) == 1:
            terms.append(f"{key}={values[0]}")
        elif is_operated and shares_label and all(value[-1:].isdecimal() for value in values):
            terms.append(key)
        else:
            terms.append(f"{key} in ({','.join(values)})")
    if not terms:
        raise Invalid(f"{pods[0].name} shares no label with its peers: select them with --pods")
    return ",".join(terms)


def container_of(server: Server) -> str:
    """The container that runs the server, by its declared port or else by its name, or ""."""
    containers = server.pod.obj["spec"]["containers"]
    declaring = [
        container
        for container in containers
        if any(port["containerPort"] == server.port for port in container.get("ports") or ())
    ]
    engine = engine_named(server.engine)
    sidecars = f"{SIDECARS}|{engine.monitor_title.lower()}"
    plain = [container for container in containers if not re.search(sidecars, container["name"])]
    named = [container for container in plain if re.search(engine.programs, container["name"])]
    unique = (some for some in (declaring, containers, plain, named) if len(some) == 1)
    return next((str(some[0]["name"]) for some in unique), "")


def routes_of(
    services: Sequence[Obj], slices: Sequence[Obj], ports: Sequence[int] = ()
) -> list[Route]:
    """A headless Service that lists no port leads to each of these `ports`."""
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
        if not service["spec"].get("ports") and addresses:
            routes += (Route(service, port, port, addresses) for port in ports)
    # Of equal Services, applications usually get the one with an address and the plainest name.
    return sorted(routes, key=lambda route: (route.is_headless, len(meta.name(route.service))))


def refuse_unsupported(objects: Sequence[Obj]) -> None:
    """Raise Invalid if the objects run such an engine, and nothing suggests a supported one."""
    containers = [c for template in templates_in(objects) for c in template.spec["containers"]]
    keys = ("name", "image", "command", "args")
    programs = json.dumps([container.get(key) for container in containers for key in keys])
    ports = [port.get("containerPort") for c in containers for port in c.get("ports") or ()]
    custom = (obj for obj in objects if not by_gvk(obj["apiVersion"], obj["kind"]))
    kinds = [f"{obj['kind']} {obj['apiVersion']}" for obj in custom]
    # The operator of any other custom resource may yet create a supported database.
    if suggests_supported(programs, ports) or not all(map(unsupported_in, kinds)):
        return
    names = json.dumps([container.get(key) for container in containers for key in keys[:2]])
    if title := unsupported_in(" ".join([names, *kinds])):
        hint = "if a supported database runs here too, name it with --engine"
        raise Invalid(f"{advice_about(title)}; {hint}")
