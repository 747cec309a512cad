"""Opens the network and mount namespaces of one operator, with or without root."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import sys
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.lab.clusters.base.isolation import program
from k8slite.network.egress import LINK, LINK_CIDR, PROGRAM, egress_unavailable_reason
from k8slite.text_files import read_host_file

__all__ = ["CannotIsolate", "Namespaces", "open_namespaces", "why_no_namespaces"]

COMMAND: Final = (sys.executable, "-I", "-S", program.__file__)
RESOLV_CONF: Final = "/etc/resolv.conf"
RESOLVER: Final = LINK_CIDR.replace(".0/24", ".3")
"""Where slirp4netns passes queries on to the machine's name server."""


class CannotIsolate(OSError):
    """The kernel does not allow the namespaces."""


class Namespaces(NamedTuple):
    """The network and mount namespaces of one operator.

    `pid` is a process in them. `proxy` is the machine's port at which HTTP CONNECT leads into them.
    """

    pid: int
    proxy: int

    @property
    def prefix(self) -> list[str]:
        """The arguments to put before a command so that it runs in these namespaces."""
        return [*COMMAND, "enter", str(self.pid)]


def why_no_namespaces() -> str:
    """Why operators cannot be isolated on this machine; "" if they can."""
    try:
        with _hold({}, ()):
            return ""
    except CannotIsolate as error:
        return str(error)


@contextlib.contextmanager
def open_namespaces(
    directory: Path, mounts: Mapping[str, Path], own_ports: Collection[int]
) -> Iterator[Namespaces]:
    """Open namespaces with each of `mounts` mounted at its key. Raises CannotIsolate.

    From inside, what listens on the machine's loopback now can be reached, except at `own_ports`.
    Other machines can be reached if slirp4netns is installed. `directory` is for files.
    """
    has_egress = not egress_unavailable_reason()
    if has_egress:
        text = read_host_file(RESOLV_CONF)
        text, count = re.subn(r"(?m)^nameserver\s+(127\.|::1).*", f"nameserver {RESOLVER}", text)
        if count:
            (directory / "resolv.conf").write_text(text)
            mounts = {**mounts, RESOLV_CONF: directory / "resolv.conf"}
    with _hold(mounts, own_ports) as namespaces:
        with _egress(namespaces.pid) if has_egress else contextlib.nullcontext():
            yield namespaces


@contextlib.contextmanager
def _hold(mounts: Mapping[str, Path], own_ports: Collection[int]) -> Iterator[Namespaces]:
    settings = json.dumps({"mounts": dict(mounts), "own_ports": list(own_ports)}, default=str)
    with subprocess.Popen(
        [*COMMAND, "hold", settings],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,  # Ctrl-C is for the test, which then cleans up
    ) as process:
        assert process.stdout is not None
        line = process.stdout.readline().decode(errors="replace").strip()
        answer = json.loads(line) if line.startswith("{") else {"error": line}
        if "error" in answer:
            why = answer["error"] or "its process has ended"
            raise CannotIsolate(f"this machine allows no network namespace ({why})")
        yield Namespaces(**answer)


@contextlib.contextmanager
def _egress(pid: int) -> Iterator[None]:
    """Run slirp4netns during the block, so that the namespace reaches other machines."""
    user = f"/proc/{pid}/ns/user"
    options = [] if os.path.samefile(user, "/proc/self/ns/user") else [f"--userns-path={user}"]
    options += "--configure", f"--cidr={LINK_CIDR}", "--disable-host-loopback", "--netns-type=path"
    ready, tells_ready = os.pipe()
    awaits_end, end = os.pipe()
    options += f"--ready-fd={tells_ready}", f"--exit-fd={awaits_end}"
    with open(ready, "rb", 0) as readiness, open(end, "wb"):
        with open(tells_ready, "wb"), open(awaits_end, "rb"):
            process = subprocess.Popen(
                [PROGRAM, *options, f"/proc/{pid}/ns/net", LINK],
                pass_fds=(tells_ready, awaits_end),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        try:
            readiness.read(1)
            yield
        finally:
            process.kill()
            process.wait()
