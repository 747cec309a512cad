"""The load generator. Each virtual client always has one request in flight, or see `open_loop`.

Runs as a separate process (`python -m raftkv.bench.load.closed_loop`), so that it shares no
interpreter with what is measured. It uses the protocols directly (`raftkv.bench.load.protocols`),
as a task per client would cost more than the store. Each put or get is a separate request with its
own response.

Latency is measured from passing a request to the socket until its response is decoded. Requests
that end during the warm-up or after the measured time are not counted.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import selectors
import ssl
import sys
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any

import attrs

from raftkv.base.duration import seconds_of
from raftkv.base.host import Address, parse_address
from raftkv.bench.children import tell
from raftkv.bench.latency import histogram
from raftkv.bench.load.open_loop import Schedule
from raftkv.bench.load.protocols import DIALECTS, Refused
from raftkv.bench.load.sockets import LoadSocket
from raftkv.bench.load.sources import KEY_BYTES, CheckedSource, Source, key_of, values
from raftkv.bench.processes import TlsFiles

__all__ = ["Load", "Plan", "generate", "pauses"]

WARM_UP_SECONDS = 1.0
RETRY_SECONDS = 0.002
PAUSE_SECONDS = 0.002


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
    """The number of responses within the measured time; only for a load on a schedule."""
    errors: list[str] = attrs.field(factory=list)
    moments: list[float] = attrs.field(factory=list)
    acknowledged: dict[bytes, int] = attrs.field(factory=dict)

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
        self._source = source
        self._share = share
        self._number = number  # number of the next endpoint
        self._sent_at = [0.0] * share
        self.socket: LoadSocket | None = None

    def begin(self) -> LoadSocket:
        """Connect to the next endpoint, and send each client's first request. Raises OSError."""
        plan = self._load.plan
        address = plan.endpoints[self._number % len(plan.endpoints)]
        self._number += 1
        self.socket = LoadSocket(address, plan.store, plan.tls, plan.token)
        self._ask(self.socket, list(range(self._share)), time.monotonic())
        return self.socket

    def _ask(self, socket: LoadSocket, clients: list[int], moment: float) -> None:
        if clients:
            sent_at = self._sent_at
            for client in clients:
                sent_at[client] = moment
            self._load.asked += len(clients)
            socket.ask(self._source.ask(clients))

    def go_on(self) -> None:
        """Handle received data. Answered clients send their next request. Raises Refused."""
        assert self.socket is not None
        answered, moment = self.socket.receive(), time.monotonic()
        self._source.answered(answered, moment)
        load, sent_at = self._load, self._sent_at
        if load.counting_from <= moment < load.counting_to:
            load.latencies.extend([moment - sent_at[client] for client in answered])
        self._ask(self.socket, answered, moment)

    def close(self) -> None:
        if self.socket is not None:
            self.socket.close()


def generate(load: Load) -> None:
    """Run the load until its time is over.

    This is a simple loop over sockets, as an event loop would cost more than the requests.
    """
    plan = load.plan
    with contextlib.ExitStack() as stack:

        def connect(address: Address) -> LoadSocket:
            return stack.enter_context(
                contextlib.closing(LoadSocket(address, plan.store, plan.tls, plan.token))
            )

        try:
            watchers = [connect(address) for address in plan.watch]
            for watcher in watchers:
                watcher.watch(plan.prefix.encode() + key_of(0)[:6])
            if plan.rate:
                sockets = map(connect, itertools.cycle(plan.endpoints))
                sources = [_source(plan, n, plan.connections) for n in range(plan.connections)]
                schedule = Schedule(plan.rate, load.counting_from, load.counting_to)
                schedule.run([(next(sockets), source) for source in sources], watchers)
                load.latencies, load.asked = schedule.latencies, schedule.asked
                load.answered = schedule.answered_in_time
            else:
                _closed_loop(load, watchers, stack)
        except (Refused, OSError) as error:
            load.errors.append(str(error))


def _closed_loop(load: Load, watchers: Sequence[LoadSocket], stack: contextlib.ExitStack) -> None:
    """Run the clients until the end. With `follow`, a failed connection tries the next member."""
    selector = stack.enter_context(selectors.DefaultSelector())
    for watcher in watchers:
        selector.register(watcher, selectors.EVENT_READ, watcher)
    beginning = deque(stack.enter_context(contextlib.closing(each)) for each in _connections(load))

    def lost(connection: LoadConnection, error: Exception) -> None:
        if not load.plan.follow:
            raise error
        connection.close()
        beginning.append(connection)

    while (now := time.monotonic()) < load.counting_to:
        for connection in [beginning.popleft() for _ in range(len(beginning))]:
            try:
                selector.register(connection.begin(), selectors.EVENT_READ, connection)
            except OSError as error:
                lost(connection, error)
        for key, _ in selector.select(RETRY_SECONDS if beginning else load.counting_to - now):
            try:
                key.data.go_on() if isinstance(key.data, LoadConnection) else key.data.receive()
            except (Refused, OSError) as error:
                selector.unregister(key.fileobj)
                lost(key.data, error)


def _connections(load: Load) -> Iterator[LoadConnection]:
    plan = load.plan
    connections = min(plan.connections, plan.clients)
    for number in range(connections):
        share = plan.clients // connections + (number < plan.clients % connections)
        if plan.follow:  # all connections go to the leader first
            keys = range(number, plan.keys, connections)
            checked = CheckedSource(keys, plan.value_bytes, load.acknowledged, load.moments)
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
    add("--op", choices=("put", "get", "kubernetes"), default="put")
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
    tell({"counting_from": load.counting_from})
    generate(load)
    tell(load.summary())
    return 0


if __name__ == "__main__":
    sys.exit(main())
