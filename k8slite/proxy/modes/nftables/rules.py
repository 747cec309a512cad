"""Computes nftables rules from a table, like kube-proxy's nftables mode. Pure.

Each address family has one table, `ip k8slite-proxy` or `ip6 k8slite-proxy`. Services are map
elements, not rules. So the cost of a packet does not depend on the number of services, and a change
of endpoints changes only a few elements:

    nat hooks -> services -> @service-ips -> cluster-5       (a cluster IP with 5 endpoints)
                                          -> external-5      (an external address)
                                          -> external-local-5-2  (policy Local: 2 are on this node)
                          -> @service-nodeports (local addresses) -> nodeport-5, nodeport-local-5-2
    cluster-5: looks up a random number below 5, with the packet's destination, in
               @service-endpoints: dnat
    filter hooks before nat -> firewall-check -> @firewall-ips -> firewall-... -> drop
    filter hooks -> no-endpoints -> @no-endpoint-services, @no-endpoint-nodeports -> reject, drop

A service with session affinity has its own chains (service-..., endpoint-...), and for each
endpoint a set of its previous clients.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
from collections.abc import Collection, Iterator, Sequence
from struct import pack
from typing import Final, Literal

import attrs

from k8slite.proxy.modes.nftables import wire
from k8slite.proxy.modes.nftables.wire import FAMILIES, PORT, PROTOCOL, Family, Message
from k8slite.proxy.table import IPV4, Endpoint, Key, ServicePort, Table

TABLE: Final = "k8slite-proxy"
MARK: Final = 0x4000
PROTOCOLS: Final = {"TCP": 6, "UDP": 17, "SCTP": 132}
NAME_CHARACTERS: Final = 120
LOCAL: Final = 2
"""RTN_LOCAL: the type of this node's addresses in the routing table."""

Item = tuple[Literal["chain", "set", "element"], str, bytes]
"""Kind, name (for an element: that of its map), and the key of an element."""
Items = dict[Item, tuple[bytes, ...]]
"""What can change: a chain's rules, a set's timeout, or a whole element."""


class RulesetBuilder:
    """Builds the ruleset of one address family for a table.

    Results for unchanged ports are cached.

    `cluster_cidr` is the pods' range, whose packets to cluster IPs are not masqueraded. If several
    ports claim the same external address, the first one keeps it.
    """

    def __init__(self, cluster_cidr: str, family: str = IPV4) -> None:
        self._family = family
        self._cluster_cidr = cluster_cidr
        self._parts: dict[Key, tuple[ServicePort, Items]] = {}
        self._owners: dict[Item, Key] = {}
        self._others: dict[Item, dict[Key, None]] = {}
        self._items: Items = {}
        self.touched: set[Item] = set()
        """Items that may differ between the last two rulesets."""

    def build(self, table: Table) -> Items:
        parts = self._parts
        family = self._family
        own = {
            key: entry
            for key, entry in table.items()
            if key[2] == family and entry.protocol in PROTOCOLS
        }
        gone = [key for key in parts if key not in own]
        new = [key for key, entry in own.items() if key not in parts or parts[key][0] is not entry]
        self.touched = set()
        if not gone and not new:
            return self._items
        self._items = dict(self._items)
        made = {key: _Port(own[key], self._cluster_cidr).items for key in new}
        for key, items in made.items():
            for item in items:
                self._claim(item, key)
        for key in (*gone, *new):
            for item in parts[key][1] if key in parts else ():
                if item not in made.get(key, ()):
                    self._release(item, key)
        self._parts = {key: (own[key], made[key]) if key in made else parts[key] for key in own}
        for item in self.touched:
            owner = self._owners.get(item)
            if owner is None:
                self._items.pop(item, None)
            else:
                self._items[item] = self._parts[owner][1][item]
        return self._items

    def _claim(self, item: Item, key: Key) -> None:
        owner = self._owners.setdefault(item, key)
        if owner == key:
            self.touched.add(item)
        else:
            self._others.setdefault(item, {})[key] = None

    def _release(self, item: Item, key: Key) -> None:
        others = self._others.get(item)
        if self._owners[item] != key:
            assert others is not None
            del others[key]
        else:
            self.touched.add(item)
            if others:
                self._owners[item] = next(iter(others))
                del others[self._owners[item]]
            else:
                del self._owners[item]
        if others is not None and not others:
            del self._others[item]


