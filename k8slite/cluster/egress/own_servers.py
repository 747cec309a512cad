"""Tells the servers that a test runs on this machine from those of the user.

A server is the test's if its process descends from the test's process. A server that has left its
parent, as `webhook &` in a setup command does, is known by an environment that names the cluster.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import MARK, Layout

LISTEN: Final = "0A"


def own_listeners(layout: Layout, spec: ClusterSpec, port: int) -> list[str]:
    """Return the IP addresses at which the test's processes accept connections to a TCP port."""
    sockets = dict(_listening(port))
    pids = map(int, filter(str.isdigit, os.listdir("/proc"))) if sockets else ()
    own = (pid for pid in pids if _descends(pid, spec.test_process) or _is_told(pid, layout, spec))
    return sorted({sockets[file] for pid in own for file in _files_of(pid) if file in sockets})


def serves(listener: str, address: str) -> bool:
    """Whether a socket that listens at `listener` gets this machine's connections to `address`."""
    bound = ipaddress.ip_address(listener)
    wanted = ipaddress.ip_address(address)
    if not bound.is_unspecified or bound.version < wanted.version:
        return bound == wanted
    family = socket.AF_INET6 if wanted.version == 6 else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, 1))  # only looks up the route
        return wanted.is_loopback or ipaddress.ip_address(probe.getsockname()[0]) == wanted
    return False


def _listening(port: int) -> Iterator[tuple[str, str]]:
    """Yield each listening socket as /proc/PID/fd shows it, with its address."""
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(FileNotFoundError), open(f"/proc/self/net/{table}") as file:
            file.readline()
            for fields in map(str.split, file):
                if fields[3] != LISTEN:  # they come first
                    break
                digits, _, own_port = fields[1].partition(":")
                if int(own_port, 16) == port:
                    words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
                    bound = ipaddress.ip_address(b"".join(struct.pack("=I", w) for w in words))
                    yield f"socket:[{fields[9]}]", str(getattr(bound, "ipv4_mapped", None) or bound)


def _descends(pid: int, ancestor: int) -> bool:
    with contextlib.suppress(OSError):
        while pid and pid != ancestor:
            pid = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])
    return bool(pid) and pid == ancestor


def _is_told(pid: int, layout: Layout, spec: ClusterSpec) -> bool:
    """Whether a process was started for this cluster, or by it."""
    try:
        variables = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes()).split("\0")
    except OSError:
        return False
    marks = f"{MARK}={spec.name}", f"{MARK}={layout.root}"
    return any(each in marks or each.startswith(f"KUBECONFIG={layout.root}/") for each in variables)


def _files_of(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):
        for name in os.listdir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):
                yield os.readlink(f"/proc/{pid}/fd/{name}")
