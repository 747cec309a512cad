"""Gives pods egress to other machines, without adding rules or routes on the host.

If slirp4netns is installed, it receives the packets that leave the cluster's network and opens
ordinary sockets for them. So it works in a user namespace, and whatever the machine's firewall does
to forwarded packets.
"""

from __future__ import annotations

import contextlib
import os
import select
import shutil
import signal
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from k8slite.network import namespaces
from raftkv.base.linux.netns import NetnsThread

PROGRAM: Final = "slirp4netns"
TUNNELS: Final = Path("/dev/net/tun")
LINK: Final = "tap0"
LINK_CIDR: Final = "169.254.89.0/24"
"""Link-local, since the default, 10.0.2.0/24, would hide real hosts or collide with pods."""
READY_SECONDS: Final = 5.0


def egress_unavailable_reason() -> str:
    """Return why egress is unavailable, or "" if it is available."""
    if shutil.which(PROGRAM) is None:
        return f"{PROGRAM} is not installed"
    if not os.access(TUNNELS, os.R_OK | os.W_OK):
        return f"{TUNNELS} cannot be opened"
    return ""


def open_egress(namespace: str, inner: Sequence[str], outside: NetnsThread | None = None) -> None:
    """Connect the network namespace to that of `outside`, by default ours. Packets to the IPv4
    ranges `inner` never leave.

    The process is not supervised: it ends by `close_egress`, or with its PID namespace. Raises
    OSError.
    """
    start = outside.popen if outside else subprocess.Popen
    reader, writer = os.pipe()
    try:
        process = start(
            [
                PROGRAM,
                "--configure",
                f"--cidr={LINK_CIDR}",
                "--mtu=65520",
                "--disable-host-loopback",
                f"--ready-fd={writer}",
                "--netns-type=path",
                namespace,
                LINK,
            ],
            pass_fds=(writer,),
            start_new_session=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        threading.Thread(target=process.wait, daemon=True).start()  # leave no zombie
        os.close(writer)
        writer = -1
        if not select.select([reader], [], [], READY_SECONDS)[0] or not os.read(reader, 1):
            process.kill()
            raise OSError(f"{PROGRAM} did not connect {namespace}")
    finally:
        os.close(reader)
        if writer >= 0:
            os.close(writer)
    namespaces.set_sysctls(namespace, {"ipv4/ip_forward": "1"})
    kept_in = "".join(f"-A FORWARD -o {LINK} -d {cidr} -j DROP\n" for cidr in inner)
    rules = f"*mangle\n{kept_in}COMMIT\n*nat\n-A POSTROUTING -o {LINK} -j MASQUERADE\nCOMMIT\n"
    with namespaces.inside(namespace):
        done = subprocess.run(
            ["iptables-restore", "--noflush"],
            input=rules,
            capture_output=True,
            text=True,
            check=False,
        )
    if done.returncode:
        raise OSError(f"iptables-restore: {done.stderr.strip()}")


def close_egress(namespace: str) -> None:
    """End the process that `open_egress` started for the namespace, if there is one."""
    first = f"{PROGRAM}\0".encode()
    last = f"\0{namespace}\0{LINK}\0".encode()
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # it has ended
            command = Path("/proc", pid, "cmdline").read_bytes()
            if command.startswith(first) and command.endswith(last):
                os.kill(int(pid), signal.SIGKILL)
