"""A closed-loop load generator: each virtual client always has one request in flight.

Runs as a separate process (`python -m raftkv.bench.load.closed_loop`), so that it shares no
interpreter with what is measured. It uses the protocols directly (`raftkv.bench.load.protocols`),
as a task per client would cost more than the store. Each put or get is a separate request with its
own response.

Latency is measured from passing a request to the socket until its response is decoded. Requests
that end during the warm-up or after the measured time are not counted.
"""

from __future__ import annotations

import argparse
import itertools
import selectors
import socket
import sys
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any

import attrs

from raftkv.base.host import Address, parse_address
from raftkv.bench.children import tell
from raftkv.bench.latency import histogram
from raftkv.bench.load.protocols import DIALECTS, Refused
from raftkv.bench.load.sources import KEY_BYTES, CheckedSource, Source, values

__all__ = ["Load", "Plan", "generate", "pauses"]

CHUNK_BYTES = 64 * 1024
WARM_UP_SECONDS = 1.0
RETRY_SECONDS = 0.002
PAUSE_SECONDS = 0.002


@attrs.frozen
class Plan:
    """The load. `endpoints`: connections are distributed over them. `follow`: a connection that is
    lost or refused continues at the next endpoint, and the summary has the acknowledged puts."""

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


@attrs.define
class Load:
    """The result of a load. `latencies`: in seconds, in order of completion. `asked`: all requests,
    including the warm-up. `moments`: times of responses, only with `follow`."""

    plan: Plan
    counting_from: float
    latencies: list[float] = attrs.field(factory=list)
    asked: int = 0
    errors: list[str] = attrs.field(factory=list)
    moments: list[float] = attrs.field(factory=list)
    acknowledged: dict[bytes, int] = attrs.field(factory=dict)

    @property
    def counting_to(self) -> float:
        return self.counting_from + self.plan.seconds

    def summary(self) -> dict[str, Any]:
        return {
            "requests": len(self.latencies),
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
        self.socket = socket.socket()

    def begin(self) -> None:
        """Connect to the next endpoint, and send each client's first request. Raises OSError."""
        endpoints = self._load.plan.endpoints
        address = endpoints[self._number % len(endpoints)]
        self._number += 1
        self.socket.close()
        self.socket = socket.create_connection((address.host, address.port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._dialect = DIALECTS[self._load.plan.store]()
        self._ask(self._dialect.begin(), list(range(self._share)), time.monotonic())

    def _ask(self, back: bytes, clients: list[int], moment: float) -> None:
        if clients:
            sent_at = self._sent_at
            for client in clients:
                sent_at[client] = moment
            self._load.asked += len(clients)
            back += self._dialect.ask(self._source.ask(clients))
        if back:
            self.socket.sendall(back)

    def go_on(self) -> None:
        """Handle received data. Answered clients send their next request. Raises Refused."""
        data = self.socket.recv(CHUNK_BYTES)
        if not data:
            raise Refused("the server closed the connection")
        moment = time.monotonic()
        answered, back = self._dialect.take(data)
        self._source.answered(answered, moment)
        load, sent_at = self._load, self._sent_at
        if load.counting_from <= moment < load.counting_to:
            load.latencies.extend([moment - sent_at[client] for client in answered])
        self._ask(back, answered, moment)


def generate(load: Load) -> None:
    """Run the load until its time is over.

    This is a simple loop over sockets, as an event loop would cost more than the requests. With
    `follow`, connections that fail are opened to one member after the other until one answers.
    """
    with selectors.DefaultSelector() as selector:
        beginning = deque(_conversations(load))
        try:
            while (now := time.monotonic()) < load.counting_to:
                for _ in range(len(beginning)):
                    conversation = beginning.popleft()
                    try:
                        conversation.begin()
                        selector.register(conversation.socket, selectors.EVENT_READ, conversation)
                    except OSError as error:
                        _lost(load, conversation, beginning, error)
                for key, _ in selector.select(
                    RETRY_SECONDS if beginning else load.counting_to - now
                ):
                    try:
                        key.data.go_on()
                    except (Refused, OSError) as error:
                        selector.unregister(key.fileobj)
                        _lost(load, key.data, beginning, error)
                if not (beginning or selector.get_map()):
                    return  # all have failed
        finally:
            for key in selector.get_map().values():
                key.data.socket.close()


def _conversations(load: Load) -> Iterator[LoadConnection]:
    plan = load.plan
    content = values(plan.value_bytes, plan.seed) if plan.op == "put" else [b""]
    connections = min(plan.connections, plan.clients)
    for number in range(connections):
        share = plan.clients // connections + (number < plan.clients % connections)
        keys = range(number, plan.keys, connections)
        if plan.follow:  # all connections go to the leader first
            checked = CheckedSource(keys, plan.value_bytes, load.acknowledged, load.moments)
            yield LoadConnection(load, checked, share, 0)
        else:
            source = Source(plan.op, keys, content, number, plan.key_bytes)
            yield LoadConnection(load, source, share, number)


def _lost(
    load: Load, conversation: LoadConnection, beginning: deque[LoadConnection], error: Exception
) -> None:
    conversation.socket.close()
    if load.plan.follow:
        beginning.append(conversation)
    else:
        load.errors.append(str(error))


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m raftkv.bench.load.closed_loop", description=__doc__
    )
    add = parser.add_argument
    add("--store", choices=sorted(DIALECTS), default="raftkv")
    add("--op", choices=("put", "get"), default="put")
    add(
        "--endpoints", required=True, metavar="HOST:PORT,...", help="the leader, or several members"
    )
    add("--clients", type=int, default=64)
    add("--connections", type=int, default=8)
    add("--seconds", type=float, default=10.0)
    add("--value-bytes", type=int, default=256)
    add("--key-bytes", type=int, default=KEY_BYTES)
    add("--keys", type=int, default=100_000)
    add("--seed", type=int, default=1)
    add("--follow", action="store_true", help="after a lost connection, try the next member")
    arguments = vars(parser.parse_args())
    endpoints = [parse_address(each) for each in arguments.pop("endpoints").split(",")]
    plan = Plan(endpoints=endpoints, **arguments)
    load = Load(plan, time.monotonic() + WARM_UP_SECONDS)
    tell({"counting_from": load.counting_from})
    generate(load)
    tell(load.summary())
    return 0


if __name__ == "__main__":
    sys.exit(main())
