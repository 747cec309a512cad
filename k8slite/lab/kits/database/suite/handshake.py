"""Tells which database protocol each port of its pod speaks. It needs no client library.

It runs beside a pod like a client, and answers `{"f": "handshake", "value": [PORT, ...]}`.
"""

import contextlib
import json
import os
import socket
import ssl
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TypeVar

from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import Ask, Engine

T = TypeVar("T")

TIMEOUT = 2.0
GREETING_SECONDS = 0.5
PORTS = {engine.port: engine.name for engine in ENGINES.values()}
PORTS |= {engine.monitor.port: engine.name for engine in ENGINES.values() if engine.monitor}
TLS = "tls"
UPGRADES = {f"{name} with {TLS}": name for name in ENGINES}
"""The engine of a port that greets in plain text, and then requires TLS."""
REFUSALS = {f"refusing {name}": e.refusal for name, e in ENGINES.items() if e.refusal}
"""Why a port that speaks a known protocol cannot be tested."""


def exchange(address: tuple[str, int], request: bytes, seconds: float = TIMEOUT) -> bytes:
    with contextlib.suppress(OSError), socket.create_connection(address, TIMEOUT) as connection:
        connection.settimeout(seconds)
        connection.sendall(request)
        reply = connection.recv(4096)
        while reply.startswith(b"HTTP/") and len(reply) < 4096 and (more := connection.recv(4096)):
            reply += more
        return reply
    return b""


def asking(address: tuple[str, int], engine: Engine) -> Ask:
    """Most servers send no greeting, so wait long for one only on the engine's usual port."""
    is_usual = PORTS.get(address[1]) == engine.name

    def ask(request: bytes) -> bytes:
        return exchange(address, request, TIMEOUT if request or is_usual else GREETING_SECONDS)

    return ask


def speaks_tls(address: tuple[str, int]) -> bool:
    hello = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="localhost").do_handshake()
    seconds = TIMEOUT if address[1] in PORTS else GREETING_SECONDS
    return exchange(address, hello.read(), seconds)[:2] in (b"\x15\x03", b"\x16\x03")


def at_once(ask: Callable[[T], str], subjects: Sequence[T]) -> list[str]:
    """Ask in parallel. In turn, the timeouts of one silent port would outlast the runner's."""
    with ThreadPoolExecutor(len(subjects) or 1) as pool:
        return list(pool.map(ask, subjects))


def spoken(address: tuple[str, int], engine: Engine) -> str:
    if not engine.speaks(asking(address, engine)):
        return ""
    upgrades = isinstance(engine, Broker) and engine.starts_tls(asking(address, engine))
    return f"{engine.name} with {TLS}" if upgrades else engine.name


def refused(address: tuple[str, int], engine: Engine) -> str:
    return f"refusing {engine.name}" if engine.refuses(asking(address, engine)) else ""


def protocol_of(host: str, port: int) -> str:
    """Return an engine, TLS, a key of UPGRADES or REFUSALS, or "". The usual engine is first."""
    address = (host, port)
    try:
        socket.create_connection(address, TIMEOUT).close()
    except OSError:
        return ""
    usual = [engine for engine in ENGINES.values() if engine.name == PORTS.get(port)]
    others = [engine for engine in ENGINES.values() if engine not in usual]
    for question, engines in ((spoken, usual), (spoken, others), (refused, [*usual, *others])):
        if protocol := next(filter(None, at_once(partial(question, address), engines)), ""):
            return protocol
    return TLS if speaks_tls(address) else ""


def main() -> None:
    host = os.environ["K8SLITE_POD_IP"]
    for line in sys.stdin:
        value = at_once(partial(protocol_of, host), json.loads(line)["value"])
        print(json.dumps({"type": "ok", "value": value}), flush=True)


if __name__ == "__main__":
    main()
