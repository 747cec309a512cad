"""Candidates and observers go on after a compaction has ended their watch, through every API."""

import argparse
import contextlib
from functools import partial

import attrs
import pytest
import trio

import netsim
from raftkv.base.grpc.channel import open_channel, tcp
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method
from raftkv.base.host import Address
from raftkv.cli import locks
from raftkv.client import open_client
from raftkv.client.election import open_candidacy
from raftkv.etcd import open_front
from tests.sim.members import cluster
from tests.waiting import until

SNAPSHOT_ENTRIES = 5


def keep_no_log(members):
    for name, config in members.configs.items():
        members.configs[name] = attrs.evolve(
            config, snapshot_entries=SNAPSHOT_ENTRIES, catch_up_entries=0
        )


async def campaign(kv, seen):
    async with open_candidacy(kv, b"job", b"standby", ttl=60):
        seen.append("standby")
        await trio.sleep_forever()


async def campaign_by_cli(kv, seen):
    async with locks._holding(kv, b"job", b"standby", 60):
        seen.append("standby")
        await trio.sleep_forever()


@contextlib.asynccontextmanager
async def native(world, members):
    host = world.host("far")
    async with open_client(members.endpoints[2:], host.net, rng=host.rng) as kv:
        yield kv


@contextlib.asynccontextmanager
async def through_etcd(world, members):
    address, host = Address("m3", 2400), world.host("m3")
    options = {"tls": None, "peers_secure": False, "cluster": "raftkv", "election_seconds": 1}
    await host.enter(partial(open_front, members.running["m3"], address, host, **options))
    async with open_channel(tcp(world.host("far").net, address)) as channel:
        yield channel


def method(name, response):
    return Method(f"/v3electionpb.Election/{name}", MESSAGES[response])


async def campaign_by_etcd(channel, seen):
    request = MESSAGES["CampaignRequest"](name=b"job", value=b"standby")
    await channel.unary(method("Campaign", "CampaignResponse"), request)
    seen.append("standby")


async def observe_by_etcd(channel, seen):
    observe = method("Observe", "LeaderResponse")
    async with channel.stream(observe, MESSAGES["LeaderRequest"](name=b"job")) as call:
        async for response in call:
            seen.append(response.kv.value.decode())


async def observe_by_cli(kv, seen):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(locks, "write", lambda line: seen.append(line.split("\t")[-1]))
        await locks._observe(kv, argparse.Namespace(output="simple"), b"job")


@pytest.mark.parametrize(
    ("connect", "wait", "expected"),
    [
        (native, campaign, ["standby"]),
        (native, campaign_by_cli, ["standby"]),
        (native, observe_by_cli, ["first", "second", "standby"]),
        (through_etcd, campaign_by_etcd, ["standby"]),
        (through_etcd, observe_by_etcd, ["first", "second", "standby"]),
    ],
)
def test_a_compacted_watch_loses_neither_a_place_in_line_nor_a_leader(connect, wait, expected):
    async def scenario(world):
        seen = []
        async with (
            cluster(world, configure=keep_no_log) as (members, kv),
            connect(world, members) as client,
            trio.open_nursery() as nursery,
        ):
            for name in (b"first", b"second"):
                await kv.put(b"job/" + name, name)
            nursery.start_soon(wait, client, seen)
            await trio.sleep(1)
            await kv.put(b"job/last", b"standby")
            # The member catches up by a snapshot, which lacks the history that the watch needs.
            with world.partition(["m3"], ["m1", "m2"]):
                await kv.delete(b"job/first")
                await kv.put(b"busy", b"")
                await kv.compact(await kv.put(b"busy", b""))
                for _ in range(2 * SNAPSHOT_ENTRIES):
                    await kv.put(b"busy", b"")
                world.reset_connections("m1", "m3")
            await trio.sleep(5)
            assert seen == expected[:-1]
            await kv.delete(b"job/second")
            await until(lambda: seen == expected)
            nursery.cancel_scope.cancel()

    netsim.run(0, scenario)
