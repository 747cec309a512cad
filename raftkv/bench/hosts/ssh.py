"""Opens a session with the benchmark's agent on a host, through the system's `ssh`.

sshd always passes the command to a shell. So the command contains only the quoted path of raftkv,
and all other values travel as JSON on standard input.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import math
import re
import shlex
import subprocess
import tempfile
from collections.abc import AsyncIterator
from typing import IO, Any, Final, NamedTuple

import trio

from raftkv.base.programs import is_missing
from raftkv.base.version import VERSION
from raftkv.bench.hosts.agent import SILENCE_SECONDS
from raftkv.bench.hosts.lines import Lines
from raftkv.bench.processes import STOP_SECONDS, BenchFailed, last_line

NAME: Final = re.compile(r"(\w[\w.@-]*@)?[\w:][\w.:-]*", re.ASCII)
"""ssh can substitute the name into a ProxyCommand, so it must contain no shell syntax."""
OPTIONS: Final = (
    "BatchMode=yes",
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
    "ClearAllForwardings=yes",
    "RemoteCommand=none",
)
NOT_EXECUTABLE, NOT_FOUND, SSH_FAILED = 126, 127, 255


class Host(NamedTuple):
    """A machine that runs one member.

    Others reach the member at `address`, by default the one at which ssh arrived. It listens at
    `listen`, by default that address, or all addresses if the host is behind NAT.
    """

    name: str
    address: str
    program: str
    directory: str
    listen: str = ""
    etcd: str = "etcd"


def parse_hosts(text: str, program: str, directory: str, etcd: str = "etcd") -> list[Host]:
    """Parse the value of `--hosts`. Raises ValueError."""
    # Quoting these characters works differently in sh, fish and csh.
    if not program.isprintable() or re.search(r"^-|^$|[\\!]", program):
        raise ValueError(
            f"--remote-raftkv: {program!r} must be a path without \\, ! or a leading -"
        )
    hosts: list[Host] = []
    for part in text.strip(", ").split(","):
        name, has_address, address = part.strip().partition("=")
        if not NAME.fullmatch(name):
            raise ValueError(f"--hosts: {name!r} is not a host name such as db1 or me@10.0.0.1")
        if any(host.name == name for host in hosts):
            raise ValueError(f"--hosts: {name} is listed twice, but each member needs its own host")
        try:
            ips = [str(ipaddress.ip_address(ip)) for ip in address.split("/", 1) if has_address]
        except ValueError:
            raise ValueError(
                f"--hosts: {address!r} after {name}= is not an IP address, or PUBLIC_IP/LISTEN_IP"
            ) from None
        public, listen, *_ = *ips, "", ""
        hosts.append(Host(name, public, program, directory, listen, etcd))
    return hosts


class Session:
    """Sends requests to one agent. All methods raise BenchFailed with the name of the host."""

    def __init__(self, host: Host, process: trio.Process, errors: IO[bytes]) -> None:
        assert process.stdio is not None
        self.host = host
        self.round_trip = math.inf
        """The seconds that the fastest request has taken."""
        self._process, self._errors = process, errors
        self._stream = process.stdio
        self._lines = Lines(process.stdio)
        self._turn = trio.Lock()
        self._problem = ""  # Requests that queued behind a failed one report the same cause.

    async def check_version(self) -> None:
        async with self._exchange():
            # The user's login scripts may print something first.
            while not (found := re.search(r"raftkv (\d\S*)$", await self._lines.receive())):
                pass
        if found[1] != VERSION:
            raise BenchFailed(
                f"host {self.host.name}: it has raftkv {found[1]}; install {VERSION}, as here"
            )

    async def call(self, *request: object) -> Any:
        async with self._exchange():
            began = trio.current_time()
            await self._stream.send_all(json.dumps(request).encode() + b"\n")
            while not (line := await self._lines.receive()).startswith('{"result":'):
                pass
            self.round_trip = min(self.round_trip, trio.current_time() - began)
        return json.loads(line)["result"]

    async def close(self) -> None:
        """Close the agent's input, and wait until it has cleaned up."""
        with trio.CancelScope(shield=True):
            await self._stream.send_eof()
            with trio.move_on_after(2 * STOP_SECONDS):
                await self._process.wait()
            self._process.kill()
            await self._process.wait()
            await self._stream.aclose()

    @contextlib.asynccontextmanager
    async def _exchange(self) -> AsyncIterator[None]:
        async with self._turn:
            if not self._problem:
                problem = f"no response for {SILENCE_SECONDS:g} s; the connection may be lost"
                with trio.move_on_after(SILENCE_SECONDS):
                    with contextlib.suppress(EOFError, trio.BrokenResourceError):
                        yield
                        return
                    problem = self._explain(await self._process.wait())
                self._problem = problem
                self._process.kill()
        raise BenchFailed(f"host {self.host.name}: {self._problem}")

    def _explain(self, code: int) -> str:
        self._errors.seek(0)
        message = last_line(self._errors.read())
        if code in (NOT_EXECUTABLE, NOT_FOUND):
            return (
                f"cannot run {self.host.program}; install raftkv there, or give its path with "
                "--remote-raftkv"
            )
        if code == SSH_FAILED:
            return (
                f"{message.rstrip('.')}; check that `ssh {self.host.name}` works without a prompt"
            )
        return message


@contextlib.asynccontextmanager
async def open_session(host: Host) -> AsyncIterator[Session]:
    """Start the agent on a host, and stop it at the end of the block. Raises BenchFailed."""
    program = shlex.quote(host.program)
    remote = f"{program} --version && exec {program} bench agent"
    with tempfile.TemporaryFile() as errors:
        try:
            process = await trio.lowlevel.open_process(
                ["ssh", "-T", *(f"-o{option}" for option in OPTIONS), "--", host.name, remote],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors.fileno(),
                start_new_session=True,  # Ctrl-C must not end ssh before the host has cleaned up.
            )
        except OSError as error:
            if not is_missing("ssh", error):
                raise
            raise BenchFailed("--hosts needs ssh: install the OpenSSH client") from None
        session = Session(host, process, errors)
        try:
            await session.check_version()
            yield session
        finally:
            await session.close()
