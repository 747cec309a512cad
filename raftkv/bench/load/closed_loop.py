"""The load generator. Each virtual client always has one request in flight, or see `open_loop`.

Runs as a separate process (`python -m raftkv.bench.load.closed_loop`), so that it shares no
interpreter with what is measured. It uses the protocols directly (`raftkv.bench.load.protocols`),
as a task per client would cost more than the store. Each put or get is a separate request with its
own response.

Latency is measured from passing a request to the socket until its response is decoded. Requests
that end during the warm-up or after the measured time are not counted. The warm-up starts once all
connections are open, which takes several round trips.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import selectors
import ssl
import sys
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import attrs

from raftkv.base.duration import seconds_of
from raftkv.base.host import Address, parse_address
from raftkv.base.starvation import times_of
from raftkv.bench.children import tell
from raftkv.bench.latency import histogram
from raftkv.bench.load.open_loop import Schedule
from raftkv.bench.load.protocols import DIALECTS, Refused
from raftkv.bench.load.sockets import LoadSocket
from raftkv.bench.load.sources import KEY_BYTES, CheckedSource, Source, key_of, values
from raftkv.bench.processes import TlsFiles

WARM_UP_SECONDS = 1.0
RETRY_SECONDS = 0.002
PAUSE_SECONDS = 0.002
CONNECTING_SECONDS_MAX = 0.02
"""After reconnecting for this long, the load first reads the responses that have arrived."""
LONE_REQUESTS, LONE_SECONDS = 3, 0.1
"""The fastest of at least so many lone requests counts. More are sent within this time."""
LONE_REQUEST_SECONDS_MAX = 15.0
WARM_UP_REQUESTS = 4
"""With a distant store, the warm-up lasts at least as long as this many requests in a row."""


@attrs.frozen
class Plan:
    """The settings of a closed-loop load.

    Connections are spread over `endpoints`. With `follow`, a lost or refused connection moves to
    the next endpoint, and the summary lists the acknowledged puts.
    """

    store: str
    op: str
    endpoints: Sequence[Address]
    clients: int
    connections: int
    seconds: float
    value_bytes: int
    keys: int
    seed: int
    follow: bool = False
    key_bytes: int = KEY_BYTES
    rate: int = 0
    reads: float = 0.0
    prefix: str = ""
    tls: ssl.SSLContext | None = None
    watch: Sequence[Address] = ()
    """The address of the member that each watcher connects to."""
    token: str = attrs.field(default="", repr=False)


@attrs.define
class Load:
    """The result of a load.

    `latencies` are in seconds, in order of completion. `asked` counts all requests, including the
    warm-up. `moments` holds the time of each response, but only with `follow`.
    """

    plan: Plan
    counting_from: float
    latencies: list[float] = attrs.field(factory=list)
    asked: int = 0
    answered: int | None = None
    """The number of responses within the measured time, if `latencies` has other requests too."""
    errors: list[str] = attrs.field(factory=list)
    moments: list[float] = attrs.field(factory=list)
    acknowledged: dict[bytes, int] = attrs.field(factory=dict)
    sent: Counter[bytes] = attrs.field(factory=Counter)
    unloaded_seconds: float = 0.0
    """The latency of a lone request before a closed loop starts."""
    busy_share: float = 0.0
    """The share of the time in which the generator used a CPU or waited for one."""

    @property
    def counting_to(self) -> float:
        return self.counting_from + self.plan.seconds

    def summary(self) -> dict[str, Any]:
        return {
            "requests": len(self.latencies) if self.answered is None else self.answered,
            "requests_in_all": self.asked,
            "errors": self.errors[:3],
            "histogram_us": histogram(self.latencies),
            "pauses": pauses(self.moments),
            "acknowledged": {key.decode(): count for key, count in self.acknowledged.items()},
            "sent": {key.decode(): count for key, count in self.sent.items()},
            "unloaded_seconds": self.unloaded_seconds,
            "busy_share": self.busy_share,
        }


def pauses(moments: Sequence[float]) -> list[tuple[float, float]]:
    """Intervals of at least `PAUSE_SECONDS` without a response, as (begin, end)."""
    return [
        (begin, end)
        for begin, end in itertools.pairwise(sorted(moments))
        if end - begin >= PAUSE_SECONDS
    ]


class LoadConnection:
    """One connection with its share of the virtual clients."""

    def __init__(self, load: Load, source: Source, share: int, number: int) -> None:
        self._load = load
        self.source = source
        self._share = share
        self._number = number  # number of the next endpoint
        self._sent_at = [0.0] * share
        self.socket: LoadSocket | None = None

    def connect(self) -> None:
        """Connect to the next endpoint. Raises OSError."""
        plan = self._load.plan
        address = plan.endpoints[self._number % len(plan.endpoints)]
        self._number += 1
        self.socket = LoadSocket(address, plan.store, plan.tls, plan.token)

    def time_lone_request(self) -> float:
        """Send one request, and wait for its response. Raises Refused, OSError."""
        assert self.socket is not None
        began = time.monotonic()
        self._ask(self.socket, [0], began)
        with selectors.DefaultSelector() as selector:
            selector.register(self.socket, selectors.EVENT_READ)
            while selector.select(began + LONE_REQUEST_SECONDS_MAX - time.monotonic()):
                if answered := self.socket.receive():
                    self.source.answered(answered, time.monotonic())
                    return time.monotonic() - began
        raise Refused("no request was answered")

    def begin(self) -> LoadSocket:
        """Connect if necessary, and send each client's first request. Raises OSError."""
        if self.socket is None:
            self.connect()
        assert self.socket is not None
        self._ask(self.socket, list(range(self._share)), time.monotonic())
        return self.socket

    def waits(self, now: float) -> list[float]:
        """Return how long each client has been waiting for its response."""
        return [now - sent_at for sent_at in self._sent_at] if self.socket else []

    def _ask(self, socket: LoadSocket, clients: list[int], moment: float) -> None:
        if clients:
            sent_at = self._sent_at
            for client in clients:
                sent_at[client] = moment
            self._load.asked += len(clients)
            socket.ask(self.source.ask(clients))

    def go_on(self) -> None:
        """Handle received data. Answered clients send their next request. Raises Refused."""
        assert self.socket is not None
        answered = self.socket.receive()
        moment = time.monotonic()
        self.source.answered(answered, moment)
        load, sent_at = self._load, self._sent_at
        if load.counting_from <= moment < load.counting_to:
            load.latencies.extend([moment - sent_at[client] for client in answered])
        self._ask(self.socket, answered, moment)

    def close(self) -> None:
        if self.socket is not None:
            self.socket.close()
            self.socket = None


