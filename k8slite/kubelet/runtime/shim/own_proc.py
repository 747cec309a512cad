"""Makes `self` work in the node's /proc, for a container that mounts it without `hostPID`.

On a real node, a container's PID namespace is a child of the node's, so the node's /proc has an
entry for each of its processes. Ours are children of the machine's, and `self` leads nowhere, as do
`net` and `mounts`. So the container's own /proc is mounted inside the node's, and `self` is covered
with a link to it. The link is relative, so that it also works after `chroot /host`.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from typing import Final

from k8slite.kubelet.runtime.shim.kernel import (
    attach_mount,
    check,
    copy_mount,
    mount,
    run_in_child,
)
from raftkv.base.linux.syscalls import CLONE_NEWNS, MS_BIND, MS_REC, MS_SLAVE, libc

LINKS: Final = ("self", "thread-self")
OWN_PROC: Final = "fs/nfsd"
"""An empty directory that every kernel has in /proc."""


def link_own_proc(pid: int, points: Sequence[str], node_proc: str, scratch: str) -> None:
    """Add the links at the `points` where a created container sees `node_proc`. Raises Failure.

    `scratch` is a directory for the links.
    """
    if points:
        run_in_child(lambda: _link(pid, points, node_proc, scratch), "link the node's /proc/self")


def _link(pid: int, points: Sequence[str], node_proc: str, scratch: str) -> None:
    if os.path.samefile(f"/proc/{pid}/ns/pid", f"{node_proc}/1/ns/pid"):
        return
    if os.path.samefile(f"/proc/{pid}/ns/mnt", "/proc/self/ns/mnt"):
        return  # the handler runs the container on a kernel of its own
    for name in LINKS:
        with contextlib.suppress(FileExistsError):
            os.symlink(f"{OWN_PROC}/{name}", f"{scratch}/{name}")
    links = {
        (point, name): copy_mount(f"{scratch}/{name}", follows_link=False)
        for point in points
        for name in LINKS
    }
    wanted = os.stat(node_proc)
    namespace = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY)
    check(libc.setns(namespace, CLONE_NEWNS), "enter the container")
    for point in points:
        if not (os.path.exists(point) and os.path.samestat(os.stat(point), wanted)):
            continue  # another volume hides it
        mount("none", point, "", MS_SLAVE | MS_REC, "")  # or the links would reach the node
        mount("/proc", f"{point}/{OWN_PROC}", "", MS_BIND | MS_REC, "")
        for name in LINKS:
            attach_mount(links[point, name], f"{point}/{name}")
