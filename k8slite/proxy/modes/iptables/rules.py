"""Computes the iptables chains of kube-proxy from a table. Pure.

Chain names, comments and the order of rules are those of kube-proxy's iptables mode, so that its
documentation and debugging guides apply. A chain's name is a hash of the port's name and protocol,
so it does not change while the port exists. A change of endpoints changes only the chains of that
service.

    PREROUTING, OUTPUT -> KUBE-SERVICES -> KUBE-SVC-... (cluster IP) -> KUBE-SEP-... -> DNAT
                                        -> KUBE-NODEPORTS -> KUBE-EXT-... -> KUBE-SVC-... or, for
                                           the external policy Local, KUBE-SVL-...
    POSTROUTING -> KUBE-POSTROUTING: masquerades what KUBE-MARK-MASQ has marked
    filter: KUBE-SERVICES and KUBE-EXTERNAL-SERVICES reject services without endpoints
            KUBE-PROXY-FIREWALL drops what KUBE-FW-... of a load balancer's address did not accept
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Collection, Iterable, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from k8slite.proxy.table import IPV4, Endpoint, Key, ServicePort, Table

Name = tuple[str, str]
"""A table and one of its chains."""
Chains = dict[Name, tuple[str, ...]]
"""The rules of each chain, without the prefix "-A CHAIN "."""

MARK: Final = "0x4000"
CANARY: Final = "KUBE-PROXY-CANARY"
LARGE_ENDPOINTS: Final = 1000
"""With more endpoints, their rules have no comments, like in kube-proxy."""
HUGE_ENDPOINTS: Final = 10_000
"""With more, endpoints have a chain only if they need one. Whenever a rule is added, the kernel
checks all chains, which takes 3 microseconds for each.
"""
CHAINS_AT_ONCE: Final = 1000
NODE_PORTS_NOTE: Final = (
    '"kubernetes service nodeports; NOTE: this must be the last rule in this chain"'
)
_NEW: Final = "-m conntrack --ctstate NEW"
_PORTALS: Final = f'{_NEW} -m comment --comment "kubernetes service portals" -j KUBE-SERVICES'
_EXTERNAL: Final = (
    f'{_NEW} -m comment --comment "kubernetes externally-visible service portals" '
    "-j KUBE-EXTERNAL-SERVICES"
)
_FIREWALL: Final = (
    f'{_NEW} -m comment --comment "kubernetes load balancer firewall" -j KUBE-PROXY-FIREWALL'
)
JUMPS: Final[tuple[tuple[str, str, str], ...]] = (
    ("nat", "PREROUTING", '-m comment --comment "kubernetes service portals" -j KUBE-SERVICES'),
    ("nat", "OUTPUT", '-m comment --comment "kubernetes service portals" -j KUBE-SERVICES'),
    (
        "nat",
        "POSTROUTING",
        '-m comment --comment "kubernetes postrouting rules" -j KUBE-POSTROUTING',
    ),
    ("filter", "INPUT", _FIREWALL),
    ("filter", "FORWARD", _FIREWALL),
    ("filter", "OUTPUT", _FIREWALL),
    ("filter", "INPUT", _EXTERNAL),
    ("filter", "FORWARD", _EXTERNAL),
    ("filter", "FORWARD", _PORTALS),
    ("filter", "OUTPUT", _PORTALS),
    (
        "filter",
        "FORWARD",
        '-m comment --comment "kubernetes forwarding rules" -j KUBE-FORWARD',
    ),
)
"""(table, built-in chain, rule): the jumps into our chains, inserted at the top."""


class _Style(NamedTuple):
    """Whether the table is small enough for comments and for a chain per endpoint."""

    comments: bool = True
    all_chains: bool = True


class _Shared(NamedTuple):
    """The rules of one port in the chains that all Services share."""

    portals: tuple[str, ...]
    node_ports: tuple[str, ...]
    rejects: tuple[str, ...]
    external_rejects: tuple[str, ...]
    firewall: tuple[str, ...]


class _Part(NamedTuple):
    """The rules and chains for one port of a Service."""

    entry: ServicePort
    shared: _Shared
    chains: Chains


class ChainBuilder:
    """Builds the chains of one address family for a table.

    Results for unchanged ports are cached, so their rules are the same objects as before.

    `cluster_cidr` is the pods' range. Packets from other sources to a cluster IP are masqueraded,
    as the replies must pass this node.
    """

    def __init__(self, cluster_cidr: str, family: str = IPV4) -> None:
        self._cluster_cidr = cluster_cidr
        self._family = family
        self._parts: dict[Key, _Part] = {}
        self._chains: Chains = {}
        self._style = _Style()
        self.touched: set[Name] = set()
        """Chains that may differ between the last two results."""

    def build(self, table: Table) -> Chains:
        family = self._family
        own = {key: entry for key, entry in table.items() if key[2] == family}
        size = sum([len(entry.endpoints) for entry in own.values()])
        margin = 0 if self._style.all_chains else HUGE_ENDPOINTS // 10  # each switch takes seconds
        style = _Style(size <= LARGE_ENDPOINTS, size <= HUGE_ENDPOINTS - margin)
        touched = self.touched = set[Name]()
        if style != self._style:
            self._style = style
            touched.update(self._chains)
            self._parts, self._chains = {}, {}
        parts = self._parts
        new = [
            key for key, entry in own.items() if key not in parts or parts[key].entry is not entry
        ]
        gone = parts.keys() - own.keys()
        if self._chains and not new and not gone:
            return self._chains
        chains = dict(self._chains)
        for key in (*gone, *new):
            for name in parts[key].chains if key in parts else ():
                del chains[name]
                touched.add(name)
        made = {key: self._part(own[key]) for key in new}
        for part in made.values():
            chains.update(part.chains)
            touched.update(part.chains)
        self._parts = {key: made.get(key) or parts[key] for key in own}
        if (
            not self._chains
            or gone
            or any(key not in parts or made[key].shared != parts[key].shared for key in new)
        ):
            fixed = _fixed_chains([part.shared for part in self._parts.values()])
            chains.update(fixed)
            touched.update(fixed)
        self._chains = chains
        return chains

    def _part(self, entry: ServicePort) -> _Part:
        chains: Chains = {}
        _service_chains(entry, self._cluster_cidr, chains, self._style)
        shared = _Shared(
            tuple(_portals(entry)),
            tuple(_node_port(entry)),
            tuple(_internal_rejects(entry)),
            tuple(_external_rejects(entry)),
            tuple(_firewall(entry)),
        )
        return _Part(entry, shared, chains)


def _fixed_chains(parts: Sequence[_Shared]) -> Chains:
    last = f"-m comment --comment {NODE_PORTS_NOTE} -m addrtype --dst-type LOCAL -j KUBE-NODEPORTS"
    return {
        ("nat", "KUBE-SERVICES"): (*(rule for part in parts for rule in part.portals), last),
        ("nat", "KUBE-NODEPORTS"): tuple(rule for part in parts for rule in part.node_ports),
        ("nat", CANARY): (),
        ("filter", CANARY): (),
        ("nat", "KUBE-MARK-MASQ"): (f"-j MARK --or-mark {MARK}",),
        ("nat", "KUBE-POSTROUTING"): (
            f"-m mark ! --mark {MARK}/{MARK} -j RETURN",
            f"-j MARK --xor-mark {MARK}",
            '-m comment --comment "kubernetes service traffic requiring SNAT" '
            "-j MASQUERADE --random-fully",
        ),
        ("filter", "KUBE-SERVICES"): tuple(rule for part in parts for rule in part.rejects),
        ("filter", "KUBE-EXTERNAL-SERVICES"): tuple(
            rule for part in parts for rule in part.external_rejects
        ),
        ("filter", "KUBE-PROXY-FIREWALL"): tuple(rule for part in parts for rule in part.firewall),
        ("filter", "KUBE-FORWARD"): (
            "-m conntrack --ctstate INVALID -j DROP",
            f'-m comment --comment "kubernetes forwarding rules" -m mark --mark {MARK}/{MARK} '
            "-j ACCEPT",
            '-m comment --comment "kubernetes forwarding conntrack rule" '
            "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
        ),
    }


@lru_cache(maxsize=1024)  # the rules of a port need the same names several times
def _hash(*parts: str) -> str:
    digest = hashlib.sha256("".join(parts).encode()).digest()
    return base64.b32encode(digest[:10]).decode()


def _chain(prefix: str, entry: ServicePort) -> str:
    return f"KUBE-{prefix}-{_hash(entry.key, entry.protocol.lower())}"


def _endpoint_chain(entry: ServicePort, endpoint: Endpoint) -> str:
    return f"KUBE-SEP-{_hash(entry.key, entry.protocol.lower(), str(endpoint))}"


def _match(entry: ServicePort, address: str = "", port: int = 0) -> str:
    protocol = entry.protocol.lower()
    destination = f"-d {host_cidr(address)} " if address else ""
    return f"-m {protocol} -p {protocol} {destination}--dport {port or entry.port}"


def host_cidr(ip: str) -> str:
    """Return the address as a CIDR, as in listed rules."""
    return f"{ip}/128" if ":" in ip else f"{ip}/32"


def _comment(text: str) -> str:
    return f'-m comment --comment "{text}"'


def _is_external(entry: ServicePort) -> bool:
    return bool(entry.node_port or entry.external_ips)


def _portals(entry: ServicePort) -> list[str]:
    """Return the rules in nat KUBE-SERVICES, from the Service's addresses to its chains."""
    rules = []
    if entry.cluster_endpoints:
        chain = _chain("SVL" if entry.internal_local else "SVC", entry)
        rules.append(
            f"{_comment(entry.key + ' cluster IP')} {_match(entry, entry.cluster_ip)} -j {chain}"
        )
    if entry.endpoints:
        for ip in entry.external_ips:
            comment, chain = f"{entry.key} external IP", "EXT"
            if ip in entry.balancer_ips:
                comment = f"{entry.key} loadbalancer IP"
                chain = "FW" if entry.source_ranges else "EXT"
            rules.append(f"{_comment(comment)} {_match(entry, ip)} -j {_chain(chain, entry)}")
    return rules


