"""Tries the mechanisms of faults that depend on the machine, without a cluster."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from pathlib import Path

from k8slite.cloud import disks
from k8slite.cluster.host import user_namespace
from k8slite.cluster.host.doctor import Finding
from k8slite.cluster.host.file_systems import nearest_directory
from k8slite.lab.doctor import tracing


def examine_faults(directory: Path, runtime: str) -> list[Finding]:
    """The findings for a cluster with this directory and runtime."""

    def traced(trial: Callable[[], None]) -> Callable[[], None]:
        # The tracer of containers has the rights of their user namespace.
        return (lambda: user_namespace.as_root(trial)) if runtime == "oci" else trial

    return [
        _tried("disks", lambda: _try_disk(directory), "a power loss takes what was not synced"),
        _tried("points", traced(tracing.try_points), "a chosen system call can be made to fail"),
        _tried("skew", traced(tracing.try_skew), "the clock of a program can be moved"),
    ]


def _tried(check: str, trial: Callable[[], None], success: str) -> Finding:
    try:
        trial()
    except OSError as error:
        return Finding(check, "missing", " ".join(str(error).split()))
    return Finding(check, "ok", success)


def _try_disk(directory: Path) -> None:
    if lack := disks.missing() if user_namespace.is_machines_root() else "root":
        raise OSError(f"faults of pods' disks need {lack}")
    with tempfile.TemporaryDirectory(prefix=".k8slite-", dir=nearest_directory(directory)) as top:
        disk = disks.Disk(disks.home_of(Path(top)), Path(top, "volume"))
        disk.directory.mkdir()
        file = disk.directory / "file"
        file.write_text("synced")
        try:
            disk.mount()
            file.write_text("not synced")
            disk.power_cycle()
            if file.read_text() != "synced":
                raise OSError("after a power loss, a file is not as it was synced")
        finally:
            disk.discard()
