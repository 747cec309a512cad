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
from raftkv.base.serve_command import serve_command
from raftkv.bench.children import tell
from raftkv.bench.disk import probe_disk
from raftkv.bench.disturbance import sample
from raftkv.bench.hosts.lines import Lines
from raftkv.bench.processes import BenchFailed, Running, TlsFiles, free_ports, open_processes
from raftkv.bench.stores import etcd
from raftkv.bench.stores.survey import survey

SILENCE_SECONDS: Final = 15.0
"""Both ends treat the connection as lost after this time. TCP alone could take hours."""
BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
"""It identifies a running kernel. Host names and machine IDs are often copied with an image."""


class _Agent:
    _directory: Path
    _tls: TlsFiles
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
            case ["prepare", parent, address, listen]:
                return self._prepare(parent, address, listen)
            case ["start", store, etcd_program, settings, flags, pems]:
                await self._start(store, etcd_program, settings, flags, pems)
            case ["etcd_version", program]:
                return _etcd_version(program)
            case ["sample"]:
                return sample()
            case ["inspect"]:
                return BOOT_ID.read_text().strip(), probe_disk(str(self._directory.parent))
            case ["round_trips", endpoints]:
                return await self._round_trips(endpoints)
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

    def _prepare(self, parent: str, address: str, listen: str) -> tuple[str, str, list[int]]:
        """Create the data directory. Returns the advertised IP, the listen IP, and two ports."""
        try:
            directory = tempfile.TemporaryDirectory(prefix="raftkv-bench-", dir=parent)
        except OSError as error:
            raise BenchFailed(f"--remote-dir {parent}: {error.strerror}") from None
        self._directory = Path(self._stack.enter_context(directory)).absolute()
        try:
            address = address or os.environ["SSH_CONNECTION"].split()[2]
            listen = listen or _listen_address(address)
            return address, listen, free_ports(2, listen)
        except (OSError, LookupError):
            raise BenchFailed(
                f"cannot listen at {listen or 'the address of the SSH connection'}; "
                "give the host's address as --hosts HOST=IP"
            ) from None

    async def _start(
        self,
        store: str,
        etcd_program: str,
        settings: dict[str, Any],
        flags: list[str],
        pems: dict[str, str],
    ) -> None:
        """Start the member. `settings` are keywords of `serve_command`."""
        paths = [self._directory / f"{part}.pem" for part in ("ca", "cert", "key")]
        for path in paths:
            path.write_text(pems[path.stem])
        self._tls = TlsFiles(*map(str, paths))
        data = self._directory / "data"
        if store == "etcd":
            command = [etcd_program, *_etcd_flags(data, settings, self._tls), *flags]
        else:
            command = _raftkv_command(data, settings, self._tls, flags, store == "raftkv-grpc")
        self._running = await self._stack.enter_async_context(
            open_processes(store, [settings["client_listen"]], [command], self._directory)
        )

    async def _round_trips(self, endpoints: list[str]) -> list[float | None]:
        """Time a request to each of these members, in milliseconds. None if it does not answer."""
        others = Running("raftkv", endpoints, [], [], Path(), tls=self._tls)
        answers = await survey(others) if endpoints else {}
        return [answers[n].round_trip_ms if n in answers else None for n in range(len(endpoints))]


def _raftkv_command(
    data: Path, settings: dict[str, Any], tls: TlsFiles, flags: list[str], is_grpc: bool
) -> list[str]:
    flags = [*flags, "--tls-ca", tls.ca, "--tls-cert", tls.certificate, "--tls-key", tls.key]
    if is_grpc:
        flags.append(f"--listen-client-urls=https://{settings['client_listen']}")
        flags.append(f"--advertise-client-urls=https://{settings['advertise']}")
        settings = settings | {"client_listen": ""}
    return serve_command(data, *flags, **settings)


def _etcd_flags(data: Path, settings: dict[str, Any], tls: TlsFiles) -> list[str]:
    name, client, peers = settings["name"], settings["client_listen"], settings["peers"]
    flags = etcd.flags(name, data, client, peers, settings["peer_listen"], "https")
    flags.append(f"--advertise-client-urls=https://{settings['advertise']}")
    for side in ("--", "--peer-"):
        flags += [f"{side}trusted-ca-file={tls.ca}", f"{side}client-cert-auth"]
        flags += [f"{side}cert-file={tls.certificate}", f"{side}key-file={tls.key}"]
    return flags


def _etcd_version(program: str) -> str:
    try:
        return etcd.version(program)
    except BenchFailed as error:
        advice = "install etcd there, or give its path with --remote-etcd"
        raise BenchFailed(f"{error}; {advice}") from None


def _listen_address(advertised: str) -> str:
    """Return the advertised address, or the wildcard if NAT keeps it off this host's interfaces."""
    try:
        free_ports(0, advertised)
    except OSError:
        return "::" if ":" in advertised else "0.0.0.0"
    return advertised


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