def _firewall(entry: ServicePort) -> list[str]:
    """Return the rules in filter KUBE-PROXY-FIREWALL, which drop packets that source ranges do not
    allow.
    """
    if not entry.source_ranges or not entry.endpoints:
        return []
    comment = _comment(f"{entry.key} traffic not accepted by {_chain('FW', entry)}")
    return [f"{comment} {_match(entry, ip)} -j DROP" for ip in entry.balancer_ips]


def _firewall_chain(entry: ServicePort) -> Iterable[str]:
    for source in entry.source_ranges:
        yield f"{_comment(entry.key + ' loadbalancer IP')} -s {source} -j {_chain('EXT', entry)}"
    note = f"other traffic to {entry.key} will be dropped by KUBE-PROXY-FIREWALL"
    yield _comment(note)


def _node_port(entry: ServicePort) -> list[str]:
    if not entry.node_port or not entry.endpoints:
        return []
    match = _match(entry, "", entry.node_port)
    return [f"{_comment(entry.key)} {match} -j {_chain('EXT', entry)}"]


def _internal_rejects(entry: ServicePort) -> list[str]:
    if entry.cluster_endpoints:
        return []
    if entry.endpoints:
        comment = _comment(f"{entry.key} has no local endpoints")
        verdict = "DROP"
    else:
        comment = _comment(f"{entry.key} has no endpoints")
        verdict = "REJECT"
    return [f"{comment} {_match(entry, entry.cluster_ip)} -j {verdict}"]


