"""Runs members as real processes for a measurement.

Owns: the processes, and reading their resource use from /proc (0 on other systems than Linux). With
`setpriv`, they end even if the benchmark itself is killed.
"""

from __future__ import annotations

import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from pathlib import Path
from typing import Literal, NamedTuple

import attrs
import trio

from raftkv.base.host import Address, Tls, parse_address
from raftkv.base.linux.host import load_tls
from raftkv.base.starvation import times_of

START_SECONDS = 30.0
STOP_SECONDS = 5.0
LOOK_AGAIN_SECONDS = 0.02
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
CHANCE = random.SystemRandom()
SLOW_PAUSE_SECONDS, SLOW_RUN_SECONDS = 0.04, 0.01

Action = Literal["kill", "restart", "freeze", "thaw"]
CpuSets = Sequence[Collection[int]]
"""The CPUs to which each member is pinned. If it is empty, no member is pinned."""


class BenchFailed(Exception):
    """A server or the load failed. The message is for users."""


class TlsFiles(NamedTuple):
    ca: str
    certificate: str
    key: str

    def load(self, store: str) -> Tls:
        """Load the TLS contexts for connecting to this store. Raises OSError."""
        tls = load_tls(ca=self.ca, certificate=self.certificate, key=self.key)
        if store != "raftkv":
            tls.client.set_alpn_protocols(["h2"])
        return tls


class Usage(NamedTuple):
    """The resources that one member has used since it started."""

    cpu_seconds: float
    written_bytes: int
    memory_bytes: int
    waited_seconds: float

    def since(self, earlier: Usage) -> Usage:
        """Subtract an earlier reading. A member that has died in between counts as zero."""
        return Usage._make(max(now - then, 0) for now, then in zip(self, earlier, strict=True))


@attrs.define(eq=False)
class Running:
    """The members of a store: their client addresses and their resource use.

    A cluster that others run has no processes.
    """

    store: str
    endpoints: list[str]
    """`HOST:PORT` for clients, for each member."""
    processes: list[subprocess.Popen[bytes]]
    _commands: list[list[str]]
    _directory: Path
    _may_be_dead: set[int] = attrs.field(factory=set)
    routes: list[str] = attrs.field(factory=list)
    """Where the load reaches each member, if not at its endpoint."""
    prefix: str = ""
    """The prefix of all keys of the load."""
    tls: TlsFiles | None = None
    token: str = attrs.field(default="", repr=False)
    """From a login, if the store has users."""
    cpus: CpuSets = ()

    @property
    def is_ours(self) -> bool:
        """Whether the benchmark has started these members."""
        return bool(self.processes)

    @property
    def alive(self) -> list[int]:
        """The members (from 0) that have not been killed."""
        return [n for n in range(len(self.endpoints)) if n not in self._may_be_dead]

    async def usage(self) -> list[Usage]:
        """Read the resource usage of each member."""
        waited = [times_of(process.pid).waited for process in self.processes]
        columns = self.cpu_seconds(), self.written_bytes(), self.memory_bytes(), waited
        return [Usage(*each) for each in zip(*columns, strict=True)]

    async def act(self, number: int, action: Action) -> None:
        """Apply an action to a member (from 0), and return once it has taken effect."""
        self.check()
        process = self.processes[number]
        match action:
            case "kill":
                self.kill(number)
                await trio.to_thread.run_sync(process.wait)
            case "restart":
                self.start_again(number)
            case "freeze":
                process.send_signal(signal.SIGSTOP)
                states = os.WSTOPPED | os.WEXITED | os.WNOWAIT
                await trio.to_thread.run_sync(os.waitid, os.P_PID, process.pid, states)
            case "thaw":
                process.send_signal(signal.SIGCONT)

    def action_delay(self, number: int) -> float:
        """Return how many seconds an action needs to reach a member."""
        return 0.0

    def name_of(self, number: int) -> str:
        """Name a member for the reader of the results."""
        return f"m{number + 1}" if self.processes else self.endpoints[number]

    async def restore_leader(self) -> None:
        """Move leadership back to the first member, if that runs on another host."""

    async def slow_down(self, number: int) -> None:
        """Pause a member again and again. Run this as a task for the rest of the member's life.

        Unlike a slow disk, pauses need neither root nor any help from the store, so they treat
        raftkv and etcd alike.
        """
        while True:
            self.processes[number].send_signal(signal.SIGSTOP)
            await trio.sleep(SLOW_PAUSE_SECONDS)
            self.processes[number].send_signal(signal.SIGCONT)
            await trio.sleep(SLOW_RUN_SECONDS)

    def waited_seconds(self) -> float:
        """Return the total time that the members have waited for a CPU."""
        return sum(times_of(process.pid).waited for process in self.processes)

    def contexts(self) -> Tls | None:
        return self.tls.load(self.store) if self.tls else None

    def written_bytes(self) -> list[int]:
        """Return the bytes that each member has written to its sockets and files."""
        return [_written_bytes(process.pid) for process in self.processes]

    @property
    def addresses(self) -> list[Address]:
        return [parse_address(each) for each in self.endpoints]

    def kill(self, number: int) -> None:
        """SIGKILL a member (from 0)."""
        self._may_be_dead.add(number)
        self.processes[number].send_signal(signal.SIGKILL)

    def start_again(self, number: int) -> None:
        """Restart a killed member (from 0) with its data."""
        self.processes[number].wait()
        with pinned_to(self.cpus[number] if self.cpus else ()):
            self.processes[number] = start(self._commands[number], self._log(number))
        self._may_be_dead.discard(number)

    @property
    def directory(self) -> Path:
        """The directory that holds the members' data."""
        return self._directory

    def add(self, endpoint: str, command: list[str]) -> None:
        """Start one more member."""
        self.processes.append(start(command, self._log(len(self.processes))))
        self.endpoints.append(endpoint)
        self._commands.append(command)

    def log_of(self, number: int) -> str:
        """The output of a member (from 0)."""
        return self._log(number).read_text(errors="replace")

    def cpu_seconds(self) -> list[float]:
        """User and system time of each member since its start."""
        return [processor_seconds(process.pid) for process in self.processes]

    def memory_bytes(self) -> list[int]:
        """Resident memory of each member."""
        return [resident_bytes(process.pid) for process in self.processes]

    def check(self) -> None:
        """Raise BenchFailed if a member has ended that was not killed."""
        for number, process in enumerate(self.processes):
            if process.poll() is not None and number not in self._may_be_dead:
                message = last_line(self._log(number).read_bytes())
                raise BenchFailed(f"member {number + 1} of {self.store} ended: {message}")

    def _log(self, number: int) -> Path:
        return self._directory / f"m{number + 1}.log"


