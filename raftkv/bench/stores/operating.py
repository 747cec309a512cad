"""Runs maintenance operations on a large store with `etcdctl`, in the same way for each store."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

import trio

from raftkv.base.grpc.channel import Channel, open_channel, tcp
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.status import GrpcError
from raftkv.base.host import parse_address
from raftkv.base.linux.host import TcpNet
from raftkv.base.serve_command import serve_command
from raftkv.bench.load.observing import status_of
from raftkv.bench.load.sources import key_of, values
from raftkv.bench.processes import BenchFailed, Running, free_ports, last_line
from raftkv.bench.stores.etcd import find_etcd
from raftkv.bench.stores.table import leader_of

TXN: Final = Method("/etcdserverpb.KV/Txn", MESSAGES["TxnResponse"])
PREFIX: Final = "bench/"
TXN_PUTS: Final = 20
FILLERS: Final = 16
SETTLE_SECONDS: Final = 6.0
"""etcd adds no member until the others have been connected for five seconds."""
PATIENCE_SECONDS: Final = 600
LOOK_AGAIN_SECONDS: Final = 0.1


def find_etcdctl() -> str:
    """Return the path of etcdctl. Raises BenchFailed."""
    path = shutil.which("etcdctl")
    if path is None:
        raise BenchFailed("etcdctl is not installed: apt install etcd-client")
    return path


def _open_channel(endpoint: str) -> contextlib.AbstractAsyncContextManager[Channel]:
    return open_channel(tcp(TcpNet(), parse_address(endpoint)), authority=endpoint)


class Operator:
    """Runs maintenance operations and waits for them to finish. All methods raise BenchFailed."""

    def __init__(self, running: Running, channels: list[Channel]) -> None:
        self._running = running
        self._channels = channels
        self._leader = 0

    @property
    def channel(self) -> Channel:
        """The channel to the member that led at the last `find_leader`."""
        return self._channels[self._leader]

    async def find_leader(self) -> None:
        self._leader = await leader_of(self._running)
        if self._leader >= len(self._channels):
            raise BenchFailed(f"the new member of {self._running.store} has become the leader")

    async def fill(self, keys: int, value_bytes: int) -> None:
        content = values(value_bytes, seed=keys)
        starts = iter(range(0, keys, TXN_PUTS))

        async def fill_some() -> None:
            for start in starts:
                txn = MESSAGES["TxnRequest"]()
                for number in range(start, min(start + TXN_PUTS, keys)):
                    put = txn.success.add().request_put
                    put.key, put.value = key_of(number), content[number % len(content)]
                try:
                    await self.channel.unary(TXN, txn)
                except GrpcError as error:
                    raise BenchFailed(f"{self._running.store} rejected writes: {error}") from error

        await self.find_leader()
        async with trio.open_nursery() as nursery:
            for _ in range(FILLERS):
                nursery.start_soon(fill_some)
        await trio.sleep(SETTLE_SECONDS)

    async def join(self) -> None:
        """Add a member, and wait until it has applied what the leader had a moment before."""
        running = self._running
        client, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
        told = await self._etcdctl("member", "add", "new", "--peer-urls", f"http://{peer}")
        members = re.findall(r'ETCD_INITIAL_CLUSTER="(.*)"', told)[0]
        data = running.directory / "new"
        command = serve_command(data, name="new")
        if running.store == "etcd":
            command = [find_etcd(), "--logger", "zap", "--name", "new", "--data-dir", str(data)]
        for flag, address in (
            ("--listen-client-urls", client),
            ("--advertise-client-urls", client),
            ("--listen-peer-urls", peer),
            ("--initial-advertise-peer-urls", peer),
        ):
            command += [flag, f"http://{address}"]
        command += ["--initial-cluster", members, "--initial-cluster-state", "existing"]
        running.add(client, [*command, "--quota-backend-bytes", str(8 << 30)])
        async with _open_channel(client) as joined:
            with trio.fail_after(PATIENCE_SECONDS):
                while not await self._has_caught_up(joined):
                    running.check()

    async def _has_caught_up(self, joined: Channel) -> bool:
        try:
            wanted = (await status_of(self.channel)).header.revision
            await trio.sleep(LOOK_AGAIN_SECONDS)
            return bool((await status_of(joined)).header.revision >= wanted)
        except GrpcError:
            await trio.sleep(LOOK_AGAIN_SECONDS)
            return False

    def snapshots_installed(self) -> int:
        """Count the snapshots that the new raftkv member has installed."""
        return self._running.log_of(len(self._channels)).count("installed a snapshot")

    async def save(self) -> None:
        with tempfile.TemporaryDirectory(dir=self._running.directory) as directory:
            await self._etcdctl("snapshot", "save", str(Path(directory, "snapshot")))

    async def hash(self) -> None:
        await self._etcdctl("endpoint", "hashkv")

    async def list(self) -> None:
        await self._etcdctl("get", "--prefix", PREFIX, "-w", "protobuf", is_read=False)

    async def delete(self) -> None:
        """Delete all keys and wait until they are gone, since etcd may continue after a timeout."""
        with contextlib.suppress(BenchFailed):
            await self._etcdctl("del", "--prefix", PREFIX)
        with trio.fail_after(PATIENCE_SECONDS):
            while await self._has_keys():
                self._running.check()
                await trio.sleep(LOOK_AGAIN_SECONDS)

    async def _has_keys(self) -> bool:
        try:
            return bool(await self._etcdctl("get", key_of(0).decode(), "--keys-only"))
        except BenchFailed:
            return True

    async def compact(self) -> None:
        revision = (await status_of(self.channel)).header.revision
        await self._etcdctl("compact", str(revision), "--physical")

    async def _etcdctl(self, *words: str, is_read: bool = True) -> str:
        command = [find_etcdctl(), "--endpoints", self._running.endpoints[self._leader]]
        command += ["--command-timeout", f"{PATIENCE_SECONDS}s", *words]
        own = {name: value for name, value in os.environ.items() if "ETCDCTL_" not in name}
        output: dict[str, Any] = (
            {"capture_stdout": True} if is_read else {"stdout": subprocess.DEVNULL}
        )
        ended = await trio.run_process(
            command, capture_stderr=True, check=False, env=own | {"ETCDCTL_API": "3"}, **output
        )
        if ended.returncode:
            store = self._running.store
            raise BenchFailed(f"etcdctl {words[0]} failed on {store}: {last_line(ended.stderr)}")
        return (ended.stdout or b"").decode()


@contextlib.asynccontextmanager
async def open_operator(running: Running) -> AsyncIterator[Operator]:
    async with contextlib.AsyncExitStack() as stack:
        channels = [await stack.enter_async_context(_open_channel(at)) for at in running.endpoints]
        yield Operator(running, channels)
