"""`hostPort`s of pods, as iptables rules in the node's namespace.

Owns two chains and a table of their contents, in a file that survives restarts of the kubelet. The
chains are always written completely, and only on nodes with such pods.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from k8slite.api.meta import Obj
from k8slite.network.namespaces import command_inside
from k8slite.network.netlink import forget_flows
from raftkv.base.atomic_files import write_file

TO_PODS: Final = "K8SLITE-HOSTPORTS"
TO_THEMSELVES: Final = "K8SLITE-HOSTPORTS-MASQ"
JUMPS: Final = (
    ("PREROUTING", "-m", "addrtype", "--dst-type", "LOCAL", "-j", TO_PODS),
    ("OUTPUT", "-m", "addrtype", "--dst-type", "LOCAL", "-j", TO_PODS),
    ("POSTROUTING", "-j", TO_THEMSELVES),
)
FAMILIES: Final = ("iptables", "ip6tables")


def rules_for(pods: Mapping[str, Obj], *, six: bool) -> str:
    """Return the input for `iptables-restore --noflush`, for one IP family. Pure.

    `pods` is keyed by id, with `addresses` and `ports`, in the format of CNI.
    """
    lines = ["*nat", f":{TO_PODS} - [0:0]", f":{TO_THEMSELVES} - [0:0]"]
    for pod in pods.values():
        for address in (each for each in pod["addresses"] if (":" in each) == six):
            target = f"[{address}]" if six else address
            for port in pod["ports"]:
                host = port.get("hostIP") or ""
                only = f" -d {host}" if host not in ("", "0.0.0.0", "::") else ""
                if only and (":" in host) != six:
                    continue
                match = f"-p {port['protocol']} --dport"
                inner = port["containerPort"]
                lines.append(
                    f"-A {TO_PODS}{only} {match} {port['hostPort']}"
                    f" -j DNAT --to-destination {target}:{inner}"
                )
                # The pod could answer neither its own address nor the node's loopback address.
                lines += [
                    f"-A {TO_THEMSELVES} -s {source} -d {address} {match} {inner} -j MASQUERADE"
                    for source in ([address] if six else [address, "127.0.0.0/8"])
                ]
    return "\n".join([*lines, "COMMIT", ""])


class HostPorts:
    """Maintains a node's hostPort rules. Its methods block, so call them in a thread."""

    def __init__(self, directory: Path | None, node_netns: str | None) -> None:
        self._file = None if directory is None else directory / "host-ports.json"
        self._netns = node_netns
        self._pods: dict[str, Obj] = {}
        if self._file is not None:
            with contextlib.suppress(FileNotFoundError):
                self._pods = json.loads(self._file.read_text())

    @property
    def can_bind(self) -> bool:
        return shutil.which("iptables-restore") is not None

    def __contains__(self, pod_id: str) -> bool:
        return pod_id in self._pods

    def set(self, pod_id: str, addresses: Sequence[str], ports: Sequence[Obj]) -> None:
        """Replace the pod's host ports. Raises OSError."""
        pods = {name: pod for name, pod in self._pods.items() if name != pod_id}
        if ports and self.can_bind:
            pods[pod_id] = {"addresses": [*addresses], "ports": [*ports]}
        if pods == self._pods:
            return
        six = any(
            ":" in a for pod in (*pods.values(), *self._pods.values()) for a in pod["addresses"]
        )
        for family in FAMILIES if six else FAMILIES[:1]:
            self._run(
                f"{family}-restore",
                "--noflush",
                "-w",
                "5",
                text=rules_for(pods, six=family == "ip6tables"),
            )
            for chain, *rule in JUMPS:
                if self._run(family, "-w", "5", "-t", "nat", "-C", chain, *rule, must=False):
                    self._run(family, "-w", "5", "-t", "nat", "-I", chain, *rule)
        datagrams = [port["hostPort"] for port in ports if port["protocol"].lower() == "udp"]
        if datagrams:
            forget_flows(self._netns, datagrams, addresses)
        self._pods = pods
        if self._file is not None:
            write_file(self._file, json.dumps(pods).encode(), sync=False)

    def _run(self, *command: str, text: str = "", must: bool = True) -> int:
        argv = command if self._netns is None else command_inside(self._netns, command)
        done = subprocess.run(argv, input=text, capture_output=True, text=True, check=False)
        if must and done.returncode != 0:
            raise OSError(f"hostPort: {command[0]}: {done.stderr.strip()}")
        return done.returncode