class _Port:
    """The `items` for one port of a Service."""

    def __init__(self, entry: ServicePort, cluster_cidr: str) -> None:
        self.items: Items = {}
        self._entry = entry
        self._family = FAMILIES[entry.family]
        self._cidr = cluster_cidr
        self._protocol = PROTOCOLS[entry.protocol]
        entry_name = f"{entry.namespace}/{entry.name}/{entry.protocol.lower()}/{entry.port_name}"
        self._name = f"{_hash(entry.key, entry.protocol.lower())}-{entry_name}"
        self._write()

    def _write(self) -> None:
        entry = self._entry
        cluster = self._front(entry.cluster_ip)
        if not entry.cluster_endpoints:
            self._refuse("no-endpoint-services", cluster)
        elif entry.affinity_seconds:
            self._lead("service-ips", cluster, self._sticky_cluster())
        else:
            self._spread("service-endpoints", cluster, entry.cluster_endpoints)
            count = len(entry.cluster_endpoints)
            rules = (*_mark_outsiders(self._family, self._cidr), self._choose("service", count))
            self._lead("service-ips", cluster, self._chain(f"cluster-{count}", rules))
        for ip in entry.external_ips:
            self._serve_outside("service", "external", self._front(ip))
        if entry.node_port:
            key = pack(">B3xH2x", self._protocol, entry.node_port)
            self._serve_outside("nodeport", "nodeport", key)
        for endpoint in entry.all_endpoints:  # hairpin traffic of a pod to itself
            address = self._family.pack(endpoint.ip)
            self._element("hairpin", address + address, b"")
        if entry.source_ranges and entry.balancer_ips and entry.endpoints:
            outside = b"".join(_from(self._family, each, False) for each in entry.source_ranges)
            name = self._chain(f"firewall-{self._name}", (outside + wire.go(wire.DROP),))
            for ip in entry.balancer_ips:
                self._lead("firewall-ips", self._front(ip), name)

    def _serve_outside(self, maps: str, kind: str, front: bytes) -> None:
        """Add rules for node ports and external addresses, including cluster-internal access."""
        entry = self._entry
        leads, refuses = f"{maps}-ips", "no-endpoint-services"
        if maps == "nodeport":
            leads, refuses = "service-nodeports", "no-endpoint-nodeports"
        if not entry.external_endpoints:
            self._refuse(refuses, front)
        if not entry.endpoints:
            return
        count = len(entry.endpoints)
        here = len(entry.local_endpoints)
        if entry.affinity_seconds:
            everywhere = wire.go(wire.GOTO, self._sticky("service", entry.endpoints))
            nearby = b""
            if here and entry.external_local:
                nearby = wire.go(wire.GOTO, self._sticky("local", entry.local_endpoints))
            name = f"external-{self._name}"
        else:
            self._spread(f"{maps}-endpoints", front, entry.endpoints)
            everywhere = self._choose(maps, count)
            nearby = b""
            name = f"{kind}-{count}"
            if entry.external_local:
                name = f"{kind}-local-{count}-{here}"
                self._spread(f"{maps}-local-endpoints", front, entry.local_endpoints)
                nearby = self._choose(f"{maps}-local", here) if here else b""
        mark = wire.go(wire.JUMP, "mark-for-masquerade")
        rules: list[bytes] = [mark, everywhere]
        if entry.external_local:
            local = _type_is_local(1)
            rules = [_from(self._family, self._cidr) + everywhere] if self._cidr else []
            rules += [local + mark, local + everywhere, *([nearby] if nearby else [])]
        self._lead(leads, front, self._chain(name, tuple(rules)))

    # --- with affinity --------------------------------------------------------------------------

    def _sticky_cluster(self) -> str:
        entry = self._entry
        chain = self._sticky(
            "local" if entry.internal_local else "service", entry.cluster_endpoints
        )
        mark = _mark_outsiders(self._family, self._cidr)
        return self._chain(f"cluster-{self._name}", (*mark, wire.go(wire.GOTO, chain)))

    def _sticky(self, kind: str, endpoints: Sequence[Endpoint]) -> str:
        """Return a chain that leads a client to its previous endpoint, or else to any."""
        source = wire.load_source(self._family)
        back, any_ = [], []
        for place, endpoint in enumerate(endpoints):
            own = f"{_hash(self._entry.key, self._entry.protocol.lower(), str(endpoint))}-"
            own += f"{self._entry.namespace}/{self._entry.name}"
            own = f"{own[:60]}__{endpoint.ip.replace(':', '.')}/{endpoint.port}"
            clients = f"affinity-{self._entry.affinity_seconds}-{own}"
            seconds = pack("=I", self._entry.affinity_seconds)
            self.items["set", clients, b""] = (seconds,)
            chosen = wire.load(self._family.pack(endpoint.ip))
            chosen += wire.load(pack(">H", endpoint.port), self._family.registers)
            chosen += wire.dnat_to_endpoint(self._family)
            rules = (source + wire.remember(clients), chosen)
            goto = wire.go(wire.GOTO, self._chain(f"endpoint-{own}", rules))
            back.append(source + wire.find(clients) + goto)
            left = len(endpoints) - place
            chance = wire.load_random(left) + wire.equal(bytes(4)) if left > 1 else b""
            any_.append(chance + goto)
        return self._chain(f"{kind}-{self._name}", (*back, *any_))

    # --- items ----------------------------------------------------------------------------------

    def _front(self, ip: str) -> bytes:
        """Return the key for an address of the Service."""
        return self._family.pack(ip) + pack(">B3xH2x", self._protocol, self._entry.port)

    def _chain(self, name: str, rules: tuple[bytes, ...]) -> str:
        name = name[:NAME_CHARACTERS]
        self.items["chain", name, b""] = rules
        return name

    def _element(self, name: str, key: bytes, value: bytes, comment: str = "") -> None:
        self.items["element", name, key] = (wire.element(key, value, comment),)

    def _lead(self, name: str, front: bytes, chain: str) -> None:
        self._element(name, front, wire.verdict(wire.GOTO, chain), self._entry.key)

    def _refuse(self, name: str, front: bytes) -> None:
        self._lead(name, front, "drop-chain" if self._entry.endpoints else "reject-chain")

    def _spread(self, name: str, front: bytes, endpoints: Sequence[Endpoint]) -> None:
        for place, endpoint in enumerate(endpoints):
            target = self._family.pack(endpoint.ip) + pack(">H2x", endpoint.port)
            self._element(name, front + pack("=I", place), wire.data(target))

    def _choose(self, maps: str, count: int) -> bytes:
        """Choose one of `count` endpoints of the packet's destination."""
        family, name, at = self._family, f"{maps}-endpoints", 0
        key = b""
        if maps.startswith("service"):
            key = wire.load_destination(family)
            at = family.registers
        key += wire.load_protocol(at) + wire.load_port(at + 1) + wire.load_random(count, at + 2)
        return key + wire.find(name, 0, 0) + wire.dnat_to_endpoint(family)


