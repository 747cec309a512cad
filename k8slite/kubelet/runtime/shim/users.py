"""User namespaces for pods with `hostUsers: false`, and ID-mapped mounts. Standard library only.

Files on disk keep the same IDs as without user namespaces; the kernel maps them at the mount.
"""

from __future__ import annotations

import ctypes
import os
import stat
import struct
from collections.abc import Callable
from typing import Any

from k8slite.kubelet.runtime.shim.kernel import Failure, attach_mount, check, copy_mount, mount
from raftkv.base.linux.syscalls import (
    AT_EMPTY_PATH,
    CLONE_NEWUSER,
    MOUNT_ATTR_IDMAP,
    SYS_MOUNT_SETATTR,
    libc,
)


def enter_user_namespace(first: int, count: int) -> None:
    """Enter a new user namespace, whose IDs from 0 on are the host's from `first` on. The process
    keeps its own ID, which is not mapped, and thus its access to the host's files. Raises Failure.
    """
    reader, writer = os.pipe2(os.O_CLOEXEC)
    me = os.getpid()

    def write_maps() -> None:
        os.close(writer)
        os.read(reader, 1)
        for name in ("uid_map", "gid_map"):
            with open(f"/proc/{me}/{name}", "w") as file:
                file.write(f"0 {first} {count}")

    child = _fork(write_maps)
    check(libc.unshare(CLONE_NEWUSER), "unshare the pod's users")
    os.write(writer, b"!")
    _join(child, "map the pod's users")


def as_root_there(work: Callable[[], None], what: str) -> None:
    """Call `work` in a child process, as root of the current user namespace. Raises Failure."""

    def change_and_work() -> None:
        os.setresgid(0, 0, 0)
        os.setresuid(0, 0, 0)
        work()

    _join(_fork(change_and_work), what)


def _fork(work: Callable[[], None]) -> int:
    pid = os.fork()
    if pid == 0:
        try:
            work()
        except OSError as error:
            os._exit(error.errno or 1)
        os._exit(0)
    return pid


def _join(pid: int, what: str) -> None:
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    if code:
        raise Failure(f"{what}: {os.strerror(code) if code > 0 else f'signal {-code}'}")


def show_mapped(spec: dict[str, Any]) -> None:
    """Mount the paths in `sources` and the image's `layers` below `place`, a directory that the
    pod's root user can access, with file IDs mapped to the pod's.

    Raises Failure or OSError.
    """
    users = os.open(spec["users"], os.O_RDONLY | os.O_CLOEXEC)
    groups = {name: [_copy_mapped(path, users) for path in spec[name]] for name in GROUPS}
    os.close(users)
    mount("none", spec["place"], "tmpfs", 0, "mode=755")
    for name, copies in groups.items():
        os.mkdir(f"{spec['place']}/{name}")
        for number, fd in enumerate(copies):
            target = f"{spec['place']}/{name}/{number}"
            if stat.S_ISDIR(os.fstat(fd).st_mode):
                os.mkdir(target)
            else:
                os.close(os.open(target, os.O_CREAT | os.O_WRONLY, 0o644))
            attach_mount(fd, target)


GROUPS = ("sources", "layers")


def _copy_mapped(path: str, users: int) -> int:
    """Return a copy of the mount at `path` with mapped IDs, as a file descriptor.

    Mounts below it are not mapped.
    """
    fd = copy_mount(path)
    wanted = struct.pack("QQQQ", MOUNT_ATTR_IDMAP, 0, 0, users)
    done = libc.syscall(
        SYS_MOUNT_SETATTR, fd, b"", AT_EMPTY_PATH, wanted, ctypes.c_size_t(len(wanted))
    )
    if not path.startswith("/dev/"):  # devices may remain unmapped
        check(done, f"hostUsers: map the ids of {path}, whose file system may not know how")
    return fd
