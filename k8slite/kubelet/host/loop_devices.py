"""Detaches the loop devices that an isolated node's pods have left, as a real reboot would.

All nodes and the machine share the loop devices, so one counts as a node's only if its file is
found in the node's directory.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from k8slite.kubelet.host.files import disk_of
from raftkv.base.linux.mounts import mounts_below

LOOP_CLR_FD: Final = 0x4C01
LOOP_GET_STATUS64: Final = 0x4C05
STATUS: Final = struct.Struct("8xQ216x")
"""`struct loop_info64`, of which only the inode is needed."""


def detach_loop_devices(root: Path) -> None:
    """Detach the loop devices of the files below a kubelet's directory."""
    attached = dict(_attached(root))
    if not attached:
        return
    files = set(_files_below(root, {inode for _, inode in attached.values()}))
    for device in (device for device, file in attached.items() if file in files):
        with contextlib.suppress(OSError), open(device, "rb") as loop:
            fcntl.ioctl(loop, LOOP_CLR_FD)


def _attached(root: Path) -> Iterator[tuple[str, tuple[str, int]]]:
    """Find the loop devices that may be the node's, each with the name and inode of its file.

    The kernel shows a file's path as the process that attached it saw it.
    """
    for info in Path("/sys/block").glob("loop*/loop/backing_file"):
        device = f"/dev/{info.parents[1].name}"
        with contextlib.suppress(OSError), open(device, "rb") as loop:  # it needs root
            (inode,) = STATUS.unpack(fcntl.ioctl(loop, LOOP_GET_STATUS64, bytes(STATUS.size)))
            path = Path(os.fsdecode(info.read_bytes().removesuffix(b"\n")))
            is_machines = os.path.exists(path) and path.stat().st_ino == inode
            if path.is_relative_to(root) or not is_machines:
                yield device, (path.name, inode)


def _files_below(root: Path, inodes: set[int]) -> Iterator[tuple[str, int]]:
    """Find the names of these inodes. Mounts are left out, since they may be the user's files."""
    mounts = {str(path) for path in mounts_below(root)} - {str(disk_of(root))}
    remaining = [str(root)]
    while remaining:
        with contextlib.suppress(OSError), os.scandir(remaining.pop()) as entries:
            for entry in entries:
                if entry.path not in mounts and entry.is_dir(follow_symlinks=False):
                    remaining.append(entry.path)
                elif entry.inode() in inodes:
                    yield entry.name, entry.inode()
