"""Runs a command as a non-root user, for tests run by root: `python ordinary.py UID COMMAND...`.

The interpreter and this project may be in a directory that only root can read (/root). So the
command gets its own mounts, in which the path to them is accessible and the rest of such a
directory is hidden. So is /dev/net/tun, which many users lack, unless `--tun` precedes the UID.
"""

from __future__ import annotations

import ctypes
import os
import stat
import sys
import tempfile
from pathlib import Path
from typing import Final

UID: Final = 54321
CLONE_NEWNS: Final = 0x00020000
MS_BIND: Final = 0x1000
MS_MOVE: Final = 0x2000
MS_REC: Final = 0x4000
MS_PRIVATE: Final = 1 << 18
PROJECT: Final = Path(__file__).resolve().parent.parent


def as_user(uid: int = UID, *, tun: bool = False) -> tuple[str, ...]:
    """The prefix that runs a command as this user; empty without the privileges for that.

    `tun`: the user can open /dev/net/tun, without which pods do not reach other machines.
    """
    from tests.needs import is_privileged  # not importable when this file runs as a script

    flags = ("--tun",) if tun else ()
    return (sys.executable, __file__, *flags, str(uid)) if is_privileged() else ()


def make_home(uid: int = UID) -> Path:
    """Create a directory that the user can access. The caller deletes it."""
    home = Path(tempfile.mkdtemp(prefix="k8slite-home-"))
    if as_user():
        os.chown(home, uid, uid)
    return home


def open_ways(paths: list[Path]) -> None:
    """Make these directories accessible to all users."""
    libc = ctypes.CDLL(None, use_errno=True)

    def mount(source: Path, target: Path, kind: str, flags: int, options: str = "") -> None:
        words = (os.fsencode(source), os.fsencode(target), kind.encode())
        if libc.mount(*words, ctypes.c_ulong(flags), options.encode()):
            raise OSError(ctypes.get_errno(), f"mount {target}")

    assert libc.unshare(CLONE_NEWNS) == 0
    mount(Path("none"), Path("/"), "", MS_REC | MS_PRIVATE)
    shut = {
        next((p for p in reversed(path.parents) if not p.stat().st_mode & 1), None)
        for path in paths
    }
    for directory in shut - {None}:
        assert directory is not None
        below = [path for path in paths if path.is_relative_to(directory)]
        tops = {p for p in below if not any(o != p and p.is_relative_to(o) for o in below)}
        held = {path: Path(tempfile.mkdtemp()) for path in tops}
        for path, place in held.items():
            mount(path, place, "", MS_BIND | MS_REC)
        mount(Path("none"), directory, "tmpfs", 0, "mode=755")
        for path, place in held.items():
            path.mkdir(parents=True)
            mount(place, path, "", MS_MOVE)
            place.rmdir()


def replace_tun(*, is_open: bool) -> None:
    """Hide the machine's /dev/net/tun, and put one that all users can open in its place or not."""
    tun = Path("/dev/net/tun")
    if not tun.exists():
        return
    libc = ctypes.CDLL(None, use_errno=True)
    hidden = libc.mount(b"none", os.fsencode(tun.parent), b"tmpfs", ctypes.c_ulong(0), b"mode=755")
    assert hidden == 0
    if is_open:
        os.mknod(tun, stat.S_IFCHR, os.makedev(10, 200))
        tun.chmod(0o666)


def main(arguments: list[str]) -> None:
    has_tun = arguments[0] == "--tun"
    user, *command = arguments[1:] if has_tun else arguments
    uid = int(user)
    open_ways([Path(each).resolve() for each in (sys.base_prefix, sys.prefix, PROJECT)])
    replace_tun(is_open=has_tun)
    os.setgroups([])
    os.setresgid(uid, uid, uid)
    os.setresuid(uid, uid, uid)
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(sys.argv[1:])
