"""Three raftkv members as processes, whose peer traffic passes through relays."""

import contextlib
import random
import subprocess
import sys
from pathlib import Path

import attrs
import trio

from raftkv.base.host import parse_address
from raftkv.base.linux.host import TcpNet
from raftkv.base.serve_command import serve_command
from raftkv.bench.stores.partitions import PartitionableLinks
from raftkv.client import open_client
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import KvError
from tests.ports import free_port
from tests.waiting import until

ROOT = Path(__file__).parents[3]
SIZE = 3
SPARES = 2
"""How many members can be added in a run."""
FLAGS = ("--tick=50ms", "--snapshot-entries=40")


def free_address():
    return f"127.0.0.1:{free_port()}"


@attrs.define(eq=False)
class Member:
    id: int
    directory: Path
    peer_listen: str
    relay: str
    client: str
    etcd: str
    origin: dict = attrs.Factory(dict)
    """The `peers` or `join` of its command."""
    process: subprocess.Popen | None = None

    @property
    def name(self):
        return self.directory.name

    @property
    def log(self):
        return self.directory.with_suffix(".log")

    def installed_snapshots(self):
        return self.log.read_text().count("installed a snapshot")

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None


@attrs.define
class Store:
    directory: Path
    bug: str
    links: PartitionableLinks
    kv: object
    members: list[Member]
    spares: list[Member]
    removed: list[Member] = attrs.Factory(list)

    @property
    def ever_started(self):
        return [*self.members, *self.removed]

    def start(self, member):
        command = serve_command(
            member.directory,
            *FLAGS,
            program=[sys.executable, "-m", f"{__package__}.member", self.bug],
            name=member.name,
            client_listen=member.client,
            etcd_listen=member.etcd,
            peer_listen=member.peer_listen,
            peer_advertise=member.relay,
            **member.origin,
        )
        with member.log.open("ab") as log:
            member.process = subprocess.Popen(command, stdout=log, stderr=log, cwd=ROOT)

    async def status(self, member):
        """Return a member's status, or None if it does not answer. It must not have crashed."""
        assert member.process.poll() is None, member.log.read_text()[-4000:]
        with contextlib.suppress(KvError, *UNREACHABLE), trio.move_on_after(2):
            return await self.kv.status(parse_address(member.client))
        return None

    async def leader(self, without=None):
        """Wait until one of the members leads, and return it."""

        async def find():
            for member in self.members:
                status = member is not without and await self.status(member)
                if status and status["role"] == "leader":
                    return member
            return None

        return await until(find)

    async def follower(self):
        leader = await self.leader()
        return next(member for member in self.members if member is not leader)

    async def wait_for(self, member, condition):
        """Wait until a member's status meets a condition, and return that status."""

        async def look():
            status = await self.status(member)
            return status if status and condition(status) else None

        return await until(look)

    async def wait_for_writes(self, count, without=None):
        """Wait until every member is a voter, and has applied `count` further revisions."""
        leader = await self.leader(without)
        goal = (await self.wait_for(leader, bool))["revision"] + count
        for member in self.members:
            if member is not without:
                await self.wait_for(
                    member, lambda status: status["revision"] >= goal and not status["learners"]
                )


@contextlib.asynccontextmanager
async def open_store(directory, bug):
    links = PartitionableLinks()
    listens = [free_address() for _ in range(SIZE + SPARES)]
    async with links.open(listens) as relays:
        everyone = [
            Member(number, directory / f"m{number}", listen, relay, free_address(), free_address())
            for number, (listen, relay) in enumerate(zip(listens, relays, strict=True), 1)
        ]
        founders = everyone[:SIZE]
        endpoints = [parse_address(member.client) for member in founders]
        async with open_client(endpoints, TcpNet(), rng=random.Random()) as kv:
            store = Store(directory, bug, links, kv, founders, everyone[SIZE:])
            try:
                for member in founders:
                    member.origin = {"peers": {peer.name: peer.relay for peer in founders}}
                    store.start(member)
                await store.wait_for_writes(0)
                yield store
            finally:
                for member in everyone:
                    member.kill()
