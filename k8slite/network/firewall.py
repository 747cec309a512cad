"""Detects whether the host's firewall blocks a cluster, and suggests a command to fix it.

The machine's firewall is never changed: that is its administrator's decision.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import socket
import subprocess
from typing import TYPE_CHECKING, Final

from k8slite.network import namespaces

if TYPE_CHECKING:
    from k8slite.network.topology import Switch

PROBE_SECONDS: Final = 3.5
"""Enough for two retransmissions. The kernel answers by itself, so load does not matter."""
COMMAND_SECONDS: Final = 3.0
PROBE_SUBNET: Final = "198.51.100.0/24"
"""Reserved for documentation, so no real network has it."""
ALL_CLUSTERS: Final = "k8s-+"
"""The interfaces of all clusters on the host, in the syntax of iptables, ufw and firewalld."""
BLOCKED: Final = "this machine's firewall blocks incoming packets from nodes"


def loopback_error() -> OSError | None:
    """Try a TCP connection over 127.0.0.1, and return the error if it fails."""
    try:
        with socket.create_server(("127.0.0.1", 0)) as server:
            socket.create_connection(server.getsockname(), PROBE_SECONDS).close()
    except OSError as error:
        return error
    return None


def check_host_is_reached(switch: Switch, netns: str, port: int) -> None:
    """Connect from a node to a free port of the host. Raises OSError with cause and remedy."""
    if error := _connect(netns, switch.host_address, port):
        what = f"nodes cannot connect to the API servers at {switch.host_address}:{port} ({error})"
        why, fix = _why_not_reached(switch)
        raise OSError(f"{what}: {why} (fix: {fix})")


def probe_firewall() -> tuple[str, str] | None:
    """Return why the nodes of a new cluster would not reach the host, and the fix.

    Raises OSError.
    """
    from k8slite.network import removal, topology
    from k8slite.network.netlink import Rtnl

    cluster = f"probe{os.getpid()}"
    try:
        switch = topology.create_switch(cluster, PROBE_SUBNET)
        with Rtnl(switch.netns) as rtnl:
            rtnl.add_address(topology.SWITCH_BRIDGE, f"{switch.node_address(1)}/24")
        if not _connect(switch.netns, switch.host_address, 0):
            return None
        return BLOCKED, command_to_admit(ALL_CLUSTERS)
    finally:
        removal.delete_cluster(cluster)


def _connect(netns: str, host: str, port: int) -> str:
    """Listen on the host, and connect from the namespace. Returns the error, or ""."""
    with namespaces.inside(netns):
        client = socket.socket()
    with client, socket.create_server((host, port)) as server:
        client.settimeout(PROBE_SECONDS)
        try:
            client.connect(server.getsockname())
        except OSError as error:
            return error.strerror or str(error)
    return ""


def _why_not_reached(switch: Switch) -> tuple[str, str]:
    with socket.socket(type=socket.SOCK_DGRAM) as probe, contextlib.suppress(OSError):
        probe.connect((switch.node_address(1), 1))  # only looks up the route
        if probe.getsockname()[0] == switch.host_address:
            return BLOCKED, command_to_admit(ALL_CLUSTERS)
    return (
        f"a routing rule of this machine, probably a VPN's, diverts packets for {switch.subnet}",
        f"sudo ip rule add to {switch.subnet} lookup main priority 1",
    )


def command_to_admit(interface: str) -> str:
    """Return the command that accepts all packets from an interface, for the firewall that is in
    use.
    """
    if "Status: active" in _output("ufw", "status"):
        return f"sudo ufw allow in on {interface}"
    if _output("firewall-cmd", "--state").strip() == "running":
        return f"sudo firewall-cmd --zone=trusted --add-interface={interface}"
    # A packet must pass every chain of the hook, so each one needs the rule.
    rule = f"""iifname '"{interface.replace("+", "*")}"' accept"""
    commands = [f"sudo nft insert rule {chain} {rule}" for chain in _input_chains()]
    rules = _output("iptables", "-S", "INPUT").strip()
    if not commands or rules not in ("", "-P INPUT ACCEPT"):
        commands.append(f"sudo iptables -I INPUT -i {interface} -j ACCEPT")
    return " && ".join(commands)


def _input_chains() -> list[str]:
    """Return the family, table and name of the nftables chains that filter incoming IPv4, except
    iptables'.
    """
    try:
        listed = json.loads(_output("nft", "--json", "list", "chains"))["nftables"]
    except (ValueError, KeyError):
        return []
    chains = [
        f"{chain['family']} {chain['table']} {chain['name']}"
        for chain in (entry.get("chain", {}) for entry in listed)
        if (chain.get("hook"), chain.get("type")) == ("input", "filter")
        and chain["family"] in ("ip", "inet")
    ]
    return [chain for chain in chains if not (chain.startswith("ip ") and chain.endswith(" INPUT"))]


def _output(program: str, *arguments: str) -> str:
    """Return what a program prints, untranslated, or "" if it is not installed or fails."""
    try:
        return subprocess.run(
            [shutil.which(program) or program, *arguments],
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            env={"LC_ALL": "C", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
            timeout=COMMAND_SECONDS,
            check=True,
        ).stdout
    except (OSError, subprocess.SubprocessError):
        return ""