def _external_rejects(entry: ServicePort) -> list[str]:
    if not _is_external(entry) or entry.external_endpoints:
        return []
    if entry.endpoints:
        comment = _comment(f"{entry.key} has no local endpoints")
        verdict = "DROP"
    else:
        comment = _comment(f"{entry.key} has no endpoints")
        verdict = "REJECT"
    rules = [f"{comment} {_match(entry, ip)} -j {verdict}" for ip in entry.external_ips]
    if entry.node_port:
        match = _match(entry, "", entry.node_port)
        rules.append(f"{comment} -m addrtype --dst-type LOCAL {match} -j {verdict}")
    return rules


def _service_chains(entry: ServicePort, cluster_cidr: str, chains: Chains, style: _Style) -> None:
    """Add the chains KUBE-SVC (all endpoints), KUBE-SVL (local ones), KUBE-EXT and KUBE-SEP."""
    if not entry.endpoints:
        return
    external = _is_external(entry)
    needs_all = not entry.internal_local or external
    needs_local = (entry.internal_local or (entry.external_local and external)) and bool(
        entry.local_endpoints
    )
    outsiders = (
        f"{_comment(entry.key + ' cluster IP')} {_match(entry, entry.cluster_ip)} "
        f"! -s {cluster_cidr} -j KUBE-MARK-MASQ"
    )
    used: dict[Endpoint, None] = {}
    if needs_all:
        first = [] if entry.internal_local or not cluster_cidr else [outsiders]
        chains["nat", _chain("SVC", entry)] = (*first, *_choose(entry, entry.endpoints, style))
        used.update(dict.fromkeys(entry.endpoints))
    if needs_local:
        first = [outsiders] if entry.internal_local and cluster_cidr else []
        chains["nat", _chain("SVL", entry)] = (
            *first,
            *_choose(entry, entry.local_endpoints, style),
        )
        used.update(dict.fromkeys(entry.local_endpoints))
    if external:
        chains["nat", _chain("EXT", entry)] = tuple(_external_chain(entry, cluster_cidr))
    if entry.balancer_ips and entry.source_ranges:
        chains["nat", _chain("FW", entry)] = tuple(_firewall_chain(entry))
    for endpoint in used:
        if _has_chain(entry, endpoint, style):
            rules = _endpoint_rules(entry, endpoint, style.comments)
            chains["nat", _endpoint_chain(entry, endpoint)] = rules


