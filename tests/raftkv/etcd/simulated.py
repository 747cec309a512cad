"""Runs a test against three simulated members with etcd's API, of which m1 leads at first."""

import contextlib

import attrs
import pytest
import trio

import netsim
from raftkv.base.grpc.channel import open_channel, tcp
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.status import GrpcError
from raftkv.base.host import Address
from raftkv.errors import MemberRemoved
from raftkv.server import Server
from tests.raftkv.etcd.client import REQUESTS, RESPONSES
from tests.sim.aging import ETCD_PORT, open_etcd_api
from tests.sim.members import cluster


@attrs.define
class Store:
    world: object
    members: object
    kv: object
    channels: dict

    def stream(self, name, path, request=None, metadata=()):
        method = path.partition("/")[2]
        response = MESSAGES[RESPONSES.get(method, f"{method}Response")]
        return self.channels[name].stream(
            Method(f"/etcdserverpb.{path}", response), request, metadata
        )

    async def call(self, name, path, metadata=(), /, **fields):
        method = path.partition("/")[2]
        request = MESSAGES[REQUESTS.get(method, f"{method}Request")](**fields)
        async with self.stream(name, path, request, metadata) as call:
            (response,) = [response async for response in call]
        return response

    async def refusal(self, name, path, /, **fields):
        with pytest.raises(GrpcError) as raised:
            await self.call(name, path, **fields)
        return raised.value.message

    async def http_status(self, name, path):
        net = self.world.host("client").net
        async with await net.open_stream(Address(name, ETCD_PORT)) as stream:
            await stream.send_all(f"GET {path} HTTP/1.1\r\nHost: {name}\r\n\r\n".encode())
            return int((await stream.receive_some(4096)).split()[1])

    @contextlib.contextmanager
    def lagging(self, name):
        """Hold back a member's Raft messages. It still knows the leader, and forwards requests."""
        server, held = self.members.running[name], []
        receive = server.replica.receive
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(server, "receive", held.extend)
            patch.setattr(server, "gone", lambda peer: None)
            patch.setattr(type(server.replica.node), "tick", _tick_unless(server.replica.node))
            yield
        receive(held)

    async def restart_behind(self, name, patch):
        """Restart a member, which gets heartbeats but no log entries until the patch ends."""
        receive = Server.receive
        id_ = self.members.running[name].id

        def without_entries(server, messages):
            kept = [message for message in messages if not getattr(message, "entries", None)]
            receive(server, kept if server.id == id_ else messages)

        patch.setattr(Server, "receive", without_entries)
        self.world.crash(name, power=False)
        self.world.restart_nowait(name)
        await trio.sleep(3)

    async def lose_quorum(self):
        """Leave only m3, and wait until it has noticed."""
        for name in ("m1", "m2"):
            self.world.crash(name, power=False)
        while self.members.running["m3"].leader:
            await trio.sleep(0.1)


def _tick_unless(stopped):
    tick = type(stopped).tick
    return lambda node: None if node is stopped else tick(node)


def simulate(story, seed=0, **config):
    def configure(members):
        members.beside = open_etcd_api
        members.exits += (MemberRemoved,)
        for name, usual in members.configs.items():
            members.configs[name] = attrs.evolve(usual, **config)

    async def run(world):
        async with (
            cluster(world, configure=configure) as (members, kv),
            contextlib.AsyncExitStack() as stack,
        ):
            await trio.sleep(1)
            net, channels = world.host("client").net, {}
            for name in members.names:
                dial = tcp(net, Address(name, ETCD_PORT))
                channels[name] = await stack.enter_async_context(open_channel(dial))
            with trio.fail_after(300):
                await story(Store(world, members, kv, channels))

    netsim.run(seed, run)
