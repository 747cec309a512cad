"""Matches packets to faults, and combines the effects of all matching faults (pure).

A packet passes several hooks on up to two nodes, and Services rewrite its addresses on the way.
Each fault must meet it exactly once, at a place where its addresses are the true ones:

- A fault without peers, or with addresses as peers, needs only the address of its own pod. That is
  true on the pod's node: where a packet enters it (LEAVES), and where it is delivered (ARRIVES).
- A fault between pods needs both addresses. Only the client's node always sees them, since the
  server's node may see a masqueraded client. Requests are judged there after a Service's address
  was replaced, and replies before it is restored (BETWEEN).
"""

from __future__ import annotations

import enum
import ipaddress
import random
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple, assert_never

import attrs

from k8slite.lab.faults.effect_values import DnsFailure
from k8slite.lab.faults.pod_faults import PodFault, Shaping
from k8slite.lab.injection.processes.pods import packets
from k8slite.lab.injection.processes.pods.packets import Packet
from k8slite.lab.injection.processes.pods.shaping import PacketShaper

PREROUTING, FORWARD, POSTROUTING = 0, 2, 4
"""The hooks of netfilter, by their numbers in the kernel."""
HOOKS: Final = {"PREROUTING": PREROUTING, "FORWARD": FORWARD, "POSTROUTING": POSTROUTING}
CHAINS: Final = {hook: f"K8SLITE-CHAOS-{hook}" for hook in HOOKS}
REQUESTS, OTHERS = QUEUES = (4100, 4101)
"""The queue's number tells what only conntrack knows: whether the sender is the client."""
MARK: Final = 0x20_0000
"""The firewall mark of the injector's replacement packets, which are not judged again."""
SKIP_OURS: Final = f"-A {CHAINS['POSTROUTING']} -m mark --mark {MARK} -j RETURN"

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
PacketEffect = Shaping | DnsFailure


class Point(enum.Flag):
    """The direction of a packet relative to the pods of one node."""

    LEAVES = enum.auto()
    ARRIVES = enum.auto()
    BETWEEN = enum.auto()


def points_of(hook: int, queue: int) -> Point:
    """Determine the direction of a packet that was queued by one of the `queue_rules`."""
    if hook == POSTROUTING:
        return Point.ARRIVES | Point.BETWEEN if queue == REQUESTS else Point.ARRIVES
    return Point.LEAVES if hook == PREROUTING else Point.BETWEEN


@attrs.frozen
class Filter:
    """A fault of the network or of DNS, with the packed addresses that its pods have now."""

    id: int
    fault: PodFault
    own: frozenset[bytes]
    peers: frozenset[bytes] = frozenset()
    networks: tuple[tuple[Network, int], ...] = ()
    """Other peers, each with its port or 0."""
    senders: frozenset[bytes] = frozenset()
    """Addresses that are peers only as a source. As a destination, they may be a Service's."""

    @property
    def effect(self) -> PacketEffect:
        assert isinstance(self.fault.effect, Shaping | DnsFailure), "no other effect has a filter"
        return self.fault.effect

    def link_of(
        self, packet: Packet, points: Point, local: Collection[bytes]
    ) -> tuple[str, bytes] | None:
        """The direction and the pod whose link carries the packet, if this fault applies to it."""
        fault, source, destination = self.fault, packet.source, packet.destination
        sends = fault.outgoing and source in self.own
        receives = fault.incoming and destination in self.own
        is_between = (sends and destination in self.peers) or (receives and source in self.peers)
        if Point.BETWEEN in points and is_between and source != destination:
            return "from", source
        if Point.LEAVES in points and sends and self.is_peer(destination, packet.destination_port):
            return "from", source
        arrives = Point.ARRIVES in points and destination in local
        if not (arrives and receives):
            return None
        is_peer = source in self.senders or self.is_peer(source, packet.source_port)
        return ("to", destination) if is_peer else None

    def is_peer(self, address: bytes, port: int) -> bool:
        """Whether an address that is not a peer pod's counts as a peer of this fault."""
        if not self.fault.has_peers:
            return True
        parsed = ipaddress.ip_address(address)
        return any(parsed in network and only in (0, port) for network, only in self.networks)


class Match(enum.StrEnum):
    """The packets of a pod that a rule queues, in the words of iptables."""

    FROM = "-s"
    TO = "-d"
    UDP_DNS_TO = f"-p udp --sport {packets.DNS_PORT} -d"
    TCP_DNS_TO = f"-p tcp --sport {packets.DNS_PORT} -d"
    REQUEST_FROM = "-m conntrack --ctdir ORIGINAL -s"
    INVALID_FROM = "-m conntrack --ctstate INVALID -s"
    UNTRACKED_FROM = "-m conntrack --ctstate UNTRACKED -s"
    REPLY_TO = "-m conntrack --ctdir REPLY -d"

    @property
    def is_source(self) -> bool:
        return self.endswith("-s")


