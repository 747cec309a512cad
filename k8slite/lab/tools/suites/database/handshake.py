"""Tells which database protocol each port of its pod speaks. It needs no client library.

It runs beside a pod like a client, and answers `{"f": "handshake", "value": [PORT, ...]}`.
To `{"f": "directories", "value": PORT}`, it answers where that server keeps its data and log.
"""

import contextlib
import json
import os
import re
import socket
import ssl
import struct
import sys
from pathlib import Path

TIMEOUT = 2.0
GREETING_SECONDS = 0.5
PORTS = {6379: "redis", 26379: "redis", 5432: "postgresql", 3306: "mysql", 2379: "etcd"}
TLS = "tls"
PROTECTED = "protected"
NO_GATEWAY = "no gateway"
REFUSALS = {
    PROTECTED: "is a Redis in protected mode, which refuses all clients from other pods: "
    "set a password, or `protected-mode no`",
    NO_GATEWAY: "is an etcd without the JSON gateway, which the built-in client needs: "
    "set `enable-grpc-gateway: true`",
}
"""Why a port that speaks a known protocol cannot be tested."""
PING = b"*1\r\n$4\r\nPING\r\n"
SSL_REQUEST = struct.pack("!II", 8, 80877103)
ETCD_STATUS = b"POST /v3/maintenance/status HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}"
DATA_FILES = re.compile(r"(\.wal|/snap/db|/ibdata\d+|/ib_logfile\d+|/#ib_redo\d+|\.\d{6})$")
"""The data and log files that etcd and MySQL keep open. The last form is that of a binary log."""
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


def speaks(address: tuple[str, int], engine: str) -> bool:
    if engine == "mysql":  # the server speaks first: protocol version 10, or an error
        seconds = TIMEOUT if PORTS.get(address[1]) == engine else GREETING_SECONDS
        return exchange(address, b"", seconds)[3:5] in (b"\0\x0a", b"\0\xff")
    if engine == "redis":
        replies = (b"+PONG", b"-NOAUTH", b"-NOPERM", b"-LOADING", b"-MASTERDOWN")
        return exchange(address, PING).startswith(replies)
    if engine == "postgresql":
        return exchange(address, SSL_REQUEST) in (b"S", b"N")
    reply = exchange(address, ETCD_STATUS)
    return b"raftTerm" in reply or b"etcdserver:" in reply


def is_protected(address: tuple[str, int]) -> bool:
    """Redis says so unasked. After a request, the reset of the connection may come first."""
    return exchange(address, b"", GREETING_SECONDS).startswith(b"-DENIED")


def lacks_gateway(address: tuple[str, int]) -> bool:
    is_etcd = b"etcdserver" in exchange(address, b"GET /version HTTP/1.0\r\n\r\n")
    return is_etcd and b" 404 " in exchange(address, ETCD_STATUS)[:16]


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
    for engine in sorted(
        ("mysql", "redis", "postgresql", "etcd"), key=lambda e: e != PORTS.get(port)
    ):
        if speaks(address, engine):
            return engine
    if is_protected(address):
        return PROTECTED
    if PORTS.get(port) == "etcd" and lacks_gateway(address):
        return NO_GATEWAY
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

    No query reveals those of etcd, the target of PostgreSQL's `pg_wal` link, or anything to a
    user without privileges. All servers but etcd work in their data directory.
    """
    sockets = listening_sockets(port)
    found: set[str] = set()
    for process in Path("/proc").glob("[0-9]*"):
        files = open_files(process)
        if files.isdisjoint(sockets):
            continue
        found.update(os.path.dirname(name) for name in files if DATA_FILES.search(name))
        if any(name.endswith(".wal") for name in files):
            continue
        with contextlib.suppress(OSError):
            found.add(directory := os.readlink(process / "cwd"))
            log = os.readlink(process / "cwd" / "pg_wal")
            found.add(os.path.normpath(os.path.join(directory, log)))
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
