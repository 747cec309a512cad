"""Writes through each of a database's endpoints, on kept and on new connections."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from k8slite.grammar.fields import TEXT, Invalid, integer, list_of, option, record
from k8slite.lab.engines.interface import Monitor
from k8slite.lab.journal.application_records import EndpointFailed, WriteEndpoint
from k8slite.lab.kits.database.failovers import is_steady
from k8slite.lab.workloads.application.options import ClientProgram
from k8slite.lab.workloads.application.pool import NO_POD, Client, Pool, Route
from k8slite.lab.workloads.application.protocol import Answer
from raftkv.base.starvation import stretched

PAUSE_SECONDS: Final = 0.5
LAST_PAUSE_SECONDS: Final = 0.1
"""The pause while the end of the run waits for enough new connections."""
START_SECONDS: Final = 20.0
STEADY_SECONDS: Final = 60.0
"""How long after healing an endpoint may take to lead to the primary."""
LAST_SECONDS: Final = 10.0
"""The least time that the endpoints get at the end, however long the recovery took."""


@attrs.frozen(kw_only=True)
class Endpoint:
    """A further address to which applications send their writes."""

    host: str = option(TEXT, "a Service or an address")
    port: int = option(integer(0, 65535), "its port (default: the members' port)", 0)
    sentinel_group: str = option(TEXT, "if it is a Sentinel, the name of the monitored group", "")


_ENDPOINT: Final = record(Endpoint, short="host")
HOST_AND_PORT: Final = re.compile(r"(?:([^:\[\]]+)|\[([\w:.]+)\]):(\d{1,5})")


def _read_endpoint(value: Any) -> Endpoint:
    endpoint: Endpoint = _ENDPOINT.read(value)
    if not (found := HOST_AND_PORT.fullmatch(endpoint.host)):
        return endpoint
    if endpoint.port not in (0, int(found[3])):
        raise Invalid(f"has the port {found[3]}, but `port` is {endpoint.port}", "host")
    port = integer(1, 65535).read(int(found[3]))
    return attrs.evolve(endpoint, host=found[1] or found[2], port=port)


ENDPOINTS: Final = list_of(attrs.evolve(_ENDPOINT, read=_read_endpoint))


def settings_of(client: ClientProgram, others: Sequence[Endpoint]) -> list[Mapping[str, str]]:
    """The client's variables for each endpoint, beginning with its own."""
    own = dict(client.env)
    monitor = client.engine.monitor
    if monitor and client.use == monitor.client:
        own = {**monitor.own_env(), **own}
    member_port = own.get("CLIENT_MEMBER_PORT") or own.get("CLIENT_PORT", "")
    settings: list[Mapping[str, str]] = [own]
    for endpoint in others:
        group = endpoint.sentinel_group
        port = endpoint.port or (monitor.port if monitor and group else member_port)
        env = {"CLIENT_HOST": endpoint.host, "CLIENT_PORT": str(port)}
        settings.append(env | monitor.endpoint_env(group) if monitor else env)
    return settings


def _named(
    settings: Sequence[Mapping[str, str]], monitor: Monitor | None
) -> Iterator[tuple[str, str, str]]:
    """The `name`, `host` and `monitor_host` of each `WriteEndpoint`."""
    hosts = [env.get("CLIENT_HOST", "") for env in settings]
    for host, env in zip(hosts, settings, strict=True):
        if monitor and monitor.is_asked(env):
            yield f"{monitor.title} at {host}" if host else monitor.title, "", host
        elif host and hosts.count(host) > 1 and env.get("CLIENT_PORT"):
            yield f"{host}:{env['CLIENT_PORT']}", host, ""
        else:
            yield host or "the pods", host, ""


@attrs.define
class Endpoints:
    """Runs the clients that the load lacks: it only keeps connections, to its first endpoint.

    Each kind runs beside every member, so that some are on each side of a partition.
    """

    _pool: Pool
    _settings: Sequence[Mapping[str, str]]
    _monitor: Monitor | None = None
    takes_writes: Callable[[str], bool] = lambda pod: True
    """Whether to write beside a pod now. A client that uses only its own pod may need a leader."""
    _routes: list[Route] = attrs.Factory(list)
    _served: set[Route] = attrs.Factory(set)
    _outcomes: dict[str, list[bool]] = attrs.Factory(dict)
    """By endpoint, whether each new connection since the healing has succeeded."""
    _errors: dict[str, str] = attrs.Factory(dict)
    _healed: float | None = None
    _is_ending: bool = False
    _stop: trio.Event = attrs.Factory(trio.Event)
    _running: trio.Lock = attrs.Factory(trio.Lock)

    def prepare(self) -> None:
        journal = self._pool.journal
        names = _named(self._settings, self._monitor)
        for (name, host, monitor_host), env in zip(names, self._settings, strict=True):
            journal.write(WriteEndpoint(journal.now(), self._pool.load, name, host, monitor_host))
            variables = tuple((key, value) for key, value in env.items() if value)
            if self._routes:
                self._routes.append(Route(name, variables))
            self._routes.append(Route(name, (*variables, ("K8SLITE_ANEW", "1")), anew=True))
            self._outcomes[name] = []

    async def write_through_each(self, write: Callable[[Client], Awaitable[Answer]]) -> None:
        """Keep writing until `stop`."""
        served: set[str] = set()
        async with self._running, trio.open_nursery() as nursery:
            while not self._stop.is_set():
                for pod in set(self._pool.pods) - served:
                    served.add(pod)
                    for route in self._routes:
                        nursery.start_soon(self._keep_writing, pod, route, write)
                with trio.move_on_after(PAUSE_SECONDS):
                    await self._stop.wait()

    async def _keep_writing(
        self, pod: str, route: Route, write: Callable[[Client], Awaitable[Answer]]
    ) -> None:
        client = self._pool.through(pod, route)
        while not self._stop.is_set():
            if pod in self._pool.pods and self.takes_writes(pod):
                self._saw(route, await write(client))
            is_awaited = self._is_ending and not is_steady(self._outcomes[route.endpoint])
            with trio.move_on_after(
                LAST_PAUSE_SECONDS if is_awaited and route.anew else PAUSE_SECONDS
            ):
                await self._stop.wait()

    def _saw(self, route: Route, answer: Answer) -> None:
        is_ok = answer.outcome == "ok"
        if is_ok:
            self._served.add(route)
        if not route.anew or answer.error == NO_POD:
            return
        if self._healed is not None:
            self._outcomes[route.endpoint].append(is_ok)
        if not is_ok and self._errors.get(route.endpoint) != answer.reason:
            self._errors[route.endpoint] = answer.reason
            journal = self._pool.journal
            journal.write(
                EndpointFailed(journal.now(), self._pool.load, route.endpoint, answer.reason)
            )

    async def wait_until_started(self) -> None:
        """Wait for a write on each route, so that no client's start counts as an outage."""
        with trio.move_on_after(stretched(START_SECONDS)):
            while not self._served.issuperset(self._routes):
                await trio.sleep(LAST_PAUSE_SECONDS)

    def saw_healing(self) -> None:
        self._healed = trio.current_time()

    async def stop(self) -> None:
        """Wait until all endpoints serve new connections, and then for the calls in flight."""
        self._is_ending = True
        if self._healed is not None:
            left = self._healed + STEADY_SECONDS - trio.current_time()
            with trio.move_on_after(stretched(max(left, LAST_SECONDS))):
                while not all(map(is_steady, self._outcomes.values())):
                    await trio.sleep(LAST_PAUSE_SECONDS)
        self._stop.set()
        async with self._running:
            pass
