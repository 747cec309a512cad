"""Measures connections per second to a Service: `python -m k8slite.bench.proxy_connections`.

Run by `bench proxy`. Connects the current network namespace, which should be a new one, to another
one with a server at several addresses. Clients connect to the cluster IP of one Service among many,
read a byte, and reset the connection, so that ports don't run out. Prints JSON. Requires root.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import socket
import struct
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

import trio

from k8slite.bench.proxy_rules import make_objects
from k8slite.proxy.table import build_table
from k8slite.proxy.writer import WriteFailed, Writer
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.python import module_command

MODES: Final = ("none", "iptables", "nftables", "ipvs", "userspace")
""""none" connects directly to an endpoint, for comparison."""
NETWORK: Final = "192.0.2"
CLIENT: Final = f"{NETWORK}.1"
PORT: Final = 8080
RESET: Final = struct.pack("ii", 1, 0)


def _serve(endpoints: int) -> None:
    """Wait for this network namespace's link to be created, then answer all connections."""
    from pyroute2 import IPRoute

    print("here", flush=True)
    sys.stdin.readline()
    with IPRoute() as links:
        links.link("set", ifname="lo", state="up")
        (index,) = links.link_lookup(ifname="there")
        links.link("set", index=index, state="up")
        for number in range(2, endpoints + 2):
            links.addr("add", index=index, address=f"{NETWORK}.{number}/24")
    with socket.create_server(("0.0.0.0", PORT), backlog=4096) as listener:
        print("ready", flush=True)
        while True:
            connection, _ = listener.accept()
            with connection:
                connection.send(b"x")


def _ask(address: str, port: int, seconds: float) -> None:
    """Print how many connections were answered."""
    count = 0
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with socket.create_connection((address, port), timeout=5) as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
            assert connection.recv(1) == b"x"
        count += 1
    print(count)


def _connect(server: subprocess.Popen[str], cluster_ip: str, *, is_local: bool) -> None:
    """Create the link, and a route to the cluster IP: local, or over the link."""
    from pyroute2 import IPRoute

    assert server.stdin is not None
    assert server.stdout is not None
    server.stdout.readline()
    with IPRoute() as links:
        links.link("set", ifname="lo", state="up")
        peer = {"ifname": "there", "net_ns_pid": server.pid}
        links.link("add", ifname="here", kind="veth", peer=peer)
        (index,) = links.link_lookup(ifname="here")
        links.link("set", index=index, state="up")
        links.addr("add", index=index, address=f"{CLIENT}/24")
        links.route("add", dst="0.0.0.0/0", gateway=f"{NETWORK}.2")
        if is_local:
            links.addr("add", index=1, address=f"{cluster_ip}/32")
    server.stdin.write("go\n")
    server.stdin.flush()
    server.stdout.readline()


@asynccontextmanager
async def _open_writer(mode: str) -> AsyncIterator[Writer]:
    cidr = f"{NETWORK}.0/24"
    if mode == "iptables":
        from k8slite.proxy.modes.iptables.writer import IptablesWriter

        yield IptablesWriter(cidr)
    elif mode == "nftables":
        from k8slite.proxy.modes.nftables.writer import NftablesWriter

        writer = NftablesWriter(cidr)
        yield writer
        writer.close()
    elif mode == "ipvs":
        from k8slite.proxy.modes.ipvs.writer import IpvsWriter

        yield IpvsWriter(cidr, [CLIENT])
    else:
        from k8slite.proxy.modes.userspace.writer import open_userspace_writer
        from raftkv.base.linux.host import OsHost

        async with open_userspace_writer([CLIENT], OsHost("measure").net) as relays:
            yield relays


async def _measure(arguments: argparse.Namespace) -> dict[str, Any]:
    rng = random.Random(arguments.seed)
    services, slices = make_objects(arguments.services, arguments.endpoints, rng)
    number = arguments.services // 2
    ends = [f"{NETWORK}.{last}" for last in range(2, arguments.endpoints + 2)]
    made = slices[number]["endpoints"]
    slices[number]["endpoints"] = [
        {**end, "addresses": [ip]} for end, ip in zip(made, ends, strict=True)
    ]
    if arguments.mode == "userspace":  # one relay; others would only need memory
        services, slices = [services[number]], [slices[number]]
        number = 0
    cluster_ip = services[number]["spec"]["clusterIP"]
    me = module_command(__spec__.name)
    command = ["unshare", "--net", *me, "serve", "--endpoints", str(arguments.endpoints)]
    with _start(command) as server:
        try:
            _connect(server, cluster_ip, is_local=arguments.mode == "userspace")
            if arguments.mode == "none":
                counts = await _ask_often(me, ends[0], PORT, arguments)
            else:
                async with _open_writer(arguments.mode) as writer:
                    problems = await writer.sync(build_table(services, slices, "node-1"))
                    if problems:
                        raise WriteFailed(problems[0])
                    counts = await _ask_often(me, cluster_ip, 80, arguments)
        finally:
            server.kill()
    return {
        "mode": arguments.mode,
        "services": arguments.services,
        "clients": arguments.clients,
        "connections_per_second": sum(counts) / arguments.seconds,
    }


def _start(command: list[str]) -> subprocess.Popen[str]:
    pipe = subprocess.PIPE
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)


async def _ask_often(
    me: list[str], address: str, port: int, arguments: argparse.Namespace
) -> list[int]:
    counts = []
    command = [*me, "ask", "--address", address, "--port", str(port)]
    command += ["--seconds", str(arguments.seconds)]

    async def ask() -> None:
        done = await trio.run_process(command, capture_stdout=True)
        counts.append(int(done.stdout))

    async with trio.open_nursery() as nursery:
        for _ in range(arguments.clients):
            nursery.start_soon(ask)
    return counts


def main() -> int:
    """Run the command. Returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", nargs="?", choices=("measure", "serve", "ask"), default="measure")
    parser.add_argument("--mode", choices=MODES, default="none")
    parser.add_argument("--services", type=int, default=1000)
    parser.add_argument("--endpoints", type=int, default=5)
    parser.add_argument("--seconds", type=time_argument, default=3)
    parser.add_argument("--clients", type=int, default=min(4, os.cpu_count() or 1))
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--address", default="")
    parser.add_argument("--port", type=int, default=80)
    arguments = parser.parse_args()
    if arguments.part == "serve":
        _serve(arguments.endpoints)
    elif arguments.part == "ask":
        _ask(arguments.address, arguments.port, arguments.seconds)
    else:
        try:
            print(json.dumps(trio.run(_measure, arguments)))
        except (OSError, WriteFailed) as error:
            sys.stderr.write(f"measure: {error}\n")
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