def generate(load: Load, started: Callable[[], None] = lambda: None) -> None:
    """Run the load until its time is over.

    The time spent on connecting postpones `load.counting_from`, which is final when `started` is
    called. This is a simple loop over sockets, as an event loop would cost more than the requests.
    """
    plan = load.plan
    warm_up = load.counting_from - time.monotonic()
    with contextlib.ExitStack() as stack:
        try:
            connections, watchers = _connect_all(load, stack)
            if not plan.rate:
                load.unloaded_seconds = _unloaded_seconds(connections[0])
        except (Refused, OSError) as error:
            load.errors.append(str(error))
            started()
            return
        warm_up = max(warm_up, WARM_UP_REQUESTS * load.unloaded_seconds)
        began = time.monotonic()
        busy_before = _busy_seconds()
        load.counting_from = began + warm_up
        started()
        try:
            (_open_loop if plan.rate else _closed_loop)(load, connections, watchers)
        except (Refused, OSError) as error:
            load.errors.append(str(error))
        load.busy_share = (_busy_seconds() - busy_before) / (time.monotonic() - began)


def _unloaded_seconds(connection: LoadConnection) -> float:
    times: list[float] = []
    while len(times) < LONE_REQUESTS or sum(times) < LONE_SECONDS:
        times.append(connection.time_lone_request())
    return min(times)


def _busy_seconds() -> float:
    return time.process_time() + times_of().waited


def _connect_all(
    load: Load, stack: contextlib.ExitStack
) -> tuple[list[LoadConnection], list[LoadSocket]]:
    """Open all connections at once, and start the watches. Raises OSError."""
    plan = load.plan

    def watch(address: Address) -> LoadSocket:
        socket = LoadSocket(address, plan.store, plan.tls, plan.token)
        stack.callback(socket.close)
        socket.watch(plan.prefix.encode() + key_of(0)[:6])
        return socket

    connections = [stack.enter_context(contextlib.closing(each)) for each in _connections(load)]
    with ThreadPoolExecutor(32) as pool:
        watchers = list(pool.map(watch, plan.watch))
        list(pool.map(LoadConnection.connect, connections))
    return connections, watchers


