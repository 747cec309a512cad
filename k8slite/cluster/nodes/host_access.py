"""Gives a node's pods an address for the host, and relays the ports of `--host-loopback-ports`.

Pods reach the host at an ordinary address, so servers that listen only on its loopback interface
stay private. For each port that the user opens, a DNAT rule on the node leads to a relay instead.
"""

from __future__ import annotations

import contextlib
import ipaddress
import logging
import socket
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Final

import trio

from k8slite.client.sockets import MakeSocket, connect
from k8slite.cluster.components.context import Context
from k8slite.network.netlink import Rtnl
from k8slite.proxy.modes.userspace.relay import TcpRelay
from k8slite.proxy.table import Endpoint
from raftkv.base.host import Address

log = logging.getLogger(__name__)

CHAIN: Final = "K8SLITE-HOST-LOOPBACK"
REFRESH_SECONDS: Final = 30.0
"""How often to check the host's address, which changes when a laptop joins another network."""


def reachable_address(addresses: Iterable[ipaddress.IPv4Address], cidrs: Iterable[str]) -> str:
    """Return the first address that pod egress leads to, given the cluster's `cidrs`, or ""."""
    hidden = [ipaddress.ip_network(each) for each in (*cidrs, "127.0.0.0/8", "169.254.0.0/16")]
    return next((str(ip) for ip in addresses if not any(ip in each for each in hidden)), "")


class HostAccess:
    """Keeps the host's `address` and the node's rules up to date while `run` is running.

    `make_socket` creates sockets in the host's network.
    """

    def __init__(self, context: Context, make_socket: MakeSocket) -> None:
        self._context = context
        self._make_socket = make_socket
        self.address = context.place.host
        self.problems: list[str] = []
        self._refresh_address()

    async def run(self) -> None:
        ports = {int(each) for each in self._context.spec.host_loopback_ports.split(",") if each}
        async with trio.open_nursery() as nursery:
            relays = {port: self._start_relay(nursery, port) for port in ports}
            written = ""
            while True:
                try:
                    if written != self.address:
                        await _write_rules(self.address, relays)
                    written, self.problems = self.address, []
                except OSError as error:
                    self.problems = [f"--host-loopback-ports: {error}"] if ports else []
                await trio.sleep(REFRESH_SECONDS)
                self._refresh_address()

    def _refresh_address(self) -> None:
        """Find an address for a rootless cluster, whose switch is not connected to the host."""
        place, abroad = self._context.place, self._context.abroad
        if abroad is None:
            return
        cidrs = f"{place.subnet},{place.cluster_cidr},{place.service_cidr}".split(",")
        try:
            self.address = reachable_address(abroad.call(_own_addresses), cidrs) or place.host
        except OSError as error:
            log.warning("cannot list the host's addresses: %s", error)

    def _start_relay(self, nursery: trio.Nursery, port: int) -> int:
        """Relay a free port on the node's loopback interface to the host, and return that port."""
        sock = trio.socket.from_stdlib_socket(socket.create_server(("127.0.0.1", 0)))
        relay = TcpRelay(sock, self._connect)
        relay.balancer.set([Endpoint("127.0.0.1", port)], 0)
        nursery.start_soon(relay.run, nursery)
        return int(sock.getsockname()[1])

    async def _connect(self, target: Address) -> trio.abc.Stream:
        # A server on "localhost" may have chosen either IP family.
        for host in (target.host, "::1"):
            with contextlib.suppress(OSError):
                return await connect(self._make_socket, Address(host, target.port))
        if self._context.abroad is not None and self.address == self._context.place.host:
            raise ConnectionRefusedError  # The host does not have this address.
        return await connect(self._make_socket, Address(self.address, target.port))


def _own_addresses() -> list[ipaddress.IPv4Address]:
    with Rtnl() as rtnl:
        return [each.ip for each in rtnl.addresses()]


async def _write_rules(address: str, relays: Mapping[int, int]) -> None:
    """Replace the node's rules, including those of an earlier process. Raises OSError."""
    run = partial(trio.run_process, capture_stderr=True, check=False)
    lines = ["*nat", f":{CHAIN} - [0:0]"]
    lines += [
        f"-A {CHAIN} -d {address} -p tcp --dport {port} -j DNAT --to-destination 127.0.0.1:{relay}"
        for port, relay in relays.items()
    ]
    for hook in ("PREROUTING", "OUTPUT") if relays else ():
        if (await run(["iptables", "-w", "5", "-t", "nat", "-C", hook, "-j", CHAIN])).returncode:
            lines.append(f"-A {hook} -j {CHAIN}")
    rules = "\n".join([*lines, "COMMIT", ""]).encode()
    done = await run(["iptables-restore", "--noflush", "-w", "5"], stdin=rules)
    if done.returncode:
        raise OSError(f"iptables-restore: {done.stderr.decode(errors='replace').strip()}")