class QueueRule(NamedTuple):
    """A rule that sends some packets of the pod with this address to a queue."""

    queue: int
    pod: bytes
    hook: str
    match: Match


def queue_rules(filters: Iterable[Filter], local: Collection[bytes]) -> list[QueueRule]:
    """The rules that queue the affected packets of a node's pods."""
    found: set[QueueRule] = set()
    for each in filters:
        fault = each.fault
        for pod in each.own.intersection(local) if each.networks or not fault.has_peers else ():
            if isinstance(fault.effect, DnsFailure):
                for match in (Match.UDP_DNS_TO, Match.TCP_DNS_TO):
                    found.add(QueueRule(OTHERS, pod, "POSTROUTING", match))
                continue
            if fault.outgoing:
                found.add(QueueRule(OTHERS, pod, "PREROUTING", Match.FROM))
            if fault.incoming:
                found.add(QueueRule(OTHERS, pod, "POSTROUTING", Match.TO))
        for pod in (each.own | each.peers).intersection(local) if each.peers else ():
            for match in (Match.REQUEST_FROM, Match.INVALID_FROM, Match.UNTRACKED_FROM):
                found.add(QueueRule(REQUESTS, pod, "POSTROUTING", match))
            found.add(QueueRule(OTHERS, pod, "FORWARD", Match.REPLY_TO))
    # A packet is queued once at each hook, so the rules of REQUESTS, which tell more, come first.
    return sorted(found)


def iptables_lines(rules: Iterable[QueueRule]) -> dict[int, list[str]]:
    """Write rules for iptables-restore, by IP version."""
    lines: dict[int, list[str]] = {}
    for queue, pod, hook, match in rules:
        address = ipaddress.ip_address(pod)
        lines.setdefault(address.version, [SKIP_OURS]).append(
            f"-A {CHAINS[hook]} {match} {address} -j NFQUEUE --queue-num {queue} --queue-bypass"
        )
    return lines


class PacketVerdict(NamedTuple):
    """The decision on a packet. `held_by` has the IDs of the faults that delay it."""

    delay: float | None = 0.0
    """The seconds for which the packet is held; None if it is dropped."""
    held_by: frozenset[int] = frozenset()
    replacement: bytes = b""
    """A packet to send in its place."""


class Traffic:
    """Applies all filters to packets, and counts what each fault has done."""

    def __init__(self, rng: random.Random) -> None:
        self.filters: Sequence[Filter] = ()
        self.ids: frozenset[int] = frozenset()
        """The faults that have filters."""
        self.counters: defaultdict[int, Counter[str]] = defaultdict(Counter)
        self._rng = rng
        self._shapers: dict[tuple[int, tuple[str, bytes]], PacketShaper] = {}

    def set_filters(self, filters: Sequence[Filter]) -> None:
        self.filters, self.ids = filters, frozenset(each.id for each in filters)
        self._shapers = {key: each for key, each in self._shapers.items() if key[0] in self.ids}

    def judge(
        self, packet: Packet, points: Point, local: Collection[bytes], now: float
    ) -> PacketVerdict:
        """Decide about a packet on the node whose pods have the `local` addresses."""
        verdict = PacketVerdict()
        seen = set()
        for each in self.filters:
            link = None if each.id in seen else each.link_of(packet, points, local)
            if link is None:
                continue
            seen.add(each.id)
            match effect := each.effect:
                case DnsFailure():
                    verdict = self._answer(each.id, effect, packet, verdict)
                case Shaping():
                    if (each.id, link) not in self._shapers:
                        self._shapers[each.id, link] = PacketShaper(effect, self._rng)
                    delay = self._shapers[each.id, link].delay_of(packet.size, now)
                    verdict = self._delay(each.id, delay, verdict)
                case _:
                    assert_never(effect)
            if verdict.delay is None:
                break
        return verdict

    def _delay(self, fault_id: int, delay: float | None, before: PacketVerdict) -> PacketVerdict:
        outcome = "dropped" if delay is None else "delayed" if delay else "passed"
        self.counters[fault_id][f"packets {outcome}"] += 1
        if delay is None:
            return PacketVerdict(None)
        held_by = before.held_by | {fault_id} if delay else before.held_by
        return PacketVerdict((before.delay or 0.0) + delay, held_by, before.replacement)

    def _answer(
        self, fault_id: int, effect: DnsFailure, packet: Packet, before: PacketVerdict
    ) -> PacketVerdict:
        if not packets.is_answer_for(packet, effect.names):
            return before
        # A segment of TCP cannot change its length.
        if effect.answer == "timeout" or packet.protocol != packets.UDP:
            self.counters[fault_id]["DNS answers dropped"] += 1
            return PacketVerdict(None)
        self.counters[fault_id]["DNS answers replaced"] += 1
        return before._replace(replacement=packets.falsified(packet, effect.answer, self._rng))
