"""Tells which database protocol each port of its pod speaks. It needs no client library.

It runs beside a pod like a client, and answers `{"f": "handshake", "value": [PORT, ...]}`.
To `{"f": "directories", "value": PORT}`, it answers where that server keeps its data and log.
"""

import contextlib
import json
import os
import socket
import ssl
import sys
from pathlib import Path

from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.interface import Ask, Engine

TIMEOUT = 2.0
GREETING_SECONDS = 0.5
PORTS = {engine.port: engine.name for engine in ENGINES.values()}
PORTS |= {engine.monitor.port: engine.name for engine in ENGINES.values() if engine.monitor}
TLS = "tls"
REFUSALS = {f"refusing {name}": e.refusal for name, e in ENGINES.items() if e.refusal}
"""Why a port that speaks a known protocol cannot be tested."""
LISTENING = "0A"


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


def protocol_of(host: str, port: int) -> str:
    """Return an engine, TLS, a key of REFUSALS, or "". The usual engine is tried first."""
    address = (host, port)
    try:
        socket.create_connection(address, TIMEOUT).close()
    except OSError:
        return ""
    for engine in sorted(ENGINES.values(), key=lambda engine: engine.name != PORTS.get(port)):
        if engine.speaks(asking(address, engine)):
            return engine.name
    for engine in ENGINES.values():
        if engine.refuses(asking(address, engine)):
            return f"refusing {engine.name}"
    return TLS if speaks_tls(address) else ""


def open_files(process: Path) -> set[str]:
    found = set()
    with contextlib.suppress(OSError):
        for descriptor in (process / "fd").iterdir():
            with contextlib.suppress(OSError):
                found.add(os.readlink(descriptor))
    return found


def listening_sockets(port: int) -> set[str]:
    tables = filter(Path.exists, (Path("/proc/self/net", name) for name in ("tcp", "tcp6")))
    rows = (line.split() for table in tables for line in table.read_text().splitlines()[1:])
    own = (row for row in rows if row[3] == LISTENING and row[1].endswith(f":{port:04X}"))
    return {f"socket:[{row[9]}]" for row in own}


def directories_of(port: int) -> list[str]:
    """Find the data and log directories of the process that listens on a port.

    Some servers reveal these to no query, or not to a user without privileges.
    """
    sockets = listening_sockets(port)
    found: set[str] = set()
    for process in Path("/proc").glob("[0-9]*"):
        files = open_files(process)
        if files.isdisjoint(sockets):
            continue
        data = [(e, name) for e in ENGINES.values() for name in files if e.data_files.search(name)]
        found.update(os.path.dirname(name) for _, name in data)
        if not all(engine.works_in_data_directory for engine, _ in data):
            continue
        with contextlib.suppress(OSError):
            found.add(directory := os.readlink(process / "cwd"))
            for link in (process / "cwd" / e.log_link for e in ENGINES.values() if e.log_link):
                if link.is_symlink():
                    found.add(os.path.normpath(os.path.join(directory, os.readlink(link))))
    return sorted(found)


def main() -> None:
    host = os.environ["K8SLITE_POD_IP"]
    for line in sys.stdin:
        operation = json.loads(line)
        if operation["f"] == "directories":
            value = directories_of(operation["value"])
        else:
            value = [protocol_of(host, port) for port in operation["value"]]
        print(json.dumps({"type": "ok", "value": value}), flush=True)


if __name__ == "__main__":
    main()
