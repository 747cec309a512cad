"""Tests host-dependent fault mechanisms without starting a cluster."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from k8slite.cloud import disks
from k8slite.cluster.host import user_namespace
from k8slite.cluster.host.doctor import Finding
from k8slite.cluster.host.file_systems import nearest_directory
from k8slite.cluster.host.problem import HostCheck
from k8slite.lab.injection.processes.pods.packet_queue import PacketQueue
from k8slite.lab.tools.doctor import tracing

NFQUEUE_RULES: Final = "*mangle\n-A OUTPUT -j NFQUEUE --queue-num 0 --queue-bypass\nCOMMIT\n"


def examine_faults(directory: Path, runtime: str) -> list[Finding]:
    """Check which fault mechanisms work for a cluster with this directory and runtime."""

    def traced(trial: Callable[[], None]) -> Callable[[], None]:
        # The tracer of containers has the rights of their user namespace.
        return (lambda: user_namespace.as_root(trial)) if runtime == "oci" else trial

    findings = [
        _tried(
            HostCheck.DISKS,
            lambda: _try_disk(directory),
            "a simulated power loss discards unsynced writes",
        ),
        _tried(
            HostCheck.POINTS,
            traced(tracing.try_points),
            "crash points and syscall errors can be injected",
        ),
        _tried(HostCheck.SKEW, traced(tracing.try_skew), "clock skew can be injected"),
    ]
    if runtime == "oci":  # network faults on plain processes do not use NFQUEUE
        findings.append(_check_nfqueue())
    return findings


def _check_nfqueue() -> Finding:
    if failure := user_namespace.try_on_node(_try_nfqueue):
        detail = f"pod network and DNS faults need NFQUEUE: {failure}"
        fix = "sudo modprobe -a nfnetlink_queue xt_NFQUEUE"
        return Finding(HostCheck.NETWORK_FAULTS, "missing", detail, fix)
    return Finding(HostCheck.NETWORK_FAULTS, "ok", "NFQUEUE is available for pod network faults")


def _try_nfqueue() -> None:
    """Bind a packet queue and add a rule for it. Each needs its own kernel module."""
    with PacketQueue([0]).socket, tempfile.NamedTemporaryFile() as lock:
        # A non-root user cannot open the host's lock file, which iptables-legacy would take.
        environment = {**os.environ, "XTABLES_LOCKFILE": lock.name}
        done = subprocess.run(
            ["iptables-restore", "--noflush"],
            input=NFQUEUE_RULES,
            env=environment,
            capture_output=True,
            text=True,
        )
    if done.returncode:
        raise OSError(" ".join(done.stderr.split()))


def _tried(check: HostCheck, trial: Callable[[], None], success: str) -> Finding:
    try:
        trial()
    except OSError as error:
        return Finding(check, "missing", " ".join(str(error).split()))
    return Finding(check, "ok", success)


def _try_disk(directory: Path) -> None:
    if lack := disks.missing() if user_namespace.is_machines_root() else "root":
        raise OSError(f"pod disk faults need {lack}")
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
                raise OSError("after a power loss, a file differs from its synced contents")
        finally:
            disk.discard()
