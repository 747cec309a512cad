"""Members as real processes, which can be killed, paused or filled up.

Owns the processes, their data directories and, for root, a small file system for each of them.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import AsyncIterator, Mapping
from pathlib import Path

import attrs
import trio

from raftkv.base.host import Address
from raftkv.base.serve_command import serve_command
from tests.needs import is_privileged
from tests.raftkv.server.support import free_addresses

ROOT = Path(__file__).resolve().parent.parent.parent
DISK_BYTES = 64 * 1024 * 1024
LEAVE_SECONDS = 30.0


class Fallen(AssertionError):
    """A member exited unexpectedly, or logged a stack trace."""


@attrs.define
class Process:
    """One `raftkv serve`, across restarts."""

    id: int
    directory: Path
    client: Address
    command: list[str]
    etcd_api: Address
    checkout: Path
    """The source tree that it runs."""
    running: subprocess.Popen[bytes] | None = None
    may_end: bool = False
    """It was asked to, or its disk is full: then it ends by itself, as it should."""

    @property
    def name(self) -> str:
        return f"m{self.id}"

    @property
    def release(self) -> str:
        return "this release" if self.checkout == ROOT else "the older release"

    @property
    def log(self) -> Path:
        return self.directory.parent / f"{self.name}.log"

    @property
    def ballast(self) -> Path:
        return self.directory / "ballast"

    @property
    def alive(self) -> bool:
        return self.running is not None and self.running.poll() is None

    def start(self) -> None:
        with self.log.open("ab") as log:
            environment = {**os.environ, "PYTHONPATH": str(self.checkout)}
            self.running = subprocess.Popen(
                self.command, stdout=log, stderr=log, env=environment, cwd=self.checkout
            )

    def send(self, number: signal.Signals) -> None:
        if self.alive:
            assert self.running is not None
            self.running.send_signal(number)

    async def end(self, number: signal.Signals) -> None:
        """Send a signal and wait for the process to exit; kill it if it does not."""
        self.may_end = True
        self.send(number)
        with trio.move_on_after(LEAVE_SECONDS):
            while self.alive:
                await trio.sleep(0.01)
        self.send(signal.SIGKILL)
        if self.running is not None:
            self.running.wait()
            self.running = None
        self.may_end = False

    def fill_disk(self) -> None:
        """Fill up its file system."""
        self.may_end = True
        with contextlib.suppress(OSError), self.ballast.open("ab", buffering=0) as ballast:
            for size in (1 << 20, 4096, 1):
                with contextlib.suppress(OSError):
                    while True:
                        ballast.write(bytes(size))

    def empty_disk(self) -> None:
        self.ballast.unlink(missing_ok=True)
        self.may_end = False

    def check(self) -> None:
        """Raise Fallen if it has exited by itself."""
        if self.running is not None and not self.alive and not self.may_end:
            raise Fallen(f"{self.name} ended, code {self.running.returncode}: {self._last_words()}")
        if "Traceback" in self.log.read_text(errors="replace"):
            raise Fallen(f"{self.name} left a stack trace, see {self.log}")

    def _last_words(self) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-5:])


@attrs.define
class RealMembers:
    processes: dict[int, Process]
    small_disks: bool

    @property
    def endpoints(self) -> list[Address]:
        return [process.client for process in self.processes.values()]

    def check(self) -> None:
        for process in self.processes.values():
            process.check()


@contextlib.asynccontextmanager
async def open_members(
    directory: Path, count: int, options: list[str], older: Mapping[int, Path], etcd_api: bool
) -> AsyncIterator[RealMembers]:
    """Start `count` members, and end them on exit. Their logs remain.

    `older`: the members that run another checkout than this one.
    """
    ids = range(1, count + 1)
    addresses = free_addresses(3 * count)
    peers = {f"m{id_}": addresses[id_ - 1] for id_ in ids}
    small_disks = is_privileged()
    processes = {}
    for id_ in ids:
        client, data = addresses[count + id_ - 1], directory / f"m{id_}"
        data.mkdir()
        etcd = addresses[2 * count + id_ - 1]
        command = serve_command(
            data,
            *options,
            name=f"m{id_}",
            peers=peers,
            client_listen=client,
            etcd_listen=etcd if etcd_api else "",
        )
        processes[id_] = Process(id_, data, client, command, etcd, older.get(id_, ROOT))
    try:
        if small_disks:
            _mount(processes)
        for process in processes.values():
            process.start()
        yield RealMembers(processes, small_disks)
    finally:
        with trio.CancelScope(shield=True):
            for process in processes.values():
                await process.end(signal.SIGKILL)
        if small_disks:
            _unmount(processes)


def _mount(processes: dict[int, Process]) -> None:
    for process in processes.values():
        options = ["-t", "tmpfs", "-o", f"size={DISK_BYTES}", "raftkv-campaign"]
        subprocess.run(["mount", *options, str(process.directory)], check=True)


def _unmount(processes: dict[int, Process]) -> None:
    for process in processes.values():
        if process.directory.is_mount():
            subprocess.run(["umount", str(process.directory)], check=True)
