"""Measures exec, cp and port-forward in both directions, and verifies the transferred bytes."""

from __future__ import annotations

import hashlib
import os
import re
import socket
import time
from collections.abc import Callable, Iterator
from functools import cached_property, partial
from pathlib import Path
from statistics import median
from typing import Final

import attrs

from k8slite.bench.pods.kubectl import TIMEOUT_SECONDS, Kubectl, pod_spec
from k8slite.bench.pods.lifecycle import time_and_cpu
from k8slite.bench.pods.options import PROTOCOLS, Options
from k8slite.bench.pods.report import Figure
from k8slite.bench.pods.usage import Meter
from raftkv.bench.processes import BenchFailed, last_line

POD: Final = "streams"
POD_FILE: Final = "/tmp/data"
UPLOAD_PORT, DOWNLOAD_PORT = 8081, 8082
MEGABYTE: Final = 1_000_000
KEYSTROKES: Final = 200

Transfer = Callable[[Path], object]
"""Copies a local file to POD_FILE, or POD_FILE to a local file."""


@attrs.frozen(slots=False)
class Transfers:
    """Uploads random data to a pod, and downloads it again. Methods raise BenchFailed."""

    kubectl: Kubectl
    meter: Meter
    options: Options
    work: Path

    def start_pod(self) -> None:
        store = f"dd of={POD_FILE} bs={MEGABYTE} count={self.options.megabytes} iflag=fullblock"
        servers = (
            f"nc -ll -p {UPLOAD_PORT} -e sh -c '{store} 2>/dev/null; echo' & "
            f"nc -ll -p {DOWNLOAD_PORT} -e cat {POD_FILE}"
        )
        self.kubectl.start_pod(POD, pod_spec(servers))

    def exec(self) -> Iterator[Figure]:
        for protocol, kubectl in self._clients():
            with self.meter.measure() as cost:
                for _ in range(self.options.repeats):
                    kubectl("exec", POD, "--", "true")
            name = f"exec a command ({protocol})"
            yield from time_and_cpu(name, cost, "ms", 1000 / self.options.repeats)
            yield Figure(f"echo a keystroke ({protocol}): time", "ms", 1000 * _echo(kubectl))
            upload = partial(_exec_upload, kubectl)
            download = partial(_exec_download, kubectl)
            yield from self.round_trip("exec", protocol, upload, download)

    def cp(self) -> Iterator[Figure]:
        for protocol, kubectl in self._clients():
            upload = partial(_cp_upload, kubectl)
            download = partial(_cp_download, kubectl)
            yield from self.round_trip("cp", protocol, upload, download)

    def port_forward(self) -> Iterator[Figure]:
        ports = f":{UPLOAD_PORT}", f":{DOWNLOAD_PORT}"
        for protocol, kubectl in self._clients():
            with kubectl.running("port-forward", "--address=127.0.0.1", POD, *ports) as process:
                assert process.stdout is not None
                lines = process.stdout.readline() + process.stdout.readline()
                local = [int(port) for port in re.findall(rb":(\d+) ->", lines)]
                if len(local) != len(ports):
                    reason = last_line(process.communicate()[1])
                    raise BenchFailed(f"kubectl port-forward: {reason}")
                upload = partial(_tcp_upload, local[0])
                download = partial(_tcp_download, local[1], self.options.megabytes * MEGABYTE)
                yield from self.round_trip("port-forward", protocol, upload, download)

    def round_trip(
        self, command: str, protocol: str, upload: Transfer, download: Transfer
    ) -> Iterator[Figure]:
        """Measure an upload and a download, and check that the same bytes came back."""
        sent, received = self._payload, self.work / "received"
        for direction, transfer, file in ("upload", upload, sent), ("download", download, received):
            with self.meter.measure() as cost:
                transfer(file)
            name = f"{command} {direction} ({protocol})"
            yield from time_and_cpu(name, cost, "s/GB", 1000 / self.options.megabytes)
        if _digest(received) != _digest(sent):
            stored = int(self.kubectl("exec", POD, "--", "stat", "-c", "%s", POD_FILE))
            raise BenchFailed(
                f"{command} ({protocol}) corrupted the data: {sent.stat().st_size:,} bytes were "
                f"sent, {stored:,} reached the pod and {received.stat().st_size:,} came back"
            )
        # Otherwise, a later transfer that does nothing would pass.
        received.unlink()
        self.kubectl("exec", POD, "--", "rm", POD_FILE)

    def _clients(self) -> Iterator[tuple[str, Kubectl]]:
        for protocol, name in PROTOCOLS.items():
            if protocol in self.options.protocols:
                yield name, attrs.evolve(self.kubectl, protocol=protocol)

    @cached_property
    def _payload(self) -> Path:
        path = self.work / "payload"
        with path.open("wb") as file:
            file.writelines(os.urandom(MEGABYTE) for _ in range(self.options.megabytes))
        return path


def _digest(path: Path) -> bytes:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def _echo(kubectl: Kubectl) -> float:
    """Return the median round-trip time of one byte through `cat` in the pod, in seconds."""
    times = []
    with kubectl.running("exec", "--stdin", POD, "--", "cat") as process:
        assert process.stdin is not None
        assert process.stdout is not None
        for _ in range(KEYSTROKES):
            began = time.monotonic()
            process.stdin.write(b"k")
            if process.stdout.read(1) != b"k":
                raise BenchFailed(f"kubectl exec: {last_line(process.communicate()[1])}")
            times.append(time.monotonic() - began)
        process.communicate()
    return median(times)


def _exec_upload(kubectl: Kubectl, path: Path) -> None:
    # containerd stops forwarding stdin when stdout is closed, so the shell must outlive `cat`.
    with path.open("rb") as file:
        kubectl("exec", "--stdin", POD, "--", "sh", "-c", f"cat >{POD_FILE} && echo", stdin=file)


def _exec_download(kubectl: Kubectl, path: Path) -> None:
    with path.open("wb") as file:
        kubectl("exec", POD, "--", "cat", POD_FILE, stdout=file)


def _cp_upload(kubectl: Kubectl, path: Path) -> None:
    kubectl("cp", "--no-preserve", str(path), f"{POD}:{POD_FILE}")


def _cp_download(kubectl: Kubectl, path: Path) -> None:
    kubectl("cp", f"{POD}:{POD_FILE}", str(path))


def _tcp_upload(port: int, path: Path) -> None:
    with (
        socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as pod,
        path.open("rb") as f,
    ):
        pod.sendfile(f)
        pod.recv(1)  # the pod answers when it has stored everything


def _tcp_download(port: int, size: int, path: Path) -> None:
    with (
        socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as pod,
        path.open("wb") as f,
    ):
        # Do not wait for EOF, which containerd delays by a second.
        while f.tell() < size and (data := pod.recv(MEGABYTE)):
            f.write(data)
