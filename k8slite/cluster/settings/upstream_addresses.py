"""The addresses at which the upstream programs of a cluster reach each other (pure)."""

from __future__ import annotations

from k8slite.cluster.settings.spec import CONTROL_ROLES

ETCD_CLIENT_PORT, ETCD_PEER_PORT = 2379, 2380


def private_address(role: str, number: int) -> str:
    """Return an address in a range that RFC 5737 reserves, so no network of the user has it."""
    return f"192.0.2.{10 * number + CONTROL_ROLES.index(role)}"


def etcd_url(number: int, port: int) -> str:
    return f"https://{private_address('raftkv', number)}:{port}"