def _has_chain(entry: ServicePort, endpoint: Endpoint, style: _Style) -> bool:
    """Return whether an endpoint gets its own chain, as affinity and hairpin NAT require.

    Pods of other nodes arrive here only through KUBE-EXT, which masquerades them anyway, unless the
    policy is Local.
    """
    return (
        style.all_chains
        or not endpoint.remote
        or bool(entry.affinity_seconds)
        or entry.external_local
    )


def _external_chain(entry: ServicePort, cluster_cidr: str) -> Iterable[str]:
    everywhere = _chain("SVC", entry)
    if not entry.external_local:
        yield f"{_comment(f'masquerade traffic for {entry.key} external destinations')} " + (
            "-j KUBE-MARK-MASQ"
        )
        yield f"-j {everywhere}"
        return
    if cluster_cidr:
        comment = _comment(f"pod traffic for {entry.key} external destinations")
        yield f"{comment} -s {cluster_cidr} -j {everywhere}"
    own = "-m addrtype --src-type LOCAL"
    comment = _comment(f"masquerade LOCAL traffic for {entry.key} external destinations")
    yield f"{comment} {own} -j KUBE-MARK-MASQ"
    comment = _comment(f"route LOCAL traffic for {entry.key} external destinations")
    yield f"{comment} {own} -j {everywhere}"
    if entry.local_endpoints:
        yield f"-j {_chain('SVL', entry)}"


