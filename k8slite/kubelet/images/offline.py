"""The setting `K8SLITE_OFFLINE=1`: images are pulled only from registries on this machine."""

from __future__ import annotations

import ipaddress
import os
from typing import Final
from urllib.parse import urlsplit

from k8slite.kubelet.images.mirrors import BadHosts, Host, ways_to
from k8slite.kubelet.images.node_network import current_node

VARIABLE: Final = "K8SLITE_OFFLINE"


def is_offline() -> bool:
    return os.environ.get(VARIABLE, "").strip().lower() not in ("", "0", "false", "no", "off")


def is_loopback(host: str) -> bool:
    """Return whether a host name or address, without a port, means this machine."""
    if host.lower() == "localhost" or host.lower().endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def is_local(host: str) -> bool:
    """Return whether a host is a loopback address, or an address inside the node's cluster."""
    node = current_node()
    return is_loopback(host) or (node is not None and node.contains(host))


def may_contact(domain: str, *, uses_dial_addr: bool = True) -> bool:
    """Return whether the setting allows the registry itself or one of its mirrors.

    `uses_dial_addr` is false for a client that may ignore a host's Unix socket.
    """
    if not is_offline():
        return True
    try:
        return any(
            (uses_dial_addr and host.dial_addr)
            or is_local(urlsplit(host.root or f"//{domain}").hostname or "")
            for host in (each or Host("") for each in ways_to(domain))
        )
    except (BadHosts, ValueError):
        return False