def processor_seconds(pid: int) -> float:
    with contextlib.suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND
    return 0.0


def resident_bytes(pid: int) -> int:
    with contextlib.suppress(OSError):
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * PAGE_BYTES
    return 0


@contextlib.asynccontextmanager
async def open_processes(
    store: str,
    endpoints: list[str],
    commands: list[list[str]],
    directory: Path,
    first_options: Sequence[str] = (),
    cpus: CpuSets = (),
) -> AsyncIterator[Running]:
    """Run members that listen for clients at `endpoints`.

    Their output goes to files in `directory`.

    `first_options`: for the first member, at its first start only.
    """
    processes: list[subprocess.Popen[bytes]] = []
    running = Running(store, endpoints, processes, commands, directory, cpus=cpus)
    try:
        for number, command in enumerate(commands):
            options = () if number else first_options
            with pinned_to(cpus[number] if cpus else ()):
                processes.append(start([*command, *options], directory / f"m{number + 1}.log"))
        with trio.fail_after(START_SECONDS):
            for address in running.addresses:
                await _wait_listening(address, running)
        yield running
        running.check()
    finally:
        _stop(processes)


@contextlib.contextmanager
def pinned_to(cpus: Collection[int]) -> Iterator[None]:
    """Pin this thread, and the processes that it starts in the block, to the CPUs, if any."""
    with contextlib.ExitStack() as stack:
        if cpus:
            stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
            os.sched_setaffinity(0, cpus)
        yield


def start(command: list[str], output: Path) -> subprocess.Popen[bytes]:
    # The signal is not sent if this process dies before setpriv has requested it.
    if_parent_lives = ["/bin/sh", "-c", f'[ "$PPID" = {os.getpid()} ] && exec "$@"', "sh"]
    leash = ["setpriv", "--pdeathsig", "KILL", *if_parent_lives] if shutil.which("setpriv") else []
    with output.open("ab") as file:
        return subprocess.Popen([*leash, *command], stdout=file, stderr=file, env=environment())


async def _wait_listening(address: Address, running: Running) -> None:
    while True:
        running.check()
        with contextlib.suppress(OSError):
            await trio.aclose_forcefully(await trio.open_tcp_stream(*address))
            return
        await trio.sleep(LOOK_AGAIN_SECONDS)


def _stop(processes: list[subprocess.Popen[bytes]]) -> None:
    """Kill the processes. No clean shutdown is needed, as their data is deleted."""
    for process in processes:
        if process.poll() is None:
            process.send_signal(signal.SIGKILL)
    for process in processes:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(STOP_SECONDS)


def _written_bytes(pid: int) -> int:
    try:
        return int(Path(f"/proc/{pid}/io").read_text().partition("wchar:")[2].split()[0])
    except (OSError, IndexError):
        return 0


def free_ports(count: int, host: str = "127.0.0.1") -> list[int]:
    """Find free ports at a local IP address. Raises OSError if the address is not local.

    They lie below the ephemeral range, so that no client connection takes them meanwhile.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    socket.create_server((host, 0), family=family).close()
    sockets: list[socket.socket] = []
    with contextlib.ExitStack() as held:
        while len(sockets) < count:
            sock = held.enter_context(socket.socket(family))
            with contextlib.suppress(OSError):
                sock.bind((host, CHANCE.randrange(10_000, 30_000)))
                sockets.append(sock)
        return [sock.getsockname()[1] for sock in sockets]


def environment() -> dict[str, str]:
    """The environment of child processes, in which they find the same packages."""
    root = str(Path(__file__).resolve().parents[2])
    path = os.environ.get("PYTHONPATH")
    return {**os.environ, "PYTHONPATH": f"{root}{os.pathsep}{path}" if path else root}


def last_line(output: bytes) -> str:
    lines = output.decode(errors="replace").strip().splitlines()
    return lines[-1] if lines else "(no output)"
