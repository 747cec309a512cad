"""Mounts the block device of a `local` volume, and formats it first if it is blank.

The devices are the machine's, on isolated and shared nodes alike. So only loop devices and those
that the user shares with `--mount` are ever opened. Blocking, for a thread.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import BinaryIO, Final

from k8slite.kubelet.runtime.confinement.devices import (
    Device,
    Rule,
    access_to,
    allow_list,
    device_at,
)
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.runtime.shim.launcher import PATH
from k8slite.kubelet.volumes.volumes import DeviceMount

FOLDER: Final = "kubernetes.io~local-volume"
EDGE_BYTES: Final = 16 << 20
"""A blank device has only zeros this far from both ends. Encrypted data may have no signature."""
NO_SIGNATURE: Final = 2
"""An exit code of blkid."""
JOURNALED: Final = ("ext3", "ext4", "xfs")
"""These replay their journal even in a read-only mount, unless told not to."""
TYPE: Final = re.compile(r"[a-z0-9]+")


def mount_device(
    device: str,
    target: Path,
    wanted: DeviceMount,
    shared: Iterable[tuple[str, bool]],
    *,
    read_only: bool,
) -> None:
    """Mount the device unless it is mounted there. Raises ConfigFailure or OSError.

    `shared` lists the machine's paths that the node gets, each with whether it is read-only.
    `read_only` says that the pod will not write, so a blank device is of no use to it.
    """
    if os.path.ismount(target):
        return
    found = device_at(device)
    if found is None:
        raise ConfigFailure(f"{device} is not a device")
    is_writable = check_access(found, allow_list(shared))
    if not TYPE.fullmatch(wanted.type):
        raise ConfigFailure(f"fsType {wanted.type!r} is not the name of a file system")
    with open(device, "rb", buffering=0) as file:
        fcntl.flock(file, fcntl.LOCK_EX)  # two pods of one claim may start together
        if not file.seek(0, os.SEEK_END):
            raise ConfigFailure(f"{device} has size 0: attach a file to it with losetup")
        signature = _signature(device)
        if not signature:
            _require_zeros(device, file)
            if read_only or not is_writable:
                raise ConfigFailure(f"{device} is blank, and a read-only volume is not formatted")
            unreserved = ["-m0"] if wanted.type.startswith("ext") else []
            _run(f"mkfs.{wanted.type}", *unreserved, device)
    options = list(wanted.options)
    if not is_writable:
        options += ["ro", "norecovery"] if wanted.type in JOURNALED else ["ro"]
    target.mkdir(parents=True, exist_ok=True)
    flags = ["--no-mtab", f"--types={wanted.type}", f"--options={','.join(options) or 'defaults'}"]
    try:
        _run("mount", *flags, "--", device, str(target))
    except ConfigFailure as failure:
        words = str(failure).replace(f" {target}:", "")
        if signature not in ("", wanted.type):
            words = f"{device} holds {signature}, not {wanted.type}, and is left as it is: {words}"
        raise ConfigFailure(words) from None


def check_access(device: Device, rules: Sequence[Rule]) -> bool:
    """Return whether the device may be written. Raises ConfigFailure if it may not be read. Pure.

    Only its numbers count, since a pod can give any device any name.
    """
    if "r" not in access_to(device, rules):
        raise ConfigFailure(
            f"{device['path']} is a device of the machine, so k8slite neither formats nor mounts "
            "it: use a loop device, or share it with `k8slite up --mount DEVICE`"
        )
    return not access_to(device, [rule for rule in rules if "w" not in rule["access"]])


def _signature(device: str) -> str:
    """Name the device's file system, partition table, RAID or encryption, or return ""."""
    tags = ("--match-tag=TYPE", "--match-tag=PTTYPE", "--output=value")
    done = _run("blkid", "--probe", *tags, device, accepted=(0, NO_SIGNATURE))
    if done.returncode == NO_SIGNATURE:
        return ""
    return " and ".join(done.stdout.split()) or "a signature"


def _require_zeros(device: str, file: BinaryIO) -> None:
    size = file.seek(0, os.SEEK_END)
    length = min(size, EDGE_BYTES)
    for start in {0, size - length}:
        if os.pread(file.fileno(), length, start) != bytes(length):
            raise ConfigFailure(
                f"{device} has data but no file system, so k8slite does not format it: "
                "if you do not need the data, run mkfs on it yourself"
            )


def _run(
    name: str, *arguments: str, accepted: tuple[int, ...] = (0,)
) -> subprocess.CompletedProcess[str]:
    program = shutil.which(name, path=f"{os.environ.get('PATH', os.defpath)}:{PATH}")
    if program is None:
        raise ConfigFailure(f"a local volume on a device needs {name}: install it on the machine")
    done = subprocess.run(
        [program, *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
        check=False,
    )
    if done.returncode not in accepted:
        words = " ".join(done.stderr.split())
        raise ConfigFailure(f"{name} failed with exit code {done.returncode}: {words}")
    return done
