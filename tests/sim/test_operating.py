"""An operator who acts right after faults, seed by seed (see operating.py).

`OPERATING_SEEDS=FIRST:LAST` selects other seeds.
"""

import attrs
import pytest
import trio

from netsim.link import LinkSettings
from netsim.world import run
from raftkv.raft import leader
from tests.seeds import batches, seeds_of
from tests.sim.members import cluster
from tests.sim.operating import Round, Story

SEEDS = seeds_of("OPERATING_SEEDS", "0:40")


@pytest.mark.parametrize("seeds", batches(SEEDS, 5, short=5, ci=10))
def test_seeds(seeds, pool):
    if failures := [played.failure for played in pool.play("operating", seeds) if played.failure]:
        pytest.fail("\n".join(failures), pytrace=False)


@pytest.mark.long
def test_a_leader_that_trusts_earlier_answers_is_caught(monkeypatch):
    monkeypatch.setattr(leader, "_is_alive", lambda peer, probed: peer.active)

    def play_seeds():
        for seed in range(40):
            run(seed, Story([Round("kill", 0.001, "remove")]).tell)

    with pytest.raises((AssertionError, ExceptionGroup)) as caught:
        play_seeds()
    assert "waited in vain until the store took a write" in repr(caught.value)


@pytest.mark.parametrize("seed", range(12))
def test_a_leader_may_die_while_it_raises_the_version(seed):
    def configure(members):
        for name, config in members.configs.items():
            members.configs[name] = attrs.evolve(config, finish_upgrade=True)

    async def scenario(world):
        async with cluster(world, configure=configure) as (members, kv):
            name = members.leader()
            with trio.fail_after(30):
                while members.running[name].status()["store_version"] < 2:
                    await trio.sleep(0.001)
                await trio.sleep(seed * 0.001)
                world.crash(name, power=seed % 2 == 0)
                assert await kv.get(b"begin")
                await kv.role_add("new")
                await world.restart(name)
                while (
                    name not in members.running
                    or not members.running[name].replica.machine.auth.roles
                ):
                    await trio.sleep(0.1)

    run(seed, scenario, links=LinkSettings(latency=0.002, jitter=0.004))