def _choose(entry: ServicePort, endpoints: Sequence[Endpoint], style: _Style) -> Iterable[str]:
    """Choose a random endpoint with equal probabilities. With session affinity, the client's
    previous endpoint comes first.
    """
    comments = style.comments
    if entry.affinity_seconds:
        for endpoint in endpoints:
            chain = _endpoint_chain(entry, endpoint)
            comment = _comment(f"{entry.key} -> {endpoint}") + " " if comments else ""
            yield (
                f"{comment}-m recent --name {chain} --rcheck "
                f"--seconds {entry.affinity_seconds} --reap -j {chain}"
            )
    for index, endpoint in enumerate(endpoints):
        comment = _comment(f"{entry.key} -> {endpoint}") + " " if comments else ""
        left = len(endpoints) - index
        chance = f"-m statistic --mode random --probability {1 / left:0.10f} " if left > 1 else ""
        if _has_chain(entry, endpoint, style):
            yield f"{comment}{chance}-j {_endpoint_chain(entry, endpoint)}"
        else:
            protocol = entry.protocol.lower()
            yield f"{comment}{chance}-p {protocol} -j DNAT --to-destination {endpoint}"


def _endpoint_rules(entry: ServicePort, endpoint: Endpoint, comments: bool) -> tuple[str, ...]:
    """Masquerade hairpin traffic of a pod to itself, so that replies pass the node."""
    comment = _comment(entry.key) + " " if comments else ""
    protocol = entry.protocol.lower()
    recent = ""
    if entry.affinity_seconds:
        recent = f"-m recent --name {_endpoint_chain(entry, endpoint)} --set "
    return (
        f"{comment}-s {host_cidr(endpoint.ip)} -j KUBE-MARK-MASQ",
        f"{comment}{recent}-m {protocol} -p {protocol} -j DNAT --to-destination {endpoint}",
    )


def changes(
    old: Chains, new: Chains, names: Collection[Name] | None = None, at_once: int = CHAINS_AT_ONCE
) -> list[str]:
    """Return the inputs for `iptables-restore --noflush` that turn the old chains into the new
    ones.

    `names` holds chains that may differ, or None for any. Only changed chains are written. Each
    input is one transaction per table. Usually there is one, but very large changes are split,
    since the tool's time grows with the square of the number of chains. References to Services'
    chains come last, so each Service always has its complete old or new rules. Obsolete chains are
    flushed and deleted after all references to them.
    """
    if names is None:
        names = old.keys() | new.keys()
    changed = {name: new[name] for name in names if name in new and old.get(name) != new[name]}
    gone = sorted(name for name in names if name not in new and name in old)
    texts = []
    for table in ("filter", "nat"):
        own = _callees_first(table, changed)
        while len(own) > at_once:
            texts.append(_transaction(table, new, own[:at_once], []))
            own = own[at_once:]
        last = [chain for where, chain in gone if where == table]
        if own or last:
            texts.append(_transaction(table, new, own, last))
    if len(changed) <= at_once:
        texts = ["".join(texts)] if texts else []
    return texts


def _callees_first(table: str, changed: Chains) -> list[str]:
    """Return the changed chains of a table, each after those that it jumps to, and near them.

    The tool must ask the kernel about chains that are not in its input.
    """
    order: dict[str, None] = {}

    def add(chain: str) -> None:
        if chain in order or (table, chain) not in changed:
            return
        for rule in changed[table, chain]:
            target = rule.rpartition(" ")[2]
            if target.startswith("KUBE-"):
                add(target)
        order[chain] = None

    for where, chain in changed:
        if where == table:
            add(chain)
    return list(order)


def _transaction(table: str, new: Chains, names: list[str], gone: list[str]) -> str:
    # iptables-nft searches its list of chains from the start. In reverse order it finds each one at
    # once; otherwise ten thousand chains take a minute.
    lines = [f"*{table}", *(f":{name} - [0:0]" for name in sorted((*names, *gone), reverse=True))]
    for name in sorted(names, reverse=True):
        lines += [f"-A {name} {rule}" for rule in new[table, name]]
    lines += [f"-X {name}" for name in gone]
    return "\n".join([*lines, "COMMIT", ""])
