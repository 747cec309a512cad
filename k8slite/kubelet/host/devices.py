"""Fills the /dev of an isolated node, which has none of the machine's disks."""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path
from typing import Final

from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.runtime.confinement.devices import LOOP_MAJOR, harmless_devices
from raftkv.base.linux.syscalls import MS_BIND, checked, libc

LINKS: Final = {
    "fd": "/proc/self/fd",
    "ptmx": "pts/ptmx",
    "stderr": "/proc/self/fd/2",
    "stdin": "/proc/self/fd/0",
    "stdout": "/proc/self/fd/1",
}
SPARE_LOOPS: Final = 16
"""Files for the loop devices that the kernel creates next, which appear only in its own /dev."""


def fill_dev(dev: Path) -> None:
    """Create the links and devices in a node's empty /dev. Raises OSError."""
    for name, target in LINKS.items():
        (dev / name).symlink_to(target)
    for device in harmless_devices():
        path = dev / device["path"].removeprefix("/dev/")
        path.parent.mkdir(parents=True, exist_ok=True)
        if own_ids().is_whole:  # a file of its own, as chmod would change the machine's
            os.mknod(path, stat.S_IFCHR, os.makedev(device["major"], device["minor"]))
            path.chmod(device["fileMode"])
        else:  # a user namespace may not create devices
            path.touch()
            source = os.fsencode(device["path"])
            checked(libc.mount(source, bytes(path), None, MS_BIND, None), f"mount {path}")
    add_loop_devices(dev)


def add_loop_devices(dev: Path) -> None:
    """Give a node's /dev the kernel's loop devices, and some more. Raises OSError."""
    if not own_ids().is_whole or not (dev / "loop-control").exists():
        return
    existing = [int(path.name.removeprefix("loop")) for path in Path("/sys/block").glob("loop*")]
    unused = [number for number in range(len(existing) + SPARE_LOOPS) if number not in existing]
    for number in (*existing, *unused[:SPARE_LOOPS]):
        with contextlib.suppress(FileExistsError):
            os.mknod(dev / f"loop{number}", stat.S_IFBLK | 0o600, os.makedev(LOOP_MAJOR, number))
