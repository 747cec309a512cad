"""Saves the volumes and logs of a failing run's pods, readable only by their owner.

A worker collects them in its cluster's directory, and moves them to the search's scratch directory
if the run fails. If the run becomes a finding, they are copied to its report.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
from pathlib import Path
from typing import Final

from k8slite.cluster.control_socket import control
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.serving.logs import LogFilter, LogOptions
from k8slite.lab.injection.processes.pods.channel import injector_socket
from k8slite.lab.injection.processes.pods.mechanism import API_SECONDS
from k8slite.lab.injection.processes.pods.requests import CopyVolumes
from k8slite.lab.injection.processes.pods.volume_copies import Copies, copies_of, copy_data
from k8slite.lab.journal import AppState, FaultStarted, Journal, PodEvent, Record, Run
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.report.directory import report_files
from k8slite.lab.tools.search.planned_fault import Stage
from k8slite.lab.tools.search.results import LOGS, VOLUMES, Finding
from k8slite.lab.tools.search.schedule import WORDS_FAULTS_MAX, Schedule

VOLUMES_BYTES_MAX: Final = 256 << 20
"""The size limit for all volume copies of one run."""
QUICK_BYTES_MAX: Final = 2 << 20
"""The size limit per copy in a long schedule, so that copying does not slow the run down."""
LOG_BYTES_MAX: Final = 10 << 20
AT_THE_END: Final = "at-the-end"


def directory_of(journal: bytes, scratch: Path) -> Path:
    """Return the scratch directory for the files of the run that wrote this journal."""
    return scratch / hashlib.sha256(journal).hexdigest()


def private_words(finding: Finding) -> str:
    places = " and ".join(finding.private_files)
    return f"Pod files are saved in {places}. They may contain secrets, so only you can read them."


class Collector:
    """Collects the volumes and logs of one run. Errors in doing so never fail the run."""

    def __init__(self, layout: Layout, schedule: Schedule) -> None:
        self._layout = layout
        self._directory = copies_of(layout)
        self._crashes = sum(
            2 if each.prerequisite and each.stage is not Stage.TASK else 1
            for each in schedule.faults
        )
        """How many crashes the run has at most."""

    def saw_record(self, record: Record) -> None:
        if isinstance(record, Run):
            self.discard()
            with contextlib.suppress(OSError):
                self._limits().ask()
        elif isinstance(record, FaultStarted | PodEvent):
            self._link_logs()

    def discard(self) -> None:
        shutil.rmtree(self._directory, ignore_errors=True)

    def move_to(self, place: Path, journal: Journal, passwords: Passwords) -> None:
        pods = {*journal.hit_pods, *(pod for each in journal.of(AppState) for pod in each.pods)}
        self._link_logs()
        with contextlib.suppress(OSError, control.NotRunning, control.Refused):
            for pod in pods:
                self._write_logs(pod, place / LOGS, passwords)
            crashes = (self._directory / str(span.fault.id) for span in journal.faults)
            copies = {f"crash-{n}": e for n, e in enumerate(filter(Path.exists, crashes), 1)}
            if not copies:
                Copies(self._directory, VOLUMES_BYTES_MAX).ask()
                request = CopyVolumes(tuple(pods), AT_THE_END)
                control.ask(injector_socket(self._layout), request, seconds=2 * API_SECONDS)
                copies = {each.name: each for each in self._directory.glob(AT_THE_END)}
            for name, copy in copies.items():
                (place / VOLUMES).mkdir(parents=True, exist_ok=True)
                shutil.move(copy, place / VOLUMES / name)

    def _limits(self) -> Copies:
        if self._crashes > WORDS_FAULTS_MAX:
            return Copies(self._directory, QUICK_BYTES_MAX, only_whole=True)
        return Copies(self._directory, VOLUMES_BYTES_MAX // max(1, self._crashes))

    def _link_logs(self) -> None:
        """Hard-link each log, because kubelets delete the logs of earlier containers."""
        with contextlib.suppress(OSError):
            for logs in (Paths(node).logs for node in self._layout.nodes.iterdir()):
                for log in logs.glob("*/*/*.log"):
                    with contextlib.suppress(OSError):
                        place = self._directory / LOGS / log.parent.relative_to(logs)
                        place.mkdir(parents=True, exist_ok=True)
                        os.link(log, place / str(log.stat().st_ino))

    def _write_logs(self, pod: str, place: Path, passwords: Passwords) -> None:
        """Write one file for each container of a pod, with the logs of all its starts."""
        prefix = pod.replace("/", "_")
        logs = sorted((self._directory / LOGS).glob(f"{prefix}_*/*/*"), key=os.path.getmtime)
        for container in {log.parent.name for log in logs}:
            starts = (_plain_text(e) for e in logs if e.parent.name == container)
            place.mkdir(parents=True, exist_ok=True)
            text = _without(passwords, b"\n".join(starts)[-LOG_BYTES_MAX:])
            (place / f"{prefix}_{container}.log").write_bytes(text)


def _without(passwords: Passwords, log: bytes) -> bytes:
    lines = log.decode(errors="surrogateescape").split("\n")
    return "\n".join(map(passwords.hide, lines)).encode(errors="surrogateescape")


def _plain_text(log: Path) -> bytes:
    return LogFilter(LogOptions(timestamps=True)).feed(log.read_bytes())


def keep_private_files(source: Path, report: Path) -> None:
    """Replace the volumes and logs in the report of a finding. Raises OSError."""
    remove_private_files(report)
    files = report_files(report)
    for path in sorted(source.rglob("*")):
        name = path.relative_to(source).as_posix()
        status = path.stat()
        if path.is_dir():
            (report / name).mkdir(mode=0o700, exist_ok=True)
        elif 512 * status.st_blocks < status.st_size:  # a sparse file
            with path.open("rb") as sparse, files.open(name) as copy:
                copy_data(sparse, copy)
        else:
            files.write(name, path.read_bytes())
        (report / name).chmod(0o700 if path.is_dir() else 0o600)


def remove_private_files(report: Path) -> None:
    """Delete the volumes and logs of a finding, except for what the user has added or changed."""
    report_files(report).remove(f"{VOLUMES}/*", f"{LOGS}/*")
    for top in (report / name for name in (VOLUMES, LOGS) if not (report / name).is_symlink()):
        for directory, _, _ in os.walk(top, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(directory)
