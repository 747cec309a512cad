"""The leader gathers writes only where that pays: under heavy load, and on a fast network."""

import contextlib
import itertools
from statistics import median

import pytest
import trio

import netsim
from tests.sim.members import cluster


def measure(round_trip, per_second, writes=150):
    """Return the median seconds of a lone write and of a write under load, and writes per entry."""

    def configure(members):
        for name in members.names:
            members.world.host(name).disk_settings = netsim.DiskSettings(0.0003, 0.0003)

    async def run(world):
        took, rng = [], world.rng("arrivals")

        async def put():
            began = trio.current_time()
            await kv.put(b"k", b"v")
            took.append(trio.current_time() - began)

        async with cluster(world, configure=configure) as (members, kv):
            with contextlib.ExitStack() as delays:
                for sender, receiver in itertools.permutations(members.names, 2):
                    delays.enter_context(world.delay(sender, receiver, round_trip / 2))
                for _ in range(20):
                    await put()
                node = members.running[members.leader()].replica.node
                before = node.last_index
                async with trio.open_nursery() as nursery:
                    for _ in range(writes):
                        nursery.start_soon(put)
                        await trio.sleep(rng.expovariate(per_second))
            return median(took[:20]), median(took[20:]), writes / (node.last_index - before)

    return netsim.run(1, run, links=netsim.LinkSettings(latency=0.0, jitter=0.0)).result


@pytest.mark.parametrize(
    ("round_trip", "per_second"), [(0.004, 300), (0.014, 100), (0.014, 300), (0.076, 20)]
)
def test_light_load_between_sites_takes_within_5_percent_of_a_lone_write(round_trip, per_second):
    lone, loaded, _ = measure(round_trip, per_second)
    assert round_trip < lone <= round_trip + 0.001
    assert loaded <= 1.05 * lone


def test_heavy_load_between_sites_still_shares_entries():
    _, _, writes_per_entry = measure(0.014, 5000, writes=1500)
    assert writes_per_entry > 10
