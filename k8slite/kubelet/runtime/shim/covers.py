"""Mounts that cover the machine's settings in a node's or a container's /proc and /sys.

The OCI runtime cannot make them, as it refuses mounts inside /proc. They are added after it has
created the container, and before the container's program starts.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final, NamedTuple

from k8slite.kubelet.runtime.shim.kernel import attach_mount, check, copy_mount, mount, run_in_child
from raftkv.base.linux.syscalls import (
    CLONE_NEWIPC,
    CLONE_NEWNET,
    CLONE_NEWNS,
    MS_BIND,
    MS_NODEV,
    MS_NOEXEC,
    MS_NOSUID,
    MS_PRIVATE,
    MS_RDONLY,
    MS_REC,
    MS_REMOUNT,
    libc,
)

COPY: Final = "copy"
"""Shows the node's writable copy of a file or directory."""
READ_ONLY: Final = "read-only"
REAL: Final = "real"
"""Shows the kernel's file again, inside another cover."""
SPARES: Final = {"/proc": "/proc/sys/kernel/random", "/sys": "/proc/sys/kernel/pty"}
"""Where a container keeps uncovered mounts, out of reach below a cover. The kernel lets a user
namespace, such as that of rootless Docker, mount /proc or /sys only if such a mount exists."""


class Cover(NamedTuple):
    path: str
    kind: str


def is_below(path: str, directory: str) -> bool:
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def make_read_only(path: str) -> None:
    """Remount a bind mount, but not the mounts below it. Raises Failure or OSError."""
    kept = os.statvfs(path).f_flag & (MS_NOSUID | MS_NODEV | MS_NOEXEC)  # they may be locked
    mount("none", path, "", MS_REMOUNT | MS_BIND | MS_RDONLY | kept, "")


def cover_node(tree: str, top: str, covers: Sequence[Cover], copies: str) -> None:
    """Cover `top`, /proc or /sys, which is a private mount in the node's tree.

    Raises Failure or OSError.
    """
    chosen = [cover for cover in covers if is_below(cover.path, top)]
    sources = _copies_of(chosen, copies)
    sources |= _originals_of(chosen, tree)
    _attach(tree, sources, read_only={READ_ONLY})


def cover_container(
    pid: int, covers: Iterable[Sequence[str]], copies: str, *, is_open: bool
) -> None:
    """Cover /proc and /sys in the mount namespace of a created container.

    `is_open` says whether the container may write there. Raises Failure.
    """
    chosen = [Cover(*cover) for cover in covers]
    work = partial(_cover_inside, pid, chosen, copies, is_open)
    run_in_child(work, "hide the machine's kernel settings")


def _cover_inside(pid: int, covers: Sequence[Cover], copies: str, is_open: bool) -> None:
    namespace = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY)
    if os.path.samestat(os.fstat(namespace), os.stat("/proc/self/ns/mnt")):
        return  # the handler runs the container on a kernel of its own
    sources = _copies_of(covers, copies)
    # A bind mount of a namespaced setting shows the namespace of the process that made it.
    for name, flag in (("ipc", CLONE_NEWIPC), ("net", CLONE_NEWNET)):
        check(libc.setns(os.open(f"/proc/{pid}/ns/{name}", os.O_RDONLY), flag), "enter the pod")
    check(libc.setns(namespace, CLONE_NEWNS), "enter the container")
    tops = [top for top in SPARES if _any_below(covers, top) and os.path.ismount(top)]
    for top in tops:  # or a cover would propagate to the mount that it was cloned from
        mount("none", top, "", MS_PRIVATE | (MS_REC if top == "/proc" else 0), "")
    sources |= _originals_of(covers, "")
    if is_open and "/proc" in tops:
        for top in tops:
            if os.path.isdir(SPARES[top]):
                mount(top, SPARES[top], "", MS_BIND, "")
    _attach("", sources, read_only={READ_ONLY} if is_open else {READ_ONLY, COPY})


def _any_below(covers: Iterable[Cover], top: str) -> bool:
    return any(is_below(cover.path, top) for cover in covers)


def _copies_of(covers: Iterable[Cover], copies: str) -> dict[Cover, int]:
    return {cover: copy_mount(copies + cover.path) for cover in covers if cover.kind == COPY}


def _originals_of(covers: Iterable[Cover], root: str) -> dict[Cover, int]:
    return {
        cover: copy_mount(root + cover.path)
        for cover in covers
        if cover.kind != COPY and os.path.exists(root + cover.path)
    }


def _attach(root: str, sources: dict[Cover, int], read_only: set[str]) -> None:
    for cover, fd in sorted(sources.items()):  # a directory comes before what is in it
        target = root + cover.path
        if not os.path.exists(target):  # its module was unloaded
            os.close(fd)
            continue
        attach_mount(fd, target)
        if cover.kind in read_only:
            make_read_only(target)
