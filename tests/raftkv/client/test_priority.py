"""Leadership returns to the member with the highest priority, in a simulation."""

import contextlib
import functools

import pytest
import trio

import netsim
from raftkv.client import Address, open_client
from raftkv.client.priority import claim_leadership
from raftkv.server import ServerConfig, open_server

pytestmark = pytest.mark.slow

PRIORITIES = {1: 0, 2: 1, 3: 5}


@contextlib.asynccontextmanager
async def open_member(number, host):
    peers = {each: Address(f"m{each}", 2380) for each in PRIORITIES}
    config = ServerConfig(
        id=number,
        peers=peers,
        peer_address=peers[number],
        client_address=Address(host.name, 2379),
        priority=PRIORITIES[number],
        campaign_at_start=number == 1,
    )
    async with (
        open_server(config, host) as server,
        open_client([server.client_address], host.net, rng=host.rng) as kv,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(claim_leadership, kv, server.status, config.election_seconds)
        yield server


async def scenario(world):
    servers = {}
    for number in PRIORITIES:
        host = world.host(f"m{number}")
        servers[number] = await host.enter(functools.partial(open_member, number, host))

    async def settled():
        await trio.sleep(20)
        term = servers[1].term
        await trio.sleep(10)
        assert servers[1].term == term
        return servers[1].leader

    leaders = [await settled()]
    with world.isolate("m3"):
        leaders.append(await settled())
    return [*leaders, await settled()]


@pytest.mark.mostly_long(1)
@pytest.mark.parametrize("seed", range(3))
def test_the_best_member_that_is_reachable_leads(seed):
    assert netsim.run(seed, scenario).result == [3, 2, 3]
