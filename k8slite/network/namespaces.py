"""Named network namespaces, compatible with `ip netns`, and functions to enter them.

A named namespace is mounted on a file in /run/netns. It exists as long as that mount or a process
in it. CPython before 3.12 has no setns, so ctypes is used. pyroute2.netns would fork a process to
create a namespace.

Each thread has its own namespace. `inside` changes that of the calling thread temporarily. Never
await within it, or other tasks would run in the wrong namespace.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from raftkv.base.linux.netns import enter
from raftkv.base.linux.syscalls import (
    CLONE_NEWNET,
    MNT_DETACH,
    MS_BIND,
    MS_REC,
    MS_SHARED,
    checked,
    libc,
)

NAMESPACES: Final = Path("/run/netns")

OWN: Final = "/proc/thread-self/ns/net"


def path_of(name: str) -> str:
    """Return the path of a named namespace."""
    return str(NAMESPACES / name)


@contextlib.contextmanager
def inside(namespace: str | None) -> Iterator[None]:
    """Run the calling thread in another network namespace, given by its path, unless that is None.

    Do not await within the context. Sockets and processes created in it remain in that namespace.
    """
    if namespace is None:
        yield
        return
    home = os.open(OWN, os.O_RDONLY | os.O_CLOEXEC)
    try:
        enter(namespace)
        try:
            yield
        finally:
            failed = libc.setns(home, CLONE_NEWNET)
            assert not failed, "the way back from a network namespace is lost"
    finally:
        os.close(home)


def create(name: str) -> str:
    """Create a named namespace and return its path. Raises OSError (EEXIST)."""
    home = os.open(OWN, os.O_RDONLY | os.O_CLOEXEC)
    try:
        leave()
        try:
            return keep_own(name)
        finally:
            failed = libc.setns(home, CLONE_NEWNET)
            assert not failed, "the way back from a network namespace is lost"
    finally:
        os.close(home)


def leave() -> None:
    """Move the calling thread to a new, empty namespace permanently. Raises OSError."""
    checked(libc.unshare(CLONE_NEWNET), "create a network namespace")


def keep_own(name: str) -> str:
    """Name the calling thread's namespace. Returns its path. Raises OSError (EEXIST)."""
    NAMESPACES.mkdir(parents=True, exist_ok=True)
    _share_directory()
    path = path_of(name)
    os.close(os.open(path, os.O_RDONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o444))
    try:
        mounted = libc.mount(OWN.encode(), path.encode(), b"none", MS_BIND, None)
        checked(mounted, f"keep the network namespace {name}")
    except OSError:
        os.unlink(path)
        raise
    return path


def _share_directory() -> None:
    """Make the directory a shared mount, like `ip netns` before it creates its first namespace.

    If `ip netns` did so later, it would hide our mounts, which could then not be removed.
    """
    where = str(NAMESPACES).encode()
    directory = os.open(NAMESPACES, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(directory, fcntl.LOCK_EX)  # `ip netns` uses the same lock
        if libc.mount(b"", where, b"none", MS_SHARED | MS_REC, None):
            libc.mount(where, where, b"none", MS_BIND | MS_REC, None)
            libc.mount(b"", where, b"none", MS_SHARED | MS_REC, None)
    finally:
        os.close(directory)


def delete(name: str) -> None:
    """Remove the name, which need not exist. The namespace ends with its last process."""
    path = path_of(name)
    libc.umount2(path.encode(), MNT_DETACH)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)


def names() -> list[str]:
    """Return all named namespaces of this machine, sorted."""
    try:
        return sorted(entry.name for entry in os.scandir(NAMESPACES))
    except FileNotFoundError:
        return []


def set_sysctls(namespace: str | None, values: dict[str, str]) -> None:
    """Write values below /proc/sys/net of a namespace. Missing settings are skipped."""
    with inside(namespace):
        for name, value in values.items():
            with contextlib.suppress(FileNotFoundError):
                Path("/proc/sys/net", name).write_text(value)


def command_inside(namespace: str, command: Sequence[str]) -> list[str]:
    """Return a command line that runs `command` in the namespace.

    It replaces itself by the command, which therefore has the same process id and gets all signals.
    """
    script = (
        "import ctypes,os,sys;"
        "fd=os.open(sys.argv[1],os.O_RDONLY|os.O_CLOEXEC);"
        "ctypes.CDLL(None,use_errno=True).setns(fd,0x40000000)"
        " and sys.exit(f'{sys.argv[1]}: '+os.strerror(ctypes.get_errno()));"
        "os.execvp(sys.argv[2],sys.argv[2:])"
    )
    return [sys.executable, "-I", "-S", "-c", script, namespace, *command]
