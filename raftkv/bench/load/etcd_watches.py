"""A load of many watches on one key, and of puts to that key, through etcd's API.

Runs as a separate process. Each connection has one stream of watches. A value begins with the time
at which its put was sent, so an event's delay includes the commit. No watch may miss an event.
"""

from __future__ import annotations

import argparse
import contextlib
import selectors
import socket
import struct
import sys
import time
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

import attrs

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import split_messages
from raftkv.base.host import Address, parse_address
from raftkv.bench.children import tell
from raftkv.bench.latency import histogram
from raftkv.bench.load import grpc_frames, protobuf
from raftkv.bench.load.protocols import Refused
from raftkv.bench.load.sockets import CHUNK_BYTES, CONNECT_SECONDS, LoadSocket

KEY: Final = b"bench-watched"
STAMP: Final = struct.Struct("d")
VALUE_BYTES: Final = 256
PUTS_IN_FLIGHT: Final = 10
PATIENCE_SECONDS: Final = 60.0
"""The load fails if nothing arrives for this long."""
WatchResponse: Final = MESSAGES["WatchResponse"]


class WatchStream:
    """One connection with a stream of watches. All methods raise OSError, Refused and Broken."""

    def __init__(self, address: Address, watches: int) -> None:
        self.created = 0
        self.events = Counter[int]()  # by watch id
        self.delays: list[float] = []
        self._buffer = bytearray()
        self._grpc = grpc_frames.Connection(on_data=self._buffer.extend)
        self._socket = socket.create_connection(address, CONNECT_SECONDS)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        create = protobuf.field(1, protobuf.field(1, KEY))
        stream = self._grpc.open_stream(b"/etcdserverpb.Watch/Watch", [create] * watches)
        self._socket.sendall(self._grpc.begin() + stream)

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()

    def receive(self) -> int:
        """Read once, and return the number of new events."""
        data = self._socket.recv(CHUNK_BYTES)
        ended, back = self._grpc.take(data)
        if ended or not data:
            raise Refused("the server ended a stream of watches")
        self._socket.sendall(back)
        now = time.monotonic()
        before = len(self.delays)
        for response in map(WatchResponse.FromString, split_messages(self._buffer)):
            if response.canceled:
                raise Refused(f"a watch was canceled: {response.cancel_reason}")
            self.created += response.created
            self.events[response.watch_id] += len(response.events)
            self.delays += [now - STAMP.unpack_from(event.kv.value)[0] for event in response.events]
        return len(self.delays) - before


@attrs.define
class Writer:
    """Sends a number of puts: `rate` per second, or as fast as they are answered if that is 0."""

    socket: LoadSocket
    puts: int
    rate: float
    began: float = attrs.field(factory=time.monotonic)
    _sent: int = 0
    _idle: list[int] = attrs.field(factory=lambda: list(range(PUTS_IN_FLIGHT)))

    def send_due(self) -> float:
        """Send the puts that are due, and return the seconds until there is more to do."""
        while self._idle and self._sent < self.puts:
            now = time.monotonic()
            due = self.began + self._sent / self.rate if self.rate else now
            if due > now:
                return due - now
            # A put that is late counts from its scheduled time, so that no stall is hidden.
            value = STAMP.pack(due).ljust(VALUE_BYTES, b"x")
            self.socket.ask([(self._idle.pop(), ("put", KEY, value))])
            self._sent += 1
        return PATIENCE_SECONDS

    def receive(self) -> int:
        self._idle += self.socket.receive()
        return 0


def generate(
    endpoints: Sequence[Address], streams: int, per_stream: int, puts: int, rate: float
) -> dict[str, Any]:
    """Run the load, and summarize it. Raises OSError, Refused, Broken."""
    with contextlib.ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        watchers = []
        for number in range(streams):
            watcher = WatchStream(endpoints[number % len(endpoints)], per_stream)
            stack.callback(watcher.close)
            selector.register(watcher, selectors.EVENT_READ, watcher)
            watchers.append(watcher)
            while watcher.created < per_stream:
                watcher.receive()
        writer = Writer(LoadSocket(endpoints[0], "etcd", None), puts, rate)
        stack.callback(writer.socket.close)
        selector.register(writer.socket, selectors.EVENT_READ, writer)
        cpu_before = time.process_time()
        _deliver(selector, writer, streams * per_stream * puts)
        seconds = time.monotonic() - writer.began
        busy_share = (time.process_time() - cpu_before) / seconds
    if any(count != puts for watcher in watchers for count in watcher.events.values()):
        raise Refused("a watch has missed or repeated an event")
    delays = [delay for watcher in watchers for delay in watcher.delays]
    return {
        "events_per_second": len(delays) / seconds,
        "histogram_us": histogram(delays),
        "busy_share": busy_share,
    }


def _deliver(selector: selectors.BaseSelector, writer: Writer, missing: int) -> None:
    while missing > 0:
        seconds = writer.send_due()
        ready = selector.select(seconds)
        if not ready and seconds == PATIENCE_SECONDS:
            raise Refused(f"{missing} events did not arrive within {PATIENCE_SECONDS:g} s")
        missing -= sum(key.data.receive() for key, _ in ready)


def main() -> int:
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    add = parser.add_argument
    add("endpoints", type=parse_address, nargs="+", metavar="HOST:PORT")
    add("--streams", type=int, default=10)
    add("--per-stream", type=int, default=100, help="watches on each stream")
    add("--puts", type=int, default=300)
    add("--rate", type=float, default=0.0, help="puts per second (default: no limit)")
    try:
        tell(generate(**vars(parser.parse_args())))
    except (OSError, Refused, grpc_frames.Broken) as error:
        tell({"failed": f"the watch load failed: {error}"})
    return 0


if __name__ == "__main__":
    sys.exit(main())
