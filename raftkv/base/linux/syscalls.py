"""The C library, and the Linux constants that Python 3.11's `os` module lacks.

Make a syscall through `libc`, and pass its result to `checked` to turn a failure into an OSError:

    checked(libc.unshare(CLONE_NEWNET), "create a network namespace")

Constants have the names of the kernel's headers, and the same values on x86-64 and arm64. The
constants of a protocol that only one module speaks, such as ptrace or FUSE, are in that module.
Standalone scripts cannot import this package, so they define the few constants that they need.
The container shim imports this module without site-packages: use only the standard library.
"""

from __future__ import annotations

import ctypes
import errno
import os
from typing import Final

# unshare(2) and setns(2)
CLONE_NEWNS: Final = 0x00020000
CLONE_NEWCGROUP: Final = 0x02000000
CLONE_NEWUTS: Final = 0x04000000
CLONE_NEWIPC: Final = 0x08000000
CLONE_NEWUSER: Final = 0x10000000
CLONE_NEWPID: Final = 0x20000000
CLONE_NEWNET: Final = 0x40000000

# Mounts
MS_RDONLY: Final = 1
MS_NOSUID: Final = 2
MS_NODEV: Final = 4
MS_NOEXEC: Final = 8
MS_REMOUNT: Final = 1 << 5
MS_BIND: Final = 1 << 12
MS_REC: Final = 1 << 14
MS_PRIVATE: Final = 1 << 18
MS_SLAVE: Final = 1 << 19
MS_SHARED: Final = 1 << 20
MNT_DETACH: Final = 2
UMOUNT_NOFOLLOW: Final = 8
OPEN_TREE_CLONE: Final = 1
MOVE_MOUNT_F_EMPTY_PATH: Final = 4
MOUNT_ATTR_IDMAP: Final = 0x00100000
FSCONFIG_SET_STRING: Final = 1
FSCONFIG_CMD_CREATE: Final = 6

# prctl(2)
PR_SET_PDEATHSIG: Final = 1
PR_SET_NAME: Final = 15
PR_CAPBSET_READ: Final = 23
PR_CAPBSET_DROP: Final = 24
PR_SET_CHILD_SUBREAPER: Final = 36
PR_SET_NO_NEW_PRIVS: Final = 38

# File syscalls
AT_FDCWD: Final = -100
AT_SYMLINK_NOFOLLOW: Final = 0x100
AT_REMOVEDIR: Final = 0x200
AT_EMPTY_PATH: Final = 0x1000
AT_RECURSIVE: Final = 0x8000
FALLOC_FL_KEEP_SIZE: Final = 1
MS_SYNC: Final = 4
RENAME_NOREPLACE: Final = 1
RENAME_EXCHANGE: Final = 2

# Syscalls for which older C libraries have no function
SYS_OPEN_TREE: Final = 428
SYS_MOVE_MOUNT: Final = 429
SYS_FSOPEN: Final = 430
SYS_FSCONFIG: Final = 431
SYS_FSMOUNT: Final = 432
SYS_PIDFD_OPEN: Final = 434
SYS_PIDFD_GETFD: Final = 438
SYS_MOUNT_SETATTR: Final = 442

libc: Final = ctypes.CDLL(None, use_errno=True)
# Without a prototype, ctypes passes and returns each number as a 32-bit int.
libc.mount.argtypes = (*[ctypes.c_char_p] * 3, ctypes.c_ulong, ctypes.c_void_p)
libc.ptrace.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)
libc.sbrk.restype = ctypes.c_void_p


def checked(result: int, action: str = "") -> int:
    """Return the result of a `libc` call, or raise OSError with its errno if it is negative.

    With an `action`, the message is "cannot ACTION: REASON".
    """
    if result < 0:
        code = ctypes.get_errno()
        reason = os.strerror(code)
        raise OSError(code, f"cannot {action}: {reason}" if action else reason)
    return result


def syscall(number: int, *arguments: object) -> int:
    """Make a syscall by its number, and return its result. Raises OSError."""
    return checked(libc.syscall(ctypes.c_long(number), *arguments))


def pidfd_open(pid: int) -> int:
    """Open a process. Portable Python builds, such as conda-forge's, lack `os.pidfd_open`."""
    return syscall(SYS_PIDFD_OPEN, pid, 0)


def exchange(first: os.PathLike[str], second: os.PathLike[str]) -> None:
    """Swap two paths in one step. Raises OSError, with EINVAL if the file system cannot."""
    if not hasattr(libc, "renameat2"):
        raise OSError(errno.EINVAL, "the C library has no renameat2")
    paths = AT_FDCWD, os.fsencode(first), AT_FDCWD, os.fsencode(second)
    checked(libc.renameat2(*paths, RENAME_EXCHANGE), f"replace {os.fspath(second)}")


def memfd_create(name: str) -> int:
    """Create a file in memory. Portable Python builds lack `os.memfd_create`."""
    close_on_exec = 1
    return checked(libc.memfd_create(name.encode(), close_on_exec))
