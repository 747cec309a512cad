"""Computes nftables rules from a plan, in the tables `ip k8slite-policy` and `ip6 ...`. Pure.

    forward -> accept replies -> @itself: accept hairpin traffic of a pod through a service
                              -> @egress (by source) -> a chain of what the pod may reach
                              -> @ingress (by destination) -> a chain of who may reach it

A chain is named after its contents, so pods with the same permissions share it. Chains never
change: the maps refer pods to other ones. The pods matched by a selector are a set named after it,
so a new or deleted pod changes only one element.

Traffic of the node itself is not forwarded, and therefore never filtered.

The rules are created for IPv4; `in_family` converts them to IPv6.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from typing import Final

import attrs

from k8slite.network.policy.plan import Allowed, Peers, Plan, Ports

TABLE: Final = "ip k8slite-policy"
PRIORITY: Final = 10
"""After the proxy's rules, to see the actual destinations of packets."""
OPEN: Final = "open"
"""A chain that accepts everything."""
CHAIN_LENGTH_MAX: Final = 2 * 1024 * 1024
"""Some 50,000 rules, one for each peer and port. What further ones would allow is dropped."""
ALL_PORTS: Final = "0-65535"
ADDRESSES: Final = "type ipv4_addr;"
ENDS: Final = "type ipv4_addr . inet_proto . inet_service;"

STATIC: Final = f"""\
add table {TABLE}
delete table {TABLE}
table {TABLE} {{
  comment "NetworkPolicies of this node's pods"
  map itself {{ type ipv4_addr . ipv4_addr : verdict; }}
  map egress {{ type ipv4_addr : verdict; }}
  map ingress {{ type ipv4_addr : verdict; }}
  chain {OPEN} {{
    accept
  }}
  chain forward {{
    type filter hook forward priority {PRIORITY};
    ct state established,related accept
    ip saddr . ip daddr vmap @itself
    ip saddr vmap @egress
    ip daddr vmap @ingress
  }}
}}
"""


_WORDS: Final = re.compile(r"\bip (?=[sd]addr\b|k8slite-policy\b)|\bipv4_addr\b")


def in_family(family: str, text: str) -> str:
    """Translate input for nft to the IP family."""
    if family == "IPv4":
        return text
    return _WORDS.sub(lambda word: "ip6 " if word[0] == "ip " else "ipv6_addr", text)


@attrs.define
class Ruleset:
    """The nftables objects that enforce network policies.

    `chains` maps names to rules, `sets` maps names to (definition, elements), and `elements` maps
    (map, key) to a chain.
    """

    chains: dict[str, tuple[str, ...]] = attrs.Factory(dict)
    sets: dict[str, tuple[str, tuple[str, ...]]] = attrs.Factory(dict)
    elements: dict[tuple[str, str], str] = attrs.Factory(dict)


def make_rules(plan: Plan) -> Ruleset:
    """Return the complete ruleset for a plan."""
    ruleset = Ruleset()
    for ip in plan.ingress | plan.egress:
        ruleset.elements["itself", f"{ip} . {ip}"] = OPEN
    for direction, end, pods in (
        ("ingress", "saddr", plan.ingress),
        ("egress", "daddr", plan.egress),
    ):
        known: dict[tuple[Allowed, ...], str] = {}
        for ip, allowed in pods.items():
            chain = known.get(allowed)
            if chain is None:
                chain = known[allowed] = _chain(ruleset, direction, end, allowed)
            ruleset.elements[direction, ip] = chain
    return ruleset


def _chain(ruleset: Ruleset, direction: str, end: str, allowed: tuple[Allowed, ...]) -> str:
    rules = (
        f"{peers}{ports}return"
        for each in allowed
        for peer in each.peers
        for peers in _peers(ruleset, end, peer)
        for ports in _ports(ruleset, each.ports)
    )
    content = (*dict.fromkeys(_within_limit(rules)), "drop")
    name = f"{direction}-{_hash(*content)}"
    ruleset.chains[name] = content
    return name


def _within_limit(rules: Iterator[str]) -> Iterator[str]:
    length = 0
    for rule in rules:
        length += len(rule)
        if length > CHAIN_LENGTH_MAX:
            yield 'drop comment "the policies of this pod need too many rules"'
            return
        yield rule


def _peers(ruleset: Ruleset, end: str, peer: Peers) -> Iterator[str]:
    if peer.cidr:
        but = "".join(f"ip {end} != {each} " for each in peer.except_)
        yield f"ip {end} {peer.cidr} {but}"
    elif peer.selector:
        name = f"pods-{_hash(peer.selector)}"
        ruleset.sets[name] = (ADDRESSES, peer.ips)
        yield f"ip {end} @{name} "
    else:
        yield ""


def _ports(ruleset: Ruleset, ports: tuple[Ports, ...] | None) -> Iterator[str]:
    if ports is None:
        yield ""
        return
    by_protocol: dict[str, list[str]] = {}
    for port in ports:
        protocol = port.protocol.lower()
        if port.name:
            elements = tuple(f"{ip} . {protocol} . {number}" for ip, number in port.named)
            name = f"ends-{_hash(*elements)}"
            ruleset.sets[name] = (ENDS, elements)
            yield f"ip daddr . meta l4proto . th dport @{name} "
        else:
            ranges = [f"{a}-{b}" if b > a else str(a) for a, b in port.ranges] or [ALL_PORTS]
            by_protocol.setdefault(protocol, []).extend(ranges)
    for protocol, ranges in by_protocol.items():
        if ALL_PORTS in ranges:
            yield f"meta l4proto {protocol} "
        else:
            # Ranges may overlap, which is not possible within a set.
            for each in dict.fromkeys(ranges):
                yield f"{protocol} dport {each} "


def _hash(*parts: str) -> str:
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def changes(old: Ruleset | None, new: Ruleset) -> str:
    """Return the input for `nft -f -` that turns the old rules into the new ones, in one
    transaction.

    If `old` is None, all existing rules are replaced. The result is empty if nothing differs.
    """
    lines: list[str] = [STATIC] if old is None else []
    was = old or Ruleset()
    for name, (definition, elements) in new.sets.items():
        before = was.sets.get(name)
        if before is None:
            lines.append(f"add set {TABLE} {name} {{ {definition} }}")
        present = before[1] if before is not None else ()
        lines += _elements("delete", name, sorted({*present} - {*elements}))
        lines += _elements("add", name, sorted({*elements} - {*present}))
    for name, rules in new.chains.items():
        if name not in was.chains:
            lines.append(f"add chain {TABLE} {name}")
            lines += [f"add rule {TABLE} {name} {rule}" for rule in rules]
    for (where, ip), chain in was.elements.items():
        if new.elements.get((where, ip)) != chain:
            lines.append(f"delete element {TABLE} {where} {{ {ip} }}")
    for (where, ip), chain in new.elements.items():
        if was.elements.get((where, ip)) != chain:
            lines.append(f"add element {TABLE} {where} {{ {ip} : jump {chain} }}")
    lines += [f"flush chain {TABLE} {name}" for name in was.chains if name not in new.chains]
    lines += [f"delete chain {TABLE} {name}" for name in was.chains if name not in new.chains]
    lines += [f"delete set {TABLE} {name}" for name in was.sets if name not in new.sets]
    return "\n".join(lines) + "\n" if lines else ""


def _elements(verb: str, name: str, elements: list[str]) -> list[str]:
    return [f"{verb} element {TABLE} {name} {{ {', '.join(elements)} }}"] if elements else []
