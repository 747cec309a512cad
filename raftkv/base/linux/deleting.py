"""Deletes whatever a container may have left in a directory.

`shutil.rmtree` fails on deep trees, on directories without permissions and on immutable files.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import stat
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Final

GET_FLAGS, SET_FLAGS = 0x80086601, 0x40086602
IMMUTABLE_OR_APPEND_ONLY: Final = 0x10 | 0x20
OPEN: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC


def delete_tree(path: Path, *, ignore_errors: bool = False) -> None:
    """Delete a file or a directory of any depth, if it exists. No symbolic link is followed.

    It deletes all that it can, and then raises the first OSError.
    """
    try:
        with contextlib.suppress(FileNotFoundError), contextlib.closing(_Walk(path)) as walk:
            walk.delete()
    except OSError as error:
        if not ignore_errors:
            raise OSError(error.errno, error.strerror, str(path)) from None


class _Walk:
    """Keeps only the current directory open, since paths and descriptors have limits."""

    def __init__(self, path: Path) -> None:
        self._fd = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        self._levels = [(os.fstat(self._fd), [path.name])]
        """Each directory down to the current one, with the names that are left in it."""
        self._errors: list[OSError] = []

    def close(self) -> None:
        os.close(self._fd)

    def delete(self) -> None:
        while self._levels[0][1]:
            if names := self._levels[-1][1]:
                if not self._attempt(self._enter_or_unlink, names[-1]):
                    names.pop()
                continue
            self._levels.pop()
            self._move_to(os.open("..", os.O_PATH | os.O_CLOEXEC, dir_fd=self._fd))
            parent, names = self._levels[-1]
            if not os.path.samestat(parent, os.fstat(self._fd)):
                raise OSError(errno.ESTALE, "a directory was moved while it was being deleted")
            self._attempt(lambda name: os.rmdir(name, dir_fd=self._fd), names.pop())
        if self._errors:
            raise self._errors[0]

    def _attempt(self, action: Callable[[str], bool | None], name: str) -> bool | None:
        """Act on an entry of the current directory, and note an error instead of raising it."""
        try:
            try:
                return action(name)
            except PermissionError:
                self._unprotect(name)
                return action(name)
        except FileNotFoundError:
            return None
        except OSError as error:
            self._errors.append(error)
            return None

    def _enter_or_unlink(self, name: str) -> bool:
        """Return whether the entry is a directory, which is then the current one."""
        status = os.lstat(name, dir_fd=self._fd)
        if not stat.S_ISDIR(status.st_mode):
            os.unlink(name, dir_fd=self._fd)
            return False
        if status.st_mode & stat.S_IRWXU != stat.S_IRWXU and status.st_uid == os.geteuid() != 0:
            os.chmod(name, stat.S_IRWXU, dir_fd=self._fd)
        with contextlib.ExitStack() as on_failure:
            fd = os.open(name, OPEN | os.O_DIRECTORY, dir_fd=self._fd)
            on_failure.callback(os.close, fd)
            os.lstat("..", dir_fd=fd)  # without the permission to search it, there is no way back
            self._levels.append((os.fstat(fd), os.listdir(fd)))
            on_failure.pop_all()
        self._move_to(fd)
        return True

    def _move_to(self, fd: int) -> None:
        os.close(self._fd)
        self._fd = fd

    def _unprotect(self, name: str) -> None:
        """Undo `chattr +i` and `+a` on an entry, and on its directory if that is to be deleted."""
        for each in (name, ".") if self._levels[1:] else (name,):
            with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
                mode = os.lstat(each, dir_fd=self._fd).st_mode
                if stat.S_ISREG(mode) or stat.S_ISDIR(mode):
                    fd = os.open(each, OPEN, dir_fd=self._fd)
                    stack.callback(os.close, fd)
                    (flags,) = struct.unpack("i", fcntl.ioctl(fd, GET_FLAGS, bytes(4)))
                    fcntl.ioctl(fd, SET_FLAGS, struct.pack("i", flags & ~IMMUTABLE_OR_APPEND_ONLY))
