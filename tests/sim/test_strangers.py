"""Another store takes freed addresses, seed by seed (see strangers.py).

`STRANGERS_SEEDS=FIRST:LAST` selects other seeds.
"""

import attrs
import pytest
import trio

from netsim.world import run
from raftkv.base.host import Address
from raftkv.client import open_client
from raftkv.client.forwarding import LOCAL
from raftkv.client.recognition import Recognition
from raftkv.errors import MemberRemoved
from raftkv.etcd.member import MemberNet
from raftkv.mvcc.machine import Machine
from raftkv.recovery import restore_member
from raftkv.server import peers
from tests.seeds import batches, seeds_of
from tests.sim import strangers
from tests.sim.members import CLIENT_PORT, PEER_PORT, cluster
from tests.waiting import until

SEEDS = seeds_of("STRANGERS_SEEDS", "0:12")


@pytest.mark.parametrize("seeds", batches(SEEDS, 4, short=0, ci=4))
def test_seeds(seeds, pool):
    if failures := [played.failure for played in pool.play("strangers", seeds) if played.failure]:
        pytest.fail("\n".join(failures), pytrace=False)


def first_failure():
    with pytest.raises((AssertionError, ExceptionGroup)) as caught:  # noqa: PT012
        for seed in SEEDS:
            strangers.play(seed)
    return repr(caught.value)


def test_members_that_forward_to_the_client_address_of_the_last_leader_are_caught(monkeypatch):
    check = Recognition.check

    async def trust_if_forwarding(self, connection, token, *, is_binding):
        if token is None:
            await check(self, connection, token, is_binding=is_binding)

    def as_a_client(server, host):
        return open_client([LOCAL], MemberNet(server, host.net, None), rng=host.rng, user="")

    monkeypatch.setattr(Recognition, "check", trust_if_forwarding)
    monkeypatch.setattr(strangers, "forwarder_of", as_a_client)
    assert "has writes of another store" in first_failure()


@pytest.mark.long
def test_members_that_believe_every_refusal_are_caught(monkeypatch, caplog):
    monkeypatch.setattr(peers, "refusal_of", lambda *_, **__: None)
    monkeypatch.setattr(peers, "is_credible", lambda *_: True)
    first_failure()
    assert "this member has lost its data" in caplog.text


def test_a_client_knows_its_store_after_all_members_were_replaced():
    async def scenario(world):
        async with cluster(world) as (members, kv):
            members.exits = (MemberRemoved,)
            host = world.host("sleeper")
            endpoints = [Address(f"m{id_}", CLIENT_PORT) for id_ in range(1, 7)]
            async with (
                open_client(endpoints, host.net, rng=host.rng) as sleeper,
                open_client(endpoints, host.net, rng=host.rng) as kv,
            ):
                await sleeper.put(b"before", b"")
                for old, new in ((1, 4), (2, 5), (3, 6)):
                    peer = Address(f"m{new}", PEER_PORT)
                    await kv.member_add(new, f"m{new}", str(peer))
                    config = attrs.evolve(
                        members.configs["m1"],
                        id=new,
                        client_address=Address(f"m{new}", CLIENT_PORT),
                        peer_address=peer,
                        peers={new: peer},
                        join=True,
                    )
                    members.add(f"m{new}", config)
                    await trio.sleep(3)
                    world.crash(f"m{old}", power=False)
                    await trio.sleep(5)
                    await kv.member_remove(old)
                with trio.fail_after(60):
                    assert await sleeper.get(b"before")

    run(1, scenario)


async def restore_at(world, members, backup, directory, name="raftkv"):
    """Put a restored store of one member in the place of m1."""
    world.crash("m1", power=False)
    await world.restart("m1", programs=False)
    host = world.host("m1")
    options = {"cluster": name, "member": 1, "voters": [1], "bump_revision": 100}
    await restore_member(host.disk(directory), backup, rng=host.rng, **options)
    members.add(
        "m1", attrs.evolve(members.configs["m1"], data_dir=directory, peers={}, cluster=name)
    )
    await until(lambda: "m1" in members.running and members.running["m1"].is_leader)
    return members.running["m1"].replica.machine


async def backup_of(kv):
    await trio.sleep(1)
    pieces = []
    await kv.save_snapshot(pieces.append)
    return b"".join(pieces)


def test_a_client_follows_a_restored_store_only_when_the_original_has_no_leader():
    async def scenario(world):
        async with cluster(world) as (members, kv):
            backup = await backup_of(kv)
            assert members.leader() == "m1"
            copy = await restore_at(world, members, backup, "first")
            await kv.put(b"for the original", b"")
            assert not copy.range(b"for the original").count
            world.crash("m2", power=False)
            await trio.sleep(5)
            await kv.put(b"for the copy", b"")
            assert copy.range(b"for the copy").count
            again = await restore_at(world, members, backup, "second")
            await world.restart("m2")
            await kv.put(b"for the second copy", b"")
            assert again.range(b"for the second copy").count
            world.crash("m1", power=False)
            await until(members.leader)
            await trio.sleep(1)
            with trio.move_on_after(30) as waiting:
                await kv.put(b"not for the original", b"")
            assert waiting.cancelled_caught

    run(1, scenario)


@pytest.mark.parametrize("difference", ["name", "origin"])
def test_a_client_follows_no_restored_store_of_another_name_or_origin(difference):
    async def scenario(world):
        async with cluster(world, 1) as (members, kv):
            if difference == "name":
                await restore_at(world, members, await backup_of(kv), "copy", "staging")
            else:
                other = Machine()
                other.apply(["member_info", 1, "m1", "m1:2380", "m1:2379", 12345])
                await restore_at(world, members, other.snapshot(), "copy")
            with trio.move_on_after(30) as waiting:
                await kv.put(b"lost", b"")
            assert waiting.cancelled_caught
            assert "open a new client" in kv.last_problem

    run(1, scenario)
