"""Installs the rules that send the packets of pods to the injector's queues.

The rules have an nftables table of their own, which the injector's socket owns. So no rule of a
network add-on can accept a packet ahead of them, a released packet still meets all of the add-on's
rules, and neither a flush nor a reboot of the node removes them. They end with the injector.
The numbers are from linux/netfilter/nf_tables.h. The `nft` program cannot use the NFQUEUE target,
and many kernels lack its own `queue` statement.

Kernels before 5.12 have no owned tables. There the rules come first in iptables' mangle table.
All functions block, and raise OSError.
"""

from __future__ import annotations

import socket
import struct
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from k8slite.lab.injection.processes.pods import packets
from k8slite.lab.injection.processes.pods.traffic import (
    CHAINS,
    HOOKS,
    MARK,
    Match,
    QueueRule,
    iptables_lines,
)
from k8slite.network import namespaces, raw_netlink
from k8slite.network.nft_expressions import (
    DELETE_RULES,
    EQUAL,
    NETWORK_HEADER,
    NEW_CHAIN,
    NEW_RULE,
    NEW_TABLE,
    NOT_EQUAL,
    TRANSPORT_HEADER,
    compare,
    expression,
    load,
    payload,
)
from k8slite.network.raw_netlink import Message, attribute, nested

TABLE: Final = "k8slite-chaos"
FAMILIES: Final = {4: 2, 16: 10}
"""The family of a table, by the length of its addresses."""
ADDRESS_OFFSETS: Final = {4: 12, 16: 8}
"""Where the source address is in an IP header. The destination follows it."""
OWNED: Final = 2
PRIORITY: Final = -160
"""After connection tracking, and before the mangle table and address translation."""
META_MARK, META_PROTOCOL, CONNTRACK_STATE, CONNTRACK_DIRECTION = 3, 16, 0, 1
STATES: Final = {Match.INVALID_FROM: 1, Match.UNTRACKED_FROM: 64}
PROGRAMS: Final = {4: "iptables", 6: "ip6tables"}


class OwnTable:
    """The rules of one node, in a table that lasts until `close`."""

    def __init__(self, netns: str) -> None:
        with namespaces.inside(netns):
            self._kernel = raw_netlink.open_socket(raw_netlink.NETLINK_NETFILTER)
        self._families: set[int] = set()
        self._written: Sequence[QueueRule] = ()

    def write(self, rules: Sequence[QueueRule]) -> None:
        """Replace the rules. The chains stay, since removing one drops all queued packets."""
        if rules == self._written:
            return
        families = self._families | {FAMILIES[len(rule.pod)] for rule in rules}
        messages = [message for new in families - self._families for message in _table(new)]
        messages += [_message(DELETE_RULES, family) for family in self._families]
        raw_netlink.commit(self._kernel, [*messages, *map(_rule, rules)])
        self._families, self._written = families, rules

    def close(self) -> None:
        self._kernel.close()


def _message(kind: int, family: int, *attributes: bytes) -> Message:
    flags = 0 if kind == DELETE_RULES else raw_netlink.CREATE | raw_netlink.APPEND
    return raw_netlink.netfilter_message(
        raw_netlink.NFTABLES, kind, family, attribute(1, TABLE), *attributes, flags=flags
    )


def _table(family: int) -> Iterator[Message]:
    yield _message(NEW_TABLE, family, attribute(2, OWNED))
    for name, number in HOOKS.items():
        hook = nested(4, attribute(1, number), attribute(2, PRIORITY))
        yield _message(NEW_CHAIN, family, attribute(3, name), hook, attribute(7, "filter"))


def _rule(rule: QueueRule) -> Message:
    size = len(rule.pod)
    offset = ADDRESS_OFFSETS[size] + (0 if rule.match.is_source else size)
    bypass_if_unread = struct.pack("=HHH2x", rule.queue, 1, 1)
    expressions = [
        payload(NETWORK_HEADER, offset, size),
        compare(EQUAL, rule.pod),
        *_conditions(rule.match),
        load("meta", META_MARK),
        compare(NOT_EQUAL, struct.pack("=I", MARK)),
        expression("target", "NFQUEUE", 3, bypass_if_unread),
    ]
    return _message(NEW_RULE, FAMILIES[size], attribute(2, rule.hook), nested(4, *expressions))


def _conditions(match: Match) -> Iterator[bytes]:
    if match in (Match.UDP_DNS_TO, Match.TCP_DNS_TO):
        protocol = socket.IPPROTO_UDP if match is Match.UDP_DNS_TO else socket.IPPROTO_TCP
        yield load("meta", META_PROTOCOL)
        yield compare(EQUAL, bytes([protocol]))
        yield payload(TRANSPORT_HEADER, 0, 2)
        yield compare(EQUAL, packets.DNS_PORT.to_bytes(2))
    elif match in (Match.REQUEST_FROM, Match.REPLY_TO):
        yield load("ct", CONNTRACK_DIRECTION)
        yield compare(EQUAL, bytes([match is Match.REPLY_TO]))
    elif match in STATES:
        yield load("ct", CONNTRACK_STATE)
        yield compare(EQUAL, struct.pack("=I", STATES[match]))


class MangleChains:
    """The rules of one node, in iptables. Each `write` undoes what others have done to them."""

    def __init__(self, netns: str) -> None:
        self._netns = netns
        self._written: dict[int, list[str]] = {}

    def write(self, rules: Iterable[QueueRule]) -> None:
        wanted = iptables_lines(rules)
        with namespaces.inside(self._netns):
            for version in wanted.keys() | self._written.keys():
                self._restore(version, wanted.get(version, []))

    def _restore(self, version: int, lines: list[str]) -> None:
        program, jumps = PROGRAMS[version], []
        present = _run([program, "--wait", "-t", "mangle", "-S"]).splitlines()
        for hook, chain in CHAINS.items():
            rules = [line for line in present if line.startswith(f"-A {hook} ")]
            if rules[:1] != [jump := f"-A {hook} -j {chain}"]:
                jumps += [f"-D {hook} -j {chain}"] * rules.count(jump)
                jumps.append(f"-I {hook} -j {chain}")
        if jumps or lines != self._written.get(version):
            emptied = [f":{chain} - [0:0]" for chain in CHAINS.values()]
            text = "\n".join(["*mangle", *emptied, *jumps, *lines, "COMMIT", ""])
            _run([f"{program}-restore", "--wait", "--noflush"], text)
            self._written[version] = lines

    def close(self) -> None:
        """Do nothing: empty chains do no harm."""


def _run(command: list[str], text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{command[0]}: {' '.join(done.stderr.split())}")
    return done.stdout


class PacketHooks:
    """The rules of one node, by the best means that the kernel has."""

    def __init__(self, netns: str) -> None:
        self._netns = netns
        self._means: OwnTable | MangleChains | None = None

    def write(self, rules: Sequence[QueueRule]) -> None:
        if self._means is not None:
            self._means.write(rules)
            return
        self._means = OwnTable(self._netns)
        try:
            self._means.write(rules)
        except OSError:
            self._means.close()
            self._means = MangleChains(self._netns)
            self._means.write(rules)

    def close(self) -> None:
        if self._means is not None:
            self._means.close()
