"""Keeps a real kubelet and containerd away from the host's network, files, sysctls and cgroups."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from k8slite.bench.pods.requirements import HIDDEN_DIRECTORIES
from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.network.netlink import Rtnl
from raftkv.base.linux import syscalls
from raftkv.base.linux.syscalls import checked, libc
from raftkv.bench.processes import BenchFailed

NODE_IP: Final = "10.243.0.1"
GLOBAL_SYSCTLS: Final = (
    "kernel/keys/root_maxbytes", "kernel/keys/root_maxkeys", "kernel/panic",
    "kernel/panic_on_oops", "vm/overcommit_memory", "vm/panic_on_oom",
)  # fmt: skip
"""The kubelet sets these when it starts, and no namespace covers them."""


def unshare_pids() -> None:
    """Make the next child the init process of a new PID namespace. Raises BenchFailed."""
    if libc.unshare(syscalls.CLONE_NEWPID) < 0:
        raise BenchFailed(
            "cannot create a PID namespace; --compare needs root on a host, or a container that "
            "was started with --privileged"
        )


@contextlib.contextmanager
def temporary_cgroup(work: Path) -> Iterator[str]:
    """Create a cgroup for the kubelet's pods, and yield its path. Raises OSError.

    In the default cgroup, the kubelet would kill the pods of any other kubelet on this host.
    """
    name = cgroups.parent_of(work)
    try:
        for tree in cgroups.trees():
            (tree / name).mkdir()
            if cgroups.is_one_tree():  # the kubelet rejects a cgroup that lacks a controller
                for controller in (tree / "cgroup.controllers").read_text().split():
                    with contextlib.suppress(OSError):
                        (tree / "cgroup.subtree_control").write_text(f"+{controller}")
        yield f"/{name}"
    finally:
        cgroups.remove_groups(name)


def isolate(work: Path) -> None:
    """Give the init process of a PID namespace its own network and mounts. Raises OSError."""
    libc.prctl(syscalls.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    checked(libc.unshare(syscalls.CLONE_NEWNS | syscalls.CLONE_NEWNET), "create namespaces")
    _mount("none", "/", flags=syscalls.MS_REC | syscalls.MS_PRIVATE)
    _mount("proc", "/proc", kind="proc")
    for directory in HIDDEN_DIRECTORIES:
        if directory == "/run":
            _mount("tmpfs", directory, kind="tmpfs")
        else:  # on the same disk as k8slite's images and logs
            (own := work / Path(directory).name).mkdir()
            _mount(own, directory, flags=syscalls.MS_BIND)
    for sysctl in (Path("/proc/sys", name) for name in GLOBAL_SYSCTLS):
        if sysctl.exists():
            (work / sysctl.name).write_text(sysctl.read_text())
            _mount(work / sysctl.name, sysctl, flags=syscalls.MS_BIND)
    # The kubelet needs shared mounts. They were private, so nothing propagates to the host.
    _mount("none", "/", flags=syscalls.MS_REC | syscalls.MS_SHARED)
    with Rtnl() as network:
        network.set_up("lo")
        network.add_address("lo", f"{NODE_IP}/32")
    os.environ["NO_PROXY"] = "*"  # the host's HTTP proxy is unreachable from here


def _mount(source: str | Path, target: str | Path, *, kind: str = "", flags: int = 0) -> None:
    result = libc.mount(os.fsencode(source), os.fsencode(target), kind.encode(), flags, None)
    checked(result, f"mount {target}")
