"""Finds the Services and monitors through which applications write to a database. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

import attrs

from k8slite.api import meta
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.interface import Monitor, Watch
from k8slite.lab.kits.database.fixes import POD_LABELS
from k8slite.lab.kits.database.suite.discovery import Endpoint, LoginRefused, Route, Server
from k8slite.lab.workloads import NotReady


def find_monitors(
    members: Sequence[Server], servers: Sequence[Server], routes: Sequence[Route], name: str = ""
) -> Endpoint | None:
    """Find the monitors that watch the primary. Raises Invalid and NotReady."""
    primary = members[0]
    monitor = ENGINES[primary.engine].monitor
    if monitor is None:
        if name:
            raise Invalid(f"--sentinel-group: {ENGINES[primary.engine].title} has no monitors")
        return None
    others = [s for s in servers if s.engine == primary.engine and s not in members]
    group, monitors = _monitored_group(monitor, members, others, routes, name)
    for server in others if len(members) > 1 and not name else ():
        # Operators start monitors with a placeholder, and name the primary later.
        is_idle = all(watch.is_idle for watch in server.watches)
        is_related = not monitors or server.workload == monitors[0].workload
        if server.status.role == "monitor" and server not in monitors and is_idle and is_related:
            raise NotReady(
                f"the {monitor.title} in {server.pod.name} does not monitor {primary.pod.name}"
            )
    if not group:
        return None
    found = Endpoint(port=monitors[0].port, group=group, monitors=monitors)
    if fitting := [route for route in routes if route.reached(monitors)]:
        route = max(fitting, key=lambda route: len(route.reached(monitors)))
        return attrs.evolve(found, host=_host_of(route, primary), port=route.client_port)
    if {server.pod for server in monitors} <= {member.pod for member in members}:
        return found
    return attrs.evolve(found, host=",".join(server.pod.ip for server in monitors))


def choose_endpoints(
    members: Sequence[Server],
    servers: Sequence[Server],
    routes: Sequence[Route],
    monitoring: Endpoint | None = None,
    service: str = "",
) -> list[Endpoint]:
    """List where writes go. `service` is NAME[:PORT] from a flag. Raises Invalid."""
    primary = members[0]
    others = [s for s in servers if s.engine == primary.engine and s not in members]
    monitors = monitoring.monitors if monitoring else ()

    def endpoint_of(route: Route) -> Endpoint:
        host = _host_of(route, primary)
        if monitoring and route.reached(monitors):
            return attrs.evolve(monitoring, host=host, port=route.client_port)
        replicas = [m.pod.name for m in route.reached(members) if m not in _writable(members)]
        is_moved = _is_moved(route, members)
        return Endpoint(host=host, port=route.client_port, replicas=replicas, is_moved=is_moved)

    if service:
        return [endpoint_of(_named_route(service, routes, [*monitors, *members, *others]))]
    found = [monitoring] if monitoring else []
    found += map(endpoint_of, _distinct(_write_routes(members, others, routes)))
    # Such a proxy may also be one for reads, so it is only the last resort.
    spreading = [s for s in others if s.is_proxy and _answers_for(s, members)]
    guessed = [endpoint_of(route) for route in routes if route.reached(spreading)]
    return found or guessed[:1] or [Endpoint(port=primary.port)]


def _host_of(route: Route, primary: Server) -> str:
    return f"{meta.name(route.service)}.{primary.pod.namespace}"


def _selector_of(route: Route) -> Mapping[str, str]:
    return route.service["spec"].get("selector") or {}


def _is_moved(route: Route, members: Sequence[Server]) -> bool:
    """Whether a program points this Service at the primary, by a role label or its endpoints."""
    primary = members[0]
    siblings = [member for member in members[1:] if member.workload == primary.workload]
    is_for_primary = route.addresses == {primary.pod.ip}
    return bool(siblings) and is_for_primary and POD_LABELS.isdisjoint(_selector_of(route))


def _distinct(routes: Iterator[Route]) -> list[Route]:
    """Keep the first of the Services that select the same pods and port."""
    found: dict[object, Route] = {}
    for route in routes:
        selection = frozenset(_selector_of(route).items()) or meta.name(route.service)
        found.setdefault((selection, route.target_port), route)
    return list(found.values())


def _writable(members: Sequence[Server]) -> Sequence[Server]:
    primary = members[0]
    is_shared = ENGINES[primary.engine].writes_anywhere(primary.status.settings)
    return members if is_shared else [primary]


def _named_route(service: str, routes: Sequence[Route], servers: Sequence[Server]) -> Route:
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
    writable = _writable(members)
    wanted = {member.pod.ip for member in writable}
    pinned = [route for route in routes if not POD_LABELS.isdisjoint(_selector_of(route))]
    # If the replicas have Services of their own, that of the primary is not meant to follow.
    per_pod = pinned if any(route.reached(members[1:]) for route in pinned) else []
    direct = [
        r for r in routes if r.addresses == wanted and r.reached(writable) and r not in per_pod
    ]
    proxies = [server for server in others if server.is_proxy]

    def takes_writes(proxy: Server) -> bool:
        if ENGINES[proxy.engine].writes_anywhere(proxy.status.settings):
            return _answers_for(proxy, members)
        lineages = {proxy.status.lineage, members[0].status.lineage} - {""}
        return proxy.status.role == "primary" and len(lineages) < 2

    yield from (route for route in direct if not route.is_headless)
    for route in routes:
        if (reached := route.reached(proxies)) and all(map(takes_writes, reached)):
            yield route
    yield from direct


def _answers_for(proxy: Server, members: Collection[Server]) -> bool:
    """Whether a proxy leads to a member. Some answer a query from any of them."""
    names = {name for member in members for name in (member.pod.ip, member.pod.name)}
    is_spreading = ENGINES[proxy.engine].has_spreading_proxies(proxy.status.settings)
    return is_spreading and bool(names & {proxy.status.address, proxy.status.hostname})


def _monitored_group(
    monitor: Monitor,
    members: Sequence[Server],
    others: Sequence[Server],
    routes: Sequence[Route],
    name: str,
) -> tuple[Watch | None, list[Server]]:
    """Find the group of the primary, and its monitors. Raises Invalid and NotReady."""
    primary = members[0].pod
    addresses = {primary.ip}
    addresses.update(
        r.service["spec"].get("clusterIP") for r in routes if r.addresses == {primary.ip}
    )
    pods = {member.pod for member in members}

    def fits(server: Server, group: Watch) -> bool:
        if name:
            return group.name == name
        is_sidecar = server.pod in pods and len(server.watches) == 1
        return (
            is_sidecar or group.primary in addresses or group.primary.split(".")[0] == primary.name
        )

    found = [(s, group) for s in others for group in s.watches if fits(s, group)]
    if name and not found:
        known = dict.fromkeys(group.name for s in others for group in s.watches)
        raise Invalid(f"--sentinel-group: {unknown('group', name, known)}")
    for server in others if not found else ():
        if server.pod in pods and server.status.role == "denied":
            hint = f"pass its password with --client-env {monitor.password_variable}=..."
            raise LoginRefused(f"port {server.port} of {server.pod.name} refuses the login: {hint}")
    return found[0][1] if found else None, [server for server, _ in found]