def _hash(*parts: str) -> str:
    digest = hashlib.sha256("".join(parts).encode()).digest()
    return base64.b32encode(digest).decode()[:8]


def _from(family: Family, network: str, inside: bool = True) -> bytes:
    """Match packets from this network, or from elsewhere."""
    try:
        range_ = ipaddress.ip_network(network, strict=False)
    except ValueError as error:
        raise InvalidRange(f"{network!r} is not a range of addresses") from error
    there = range_.network_address.packed
    masked = wire.change_bits(range_.netmask.packed, bytes(len(there)))
    return wire.load_source(family) + masked + wire.equal(there, negated=not inside)


class InvalidRange(ValueError):
    """Raised when the text is not a valid address range."""


def _mark_outsiders(family: Family, cluster_cidr: str) -> Iterator[bytes]:
    if cluster_cidr:
        outside = _from(family, cluster_cidr, inside=False)
        yield outside + wire.go(wire.JUMP, "mark-for-masquerade")


def _type_is_local(flags: int) -> bytes:
    """Match if the source (1) or destination (2) is an address of this node."""
    return wire.load_address_type(flags) + wire.equal(pack("=I", LOCAL))


# --- messages -----------------------------------------------------------------------------------


@attrs.frozen
class _Hook:
    chain: str
    kind: str
    place: int
    priority: int
    leads_to: str
    only_new: bool = False


PREROUTING, INPUT, FORWARD, OUTPUT, POSTROUTING = range(5)
HOOKS: Final = (
    _Hook("filter-prerouting", "filter", PREROUTING, -110, "firewall-check", True),
    _Hook("filter-output-pre-dnat", "filter", OUTPUT, -110, "firewall-check", True),
    _Hook("nat-prerouting", "nat", PREROUTING, -100, "services"),
    _Hook("nat-output", "nat", OUTPUT, -100, "services"),
    # A transaction is atomic, but a packet's path through the rules is not: the packet can meet
    # the old chain and then the new map, and find no endpoint. Conntrack would then leave its
    # retransmissions untranslated too. The kernel runs these chains only for untranslated packets.
    _Hook("nat-prerouting-retry", "nat", PREROUTING, -99, "services"),
    _Hook("nat-output-retry", "nat", OUTPUT, -99, "services"),
    _Hook("nat-postrouting", "nat", POSTROUTING, 100, "masquerading"),
    _Hook("filter-input", "filter", INPUT, -110, "no-endpoints", True),
    _Hook("filter-forward", "filter", FORWARD, -110, "no-endpoints", True),
    _Hook("filter-output", "filter", OUTPUT, -90, "no-endpoints", True),
)
NEW_STATE: Final = pack("=I", 8)


