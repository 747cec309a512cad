"""Starts process 1 of an isolated host, and prints its PID.

Run as `python -I -S init.py TREE HOSTNAME BOOT_ID_FILE CGROUP NODE_FILE PIDS`, with the standard
library only. Process 1 has its own mount, UTS, IPC and cgroup namespaces, and outlives the kubelet.
PIDS is `own` for a PID namespace too, or else `shared`.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from typing import NoReturn

if __name__ == "__main__":  # executed by path and isolated
    sys.path.append(__file__.rpartition("/k8slite/kubelet/")[0])

from k8slite.kubelet.host.reboot_requests import FIFO, INIT, SIGNALS
from k8slite.kubelet.runtime.confinement.node import Node, read_node
from k8slite.kubelet.runtime.shim.covers import cover_node
from k8slite.kubelet.runtime.shim.kernel import Failure, attach_mount, check, copy_mount, mount
from raftkv.base.linux.syscalls import (
    CLONE_NEWCGROUP,
    CLONE_NEWIPC,
    CLONE_NEWNS,
    CLONE_NEWPID,
    CLONE_NEWUTS,
    MNT_DETACH,
    MS_BIND,
    MS_NODEV,
    MS_NOEXEC,
    MS_NOSUID,
    MS_PRIVATE,
    MS_REC,
    MS_SHARED,
    libc,
)


def enter_cgroup_namespace(cgroup: str) -> None:
    """Make the node's cgroup, which will contain its pods, the root of a new cgroup namespace."""
    with contextlib.suppress(OSError):  # a rootless cluster may have no cgroups
        join_cgroup(cgroup)
    check(libc.unshare(CLONE_NEWCGROUP), "create a cgroup namespace")
    with contextlib.suppress(OSError):  # a cgroup with limits below it may contain no process
        join_cgroup(f"{cgroup}/init.scope")


def join_cgroup(cgroup: str) -> None:
    with contextlib.suppress(FileExistsError):
        os.mkdir(cgroup)
    with open(f"{cgroup}/cgroup.procs", "r+") as file:
        file.write("0")


def enter_tree(tree: str) -> None:
    """Make the tree the root of a new mount namespace, and drop the machine's mounts."""
    check(libc.unshare(CLONE_NEWNS), "create a mount namespace")
    shared = copy_mount(tree)
    mount("none", "/", "", MS_REC | MS_PRIVATE, "")
    attach_mount(shared, tree)
    os.chdir(tree)
    # pivot_root cannot put the old root on a shared mount, and no pod mounts anything below this.
    parking = "sys/fs/cgroup"
    mount("none", parking, "", MS_PRIVATE, "")
    check(libc.pivot_root(b".", parking.encode()), "change the root")
    os.chdir("/")
    check(libc.umount2(parking.encode(), MNT_DETACH), "leave the machine's root")


def mount_proc(tree: str, boot_id: str, node: Node) -> None:
    mount("proc", f"{tree}/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, "")
    mount("none", f"{tree}/proc", "", MS_PRIVATE, "")
    cover_node(tree, "/proc", node.covers, node.copies)
    mount(boot_id, f"{tree}/proc/sys/kernel/random/boot_id", "", MS_BIND, "")
    mount("none", f"{tree}/proc", "", MS_REC | MS_SHARED, "")


def become_init(tree: str, hostname: str, boot_id: str, node: Node) -> NoReturn:
    check(libc.sethostname(hostname.encode(), len(hostname)), "set the host name")
    mount_proc(tree, boot_id, node)
    null = os.open("/dev/null", os.O_RDWR)
    for fd in (0, 1, 2):
        os.dup2(null, fd)
    import warnings  # noqa: F401  # os.execvp imports it, and the new root has no Python

    enter_tree(tree)
    try:
        requests = os.open(FIFO, os.O_RDWR)
    except FileNotFoundError:  # the user's mount at /run hides it, so only signals arrive
        requests, writer = os.pipe()
        os.dup2(writer, 1)
    os.dup2(requests, 0)
    for number in SIGNALS:  # a shell cannot trap a signal that it inherits as ignored
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    # A shell needs a fraction of Python's memory. The variable keeps the script out of `ps`.
    os.execvpe("sh", ["sh", "-c", 'eval "$INIT"', "init"], {**os.environ, "INIT": INIT})


def start(tree: str, hostname: str, boot_id: str, cgroup: str, node_file: str, pids: str) -> int:
    """Fork process 1, and return its PID once it runs. Raises Failure."""
    enter_cgroup_namespace(cgroup)
    namespaces = CLONE_NEWUTS | CLONE_NEWIPC | (CLONE_NEWPID if pids == "own" else 0)
    check(libc.unshare(namespaces), "create namespaces")
    reader, writer = os.pipe2(os.O_CLOEXEC)
    pid = os.fork()
    if pid == 0:
        try:
            become_init(tree, hostname, boot_id, read_node(node_file))
        except (Failure, OSError) as error:
            os.write(writer, str(error).encode())
        finally:
            os._exit(1)
    os.close(writer)
    with os.fdopen(reader) as pipe:
        if problem := pipe.read():
            raise Failure(problem)
    return pid


if __name__ == "__main__":
    try:
        print(start(*sys.argv[1:]))
    except Failure as failure:
        sys.exit(f"cannot {failure}")
