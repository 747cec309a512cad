"""HTTP/1.1 over TLS for load generators: many connections, one thread.

CPU time used here is taken from the server, which runs on the same CPUs. So there are
no tasks and no threads, only non-blocking sockets and epoll.
"""

from __future__ import annotations

import contextlib
import select
import socket
import ssl
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import httptools

from raftkv.base.tls import verifying_context
from raftkv.bench.latency import summary

CHUNK = 256 * 1024
RECEIVED = memoryview(bytearray(CHUNK))
PLAIN = memoryview(bytearray(CHUNK + 64 * 1024))
"""Buffers shared by all connections, as allocating them would cost more than reading."""
WARM_UP_SECONDS = 1.0
JSON, PROTOBUF = "application/json", "application/vnd.kubernetes.protobuf"


class Target(NamedTuple):
    """An API server, and an administrator's credentials: a token, or a certificate with its key.

    `ca` and `certificate` are paths of PEM files.
    """

    host: str
    port: int
    ca: str
    token: str = ""
    certificate: str = ""

    def context(self) -> ssl.SSLContext:
        context = verifying_context(cafile=self.ca)
        if self.certificate:
            context.load_cert_chain(self.certificate)
        return context

    def headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.token}"} if self.token else {}

    def request(self, method: str, path: str, body: bytes = b"", accept: str = JSON) -> bytes:
        """The bytes of a request whose body is JSON."""
        identity = "".join(f"{name}: {value}\r\n" for name, value in self.headers().items())
        head = (
            f"{method} {path} HTTP/1.1\r\nHost: bench\r\nAccept: {accept}\r\n{identity}"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        return head.encode() + body


class Client:
    """One connection, with one request at a time.

    TLS works on buffers in memory, so that one read of the socket takes all available data.
    """

    def __init__(self, target: Target, context: ssl.SSLContext) -> None:
        self.sock = socket.create_connection((target.host, target.port))
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=target.host)
        while True:
            try:
                self._tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                self.sock.sendall(self._outgoing.read())
                self._receive()
        self.sock.sendall(self._outgoing.read())
        self.sock.setblocking(False)
        self.started = 0.0
        self.requests = 0
        self._body: list[bytes] = []
        self._complete = False
        self.on_body = self._body.append  # a callback of httptools
        self._parser = httptools.HttpResponseParser(self)

    def on_message_complete(self) -> None:
        self._complete = True

    def send(self, data: bytes) -> None:
        self.started = time.perf_counter()
        self.requests += 1
        self._body.clear()
        self._complete = False
        self._tls.write(data)
        out = memoryview(self._outgoing.read())
        while out:
            try:
                out = out[self.sock.send(out) :]
            except BlockingIOError:
                select.select((), (self.sock,), (), 0.1)

    def _receive(self) -> None:
        count = self.sock.recv_into(RECEIVED)
        if not count:
            raise ConnectionError("the server closed a connection")
        self._incoming.write(RECEIVED[:count])

    def read(self) -> memoryview:
        """All available data, valid until any client reads again. Raises ConnectionError."""
        size = 0
        try:
            self._receive()
            while self._incoming.pending:
                count: Any = self._tls.read(CHUNK, PLAIN[size:])  # a number, with a buffer
                if not count:
                    raise ConnectionError("the server closed a connection")
                size += count
        except (BlockingIOError, ssl.SSLWantReadError):
            pass
        return PLAIN[:size]

    def answered(self) -> bool:
        """Read more data. Returns whether the response is complete."""
        self._parser.feed_data(self.read())
        return self._complete

    def status(self) -> int:
        return int(self._parser.get_status_code())

    def body(self) -> bytes:
        return b"".join(self._body)


@contextlib.contextmanager
def open_clients(target: Target, count: int) -> Iterator[list[Client]]:
    context = target.context()
    with contextlib.ExitStack() as stack:
        clients = []
        for _ in range(count):
            clients.append(Client(target, context))
            stack.enter_context(clients[-1].sock)
        yield clients


Next = Callable[[Client, int], bytes | None]
"""Returns a client's next request, given the number of all earlier ones. None: there is none."""


def closed_loop(
    target: Target, count: int, next_request: Next, seconds: float = float("inf")
) -> dict[str, Any]:
    """Keep one request in flight on each of `count` connections, for `seconds` after a warm-up.

    Returns rate and latencies without the warm-up, the number of all `requests`, `errors` by
    status, and the body of the `last_error`.
    """
    latencies: list[float] = []
    errors: Counter[int] = Counter()
    last_error, sent = "", 0
    with open_clients(target, count) as idle, select.epoll() as poll:
        active = {client.sock.fileno(): client for client in idle}
        for number in active:
            poll.register(number, select.EPOLLIN)
        count_from = time.perf_counter() + WARM_UP_SECONDS
        end = count_from + seconds

        def proceed(client: Client) -> None:
            nonlocal sent
            request = next_request(client, sent) if time.perf_counter() < end else None
            if request is None:
                poll.unregister(active.pop(client.sock.fileno()).sock)
            else:
                sent += 1
                client.send(request)

        for client in idle:
            proceed(client)
        while active:
            for number, _ in poll.poll():
                client = active[number]
                if not client.answered():
                    continue
                now = time.perf_counter()
                if client.status() >= 300:
                    errors[client.status()] += 1
                    last_error = client.body()[:300].decode(errors="replace")
                elif count_from <= now <= end:
                    latencies.append(now - client.started)
                proceed(client)
    failed: dict[str, Any] = {"errors": dict(errors), "last_error": last_error} if errors else {}
    return {**summary(latencies, seconds), "requests": sent, **failed}
