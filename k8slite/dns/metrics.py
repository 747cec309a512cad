"""The DNS server's metrics, with the names and labels that CoreDNS has in a kubeadm cluster."""

from __future__ import annotations

from typing import Final, NamedTuple

import dns.rcode
import trio

from raftkv.base.prometheus import Metrics, exponential_buckets

SECONDS: Final = exponential_buckets(0.00025, 16)
SERVER: Final = {"server": "dns://:53", "view": "", "zone": "."}
TYPES: Final = frozenset({
    "A", "AAAA", "ANY", "CNAME", "DNSKEY", "DS", "HTTPS", "MX", "NS", "NSEC", "NSEC3", "PTR",
    "RRSIG", "SOA", "SRV", "TXT",
})  # fmt: skip
"""All others are counted as "other", so that clients cannot create thousands of series."""
CODES: Final = [dns.rcode.to_text(dns.rcode.Rcode.make(code)) for code in range(16)]
HELP: Final = {
    "coredns_dns_request_duration_seconds": "Time to answer a query.",
    "coredns_dns_requests_total": "Queries, by transport and record type.",
    "coredns_dns_responses_total": "Responses, by response code.",
    "coredns_proxy_request_duration_seconds": "Time until an upstream name server answered.",
}


class Query(NamedTuple):
    """What the metrics need to know about a query."""

    received_at: float
    protocol: str
    is_ipv6: bool
    type: str


class DnsMetrics:
    def __init__(self) -> None:
        self.registry = Metrics(HELP)
        counter, histogram = self.registry.counter, self.registry.histogram
        self._requests = counter("coredns_dns_requests_total", ("family", "proto", "type", *SERVER))
        self._responses = counter("coredns_dns_responses_total", ("plugin", "rcode", *SERVER))
        self._seconds = histogram("coredns_dns_request_duration_seconds", (*SERVER,), SECONDS)
        self._upstream_seconds = histogram(
            "coredns_proxy_request_duration_seconds", ("proxy_name", "rcode", "to"), SECONDS
        )
        for code in ("NOERROR", "SERVFAIL"):  # `rate` would miss a series' first increments
            self._responses.add("", code, *SERVER.values(), by=0)

    def answered(self, query: Query, response: bytes) -> None:
        kind = query.type if query.type in TYPES else "other"
        self._requests.add("2" if query.is_ipv6 else "1", query.protocol, kind, *SERVER.values())
        self._responses.add("", _code(response), *SERVER.values())
        self._seconds.observe(trio.current_time() - query.received_at, *SERVER.values())

    def forwarded(self, upstream: str, response: bytes, seconds: float) -> None:
        self._upstream_seconds.observe(seconds, "forward", _code(response), upstream)


def _code(response: bytes) -> str:
    return CODES[response[3] & 0x0F]