def foundation(family: Family) -> Iterator[Message]:
    """Create the table without Services, replacing an existing one."""
    table = wire.Table(family, TABLE)
    yield from (table.add(), table.delete(), table.add())
    front = (family.kind, PROTOCOL, PORT)
    port, target = (PROTOCOL, PORT), (family.kind, PORT)
    for name in ("service-ips", "firewall-ips", "no-endpoint-services"):
        yield table.add_set(name, front, verdicts=True)
    for name in ("service-nodeports", "no-endpoint-nodeports"):
        yield table.add_set(name, port, verdicts=True)
    for name, key in (("service", front), ("nodeport", port)):
        yield table.add_set(f"{name}-endpoints", (*key, wire.MARK), target)
        yield table.add_set(f"{name}-local-endpoints", (*key, wire.MARK), target)
    yield table.add_set("hairpin", (family.kind, family.kind))
    chains = _fixed_chains(family)
    for name in chains:
        yield table.add_chain(name)
    for name, rules in chains.items():
        for rule in rules:
            yield table.add_rule(name, rule)
    for hook in HOOKS:
        yield table.add_chain(hook.chain, (hook.kind, hook.place, hook.priority))
        only = b""
        if hook.only_new:
            only = wire.load_state() + wire.change_bits(NEW_STATE, bytes(4))
            only += wire.equal(bytes(4), negated=True)
        yield table.add_rule(hook.chain, only + wire.go(wire.JUMP, hook.leads_to))


def _fixed_chains(family: Family) -> dict[str, tuple[bytes, ...]]:
    bit = pack("=I", MARK)
    others = pack("=I", ~MARK & 0xFFFFFFFF)
    marked = wire.load_mark() + wire.change_bits(bit, bytes(4)) + wire.equal(bytes(4), negated=True)
    flip = wire.load_mark() + wire.change_bits(pack("=I", 0xFFFFFFFF), bit) + wire.set_mark()
    mark = wire.load_mark() + wire.change_bits(others, bit) + wire.set_mark()
    at = family.registers
    port = wire.load_protocol() + wire.load_port(1)
    address = wire.load_destination(family) + wire.load_protocol(at) + wire.load_port(at + 1)
    itself = wire.load_source(family) + wire.load_destination(family, at) + wire.find("hairpin")
    own = _type_is_local(2) + _not_loopback(family)
    return {
        "reject-chain": (wire.reject(family),),
        "drop-chain": (wire.go(wire.DROP),),
        "mark-for-masquerade": (mark,),
        "masquerading": (itself + wire.masquerade(), marked + flip + wire.masquerade()),
        "services": (
            address + wire.follow("service-ips"),
            own + port + wire.follow("service-nodeports"),
        ),
        "no-endpoints": (
            address + wire.follow("no-endpoint-services"),
            own + port + wire.follow("no-endpoint-nodeports"),
        ),
        "firewall-check": (address + wire.follow("firewall-ips"),),
    }


def _not_loopback(family: Family) -> bytes:
    if family.address_bytes == 4:
        masked = wire.change_bits(b"\xff\0\0\0", bytes(4))
        return wire.load_destination(family) + masked + wire.equal(b"\x7f\0\0\0", negated=True)
    return wire.load_destination(family) + wire.equal(family.pack("::1"), negated=True)


def changes(
    family: Family, old: Items, new: Items, items: Collection[Item] | None = None
) -> Iterator[Message]:
    """Yield the messages that turn the old ruleset into the new one, in one transaction.

    `items` holds those that may differ, or None for any. Targets are created before references to
    them, and deleted after these.
    """
    if items is None:
        items = old.keys() | new.keys()
    table = wire.Table(family, TABLE)
    differing = sorted(item for item in items if old.get(item) != new.get(item))
    come = [item for item in differing if item in new]
    gone = [item for item in differing if item in old]
    chains = [item for item in come if item[0] == "chain"]
    old_chains = [item[1] for item in gone if item[0] == "chain"]
    for _, name, _ in chains:
        yield table.add_chain(name)
    for name, keys in _by_map(gone):
        yield from table.delete_elements(name, map(wire.element, keys))
    for name in old_chains:
        yield table.flush(name)
    for kind, name, _ in come:
        if kind == "set":
            (seconds,) = new[kind, name, b""]
            yield table.add_set(name, (family.kind,), seconds=int.from_bytes(seconds, "little"))
    for item in chains:
        for rule in new[item]:
            yield table.add_rule(item[1], rule)
    for name, keys in _by_map(come):
        yield from table.add_elements(name, (new["element", name, key][0] for key in keys))
    for name in old_chains:
        if ("chain", name, b"") not in new:
            yield table.delete_chain(name)
    for kind, name, _ in gone:
        if kind == "set":
            yield table.delete_set(name)


def _by_map(items: Sequence[Item]) -> Iterator[tuple[str, list[bytes]]]:
    found: dict[str, list[bytes]] = {}
    for kind, name, key in items:
        if kind == "element":
            found.setdefault(name, []).append(key)
    yield from found.items()
