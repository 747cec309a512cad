"""`raftkv bench agent`: runs one member on a remote host for as long as its SSH session lasts.

Each request is a line of JSON on standard input, and gets one line as its response. The agent kills
the member and deletes its data when the input closes, when it gets a signal, or when requests stop
arriving. The member could not do that itself, because it may be frozen at that moment.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

import trio

from raftkv.base.nursery import open_background
from raftkv.bench.children import tell
from raftkv.bench.hosts.lines import Lines
from raftkv.bench.processes import BenchFailed, Running, free_ports, open_processes
from raftkv.bench.stores.members import PROGRAM

SILENCE_SECONDS: Final = 15.0
"""Both ends treat the connection as lost after this time. TCP alone could take hours."""


class _Agent:
    _directory: Path
    _running: Running | None = None

    def __init__(self, stack: contextlib.AsyncExitStack) -> None:
        self._stack = stack

    async def handle(self, request: list[Any]) -> Any:
        """Carry out a request, and return its result. Raises BenchFailed, OSError."""
        if running := self._running:
            running.check()
        match request:
            case ["ping"]:
                pass
            case ["prepare", parent, address]:
                return self._prepare(parent, address)
            case ["start", endpoint, flags, pems]:
                await self._start(endpoint, flags, pems)
            case ["usage"] if running:
                return (await running.usage())[0]
            case ["act", action] if running:
                await running.act(0, action)
            case ["slow"] if running:
                nursery = await self._stack.enter_async_context(open_background())
                nursery.start_soon(running.slow_down, 0)
            case _:
                raise BenchFailed("unknown request: install the same raftkv on all machines")
        return None

    def _prepare(self, parent: str, address: str) -> tuple[str, list[int]]:
        """Create the data directory. Returns the member's IP address and two free ports."""
        try:
            directory = tempfile.TemporaryDirectory(prefix="raftkv-bench-", dir=parent)
        except OSError as error:
            raise BenchFailed(f"--remote-dir {parent}: {error.strerror}") from None
        self._directory = Path(self._stack.enter_context(directory)).absolute()
        try:
            address = address or os.environ["SSH_CONNECTION"].split()[2]
            return address, free_ports(2, address)
        except (OSError, LookupError):
            raise BenchFailed(
                f"cannot listen at {address or 'the address of the SSH connection'}; "
                "give one of this host's addresses as --hosts HOST=IP"
            ) from None

    async def _start(self, endpoint: str, flags: list[str], pems: dict[str, str]) -> None:
        command = [*PROGRAM, "serve", "--data-dir", str(self._directory / "data"), *flags]
        for part in ("ca", "cert", "key"):
            path = self._directory / f"{part}.pem"
            path.write_text(pems[part])
            command += [f"--tls-{part}", str(path)]
        self._running = await self._stack.enter_async_context(
            open_processes("raftkv", [endpoint], [command], self._directory)
        )


async def _serve() -> None:
    requests = Lines(trio.lowlevel.FdStream(os.dup(sys.stdin.fileno())))
    with trio.open_signal_receiver(signal.SIGHUP, signal.SIGINT, signal.SIGTERM) as signals:

        async def stop_on_signal() -> None:
            await anext(signals)
            nursery.cancel_scope.cancel()

        async with open_background() as nursery, contextlib.AsyncExitStack() as stack:
            nursery.start_soon(stop_on_signal)
            agent = _Agent(stack)
            while True:
                with trio.fail_after(SILENCE_SECONDS):
                    request = json.loads(await requests.receive())
                tell({"result": await agent.handle(request)})


def main() -> int:
    """Serve requests until the session ends. Returns the exit code."""
    # A host that also runs etcd may set variables that `raftkv serve` would take as flags.
    for name in [name for name in os.environ if name.startswith("ETCD_")]:
        del os.environ[name]
    try:
        trio.run(_serve)
    except EOFError:
        return 0
    except (BenchFailed, OSError, ValueError, trio.TooSlowError) as error:
        sys.stderr.write(f"{str(error) or 'timed out; the connection may be lost'}\n")
    return 1
