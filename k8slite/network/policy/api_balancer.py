"""Extends egress rules for an API server to the address that all API servers share. Pure.

Users allow access to the API by the endpoints of the Service `kubernetes`. With `up --metrics`,
the proxy sends that Service's connections to the shared address, which is none of its endpoints.
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address, ip_network

import attrs

from k8slite.network.policy.plan import Allowed, Peers, Plan, Ports


@attrs.frozen
class ApiBalancer:
    """The shared IPv4 address of the API servers, their port, and their own addresses."""

    host: str
    port: int
    servers: Sequence[str]

    def extend(self, plan: Plan) -> Plan:
        """Allow the shared address for each pod that may connect to one of the API servers."""
        shared = Allowed((Peers(f"{self.host}/32"),), (Ports("TCP", ((self.port, self.port),)),))
        egress = {
            ip: (*rules, shared) if any(map(self._allows_server, rules)) else rules
            for ip, rules in plan.egress.items()
        }
        return Plan(plan.ingress, egress)

    def _allows_server(self, rule: Allowed) -> bool:
        return (rule.ports is None or any(map(self._has_port, rule.ports))) and any(
            _contains(peers.cidr, server) and not any(_contains(e, server) for e in peers.except_)
            for peers in rule.peers
            if peers.cidr
            for server in self.servers
        )

    def _has_port(self, ports: Ports) -> bool:
        if ports.protocol != "TCP" or ports.name:
            return False
        return not ports.ranges or any(first <= self.port <= last for first, last in ports.ranges)


def _contains(cidr: str, address: str) -> bool:
    return ip_address(address) in ip_network(cidr, strict=False)