def _open_loop(
    load: Load, connections: Sequence[LoadConnection], watchers: Sequence[LoadSocket]
) -> None:
    schedule = Schedule(load.plan.rate, load.counting_from, load.counting_to)
    schedule.run([(each.socket, each.source) for each in connections if each.socket], watchers)
    load.latencies, load.asked = schedule.latencies, schedule.asked
    load.answered = schedule.answered_in_time


def _closed_loop(
    load: Load, connections: Sequence[LoadConnection], watchers: Sequence[LoadSocket]
) -> None:
    with selectors.DefaultSelector() as selector:
        for watcher in watchers:
            selector.register(watcher, selectors.EVENT_READ, watcher)
        _run_clients(load, deque(connections), selector)
    # A stall that outlasts the measurement would otherwise leave no trace in the latencies.
    load.answered, slowest = len(load.latencies), max(load.latencies, default=0.0)
    waits = [wait for each in connections for wait in each.waits(load.counting_to)]
    load.latencies += [wait for wait in waits if wait > slowest]


def _run_clients(
    load: Load, beginning: deque[LoadConnection], selector: selectors.BaseSelector
) -> None:
    """Run the clients until the end. With `follow`, a failed connection tries the next member."""

    def lost(connection: LoadConnection, error: Exception) -> None:
        if not load.plan.follow:
            raise error
        connection.close()
        beginning.append(connection)

    while (now := time.monotonic()) < load.counting_to:
        for _ in range(len(beginning)):
            connection = beginning.popleft()
            try:
                selector.register(connection.begin(), selectors.EVENT_READ, connection)
            except OSError as error:
                lost(connection, error)
            if time.monotonic() > now + CONNECTING_SECONDS_MAX:
                break
        for key, _ in selector.select(RETRY_SECONDS if beginning else load.counting_to - now):
            try:
                key.data.go_on() if isinstance(key.data, LoadConnection) else key.data.receive()
            except (Refused, OSError) as error:
                selector.unregister(key.fileobj)
                lost(key.data, error)


def _connections(load: Load) -> Iterator[LoadConnection]:
    plan = load.plan
    connections = plan.connections if plan.rate else min(plan.connections, plan.clients)
    for number in range(connections):
        share = plan.clients // connections + (number < plan.clients % connections)
        if plan.follow:  # all connections go to the leader first
            keys = range(number, plan.keys, connections)
            checked = CheckedSource(
                keys, plan.value_bytes, load.acknowledged, load.moments, load.sent
            )
            yield LoadConnection(load, checked, share, 0)
        else:
            yield LoadConnection(load, _source(plan, number, connections), share, number)


def _source(plan: Plan, number: int, connections: int) -> Source:
    content = [b""] if plan.op == "get" else values(plan.value_bytes, plan.seed)
    keys = range(number, plan.keys, connections)
    return Source(plan.op, keys, content, number, plan.key_bytes, plan.prefix.encode(), plan.reads)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m raftkv.bench.load.closed_loop", description=__doc__
    )
    add = parser.add_argument
    add("--store", choices=sorted(DIALECTS), default="raftkv")
    add("--op", choices=("put", "get", "kubernetes", "txn", "range", "keep_alive"), default="put")
    add(
        "--endpoints", required=True, metavar="HOST:PORT,...", help="the leader, or several members"
    )
    add("--clients", type=int, default=64)
    add("--connections", type=int, default=8)
    add("--seconds", type=seconds_of, default=10.0)
    add("--value-bytes", type=int, default=256)
    add("--key-bytes", type=int, default=KEY_BYTES)
    add("--keys", type=int, default=100_000)
    add("--seed", type=int, default=1)
    add("--follow", action="store_true", help="after a lost connection, try the next member")
    add("--rate", type=int, default=0)
    add("--reads", type=float, default=0.0)
    add("--prefix", default="")
    add("--tls", nargs=3, metavar=("CA", "CERTIFICATE", "KEY"))
    add("--watch", type=parse_address, action="append", default=[], metavar="HOST:PORT")
    add("--read-token", action="store_true", help="take a user's token from standard input")
    arguments = vars(parser.parse_args())
    if arguments.pop("read_token"):
        arguments["token"] = input()
    if arguments["tls"]:
        arguments["tls"] = TlsFiles(*arguments["tls"]).load(arguments["store"]).client
    endpoints = [parse_address(each) for each in arguments.pop("endpoints").split(",")]
    plan = Plan(endpoints=endpoints, **arguments)
    load = Load(plan, time.monotonic() + WARM_UP_SECONDS)
    generate(load, lambda: tell({"counting_from": load.counting_from}))
    tell(load.summary())
    return 0


if __name__ == "__main__":
    sys.exit(main())
