"""Before a planned stop, the leader transfers leadership to another voter."""

import attrs
import pytest
import trio

import netsim
from raftkv.base.host import Address
from raftkv.errors import InvalidRequest
from tests.sim.members import CLIENT_PORT, PEER_PORT, cluster
from tests.waiting import until


async def check_handover(members):
    old = members.leader()
    with trio.fail_after(members.configs[old].election_seconds / 2):
        await members.running[old].hand_over()
        await until(lambda: members.leader() not in (old, None))


def peers_of_leader(members):
    return members.running[members.leader()].replica.node.status().progress


def test_a_learner_is_not_chosen():
    async def scenario(world):
        async with cluster(world) as (members, kv):
            address = Address("m4", PEER_PORT)
            await kv.member_add(4, "m4", str(address), learner=True)
            addresses = {
                "peer_address": address,
                "client_address": Address("m4", CLIENT_PORT),
                "peers": {**members.configs["m3"].peers, 4: address},
            }
            members.add("m4", attrs.evolve(members.configs["m3"], id=4, join=True, **addresses))
            await trio.sleep(5)
            peers = peers_of_leader(members)
            assert peers[4].active
            assert peers[4].match == peers[3].match
            await check_handover(members)

    netsim.run(0, scenario)


def test_a_handover_right_after_a_quorum_check_finds_the_running_voter():
    async def scenario(world):
        async with cluster(world) as (members, _):
            await trio.sleep(1)
            world.crash("m3")
            with trio.fail_after(5):
                while any(peer.active for peer in peers_of_leader(members).values()):
                    await trio.sleep(0.0002)
            await check_handover(members)

    netsim.run(0, scenario)


@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_a_transfer_to_a_dead_member_is_refused_and_stops_no_write(fault):
    async def scenario(world):
        async with cluster(world) as (members, kv), trio.open_nursery() as nursery:

            async def move_in_vain():
                with pytest.raises(InvalidRequest, match="3 is down"):
                    await kv.move_leader(3)

            if fault == "kill":
                world.crash("m3", power=False)
            else:
                world.pause("m3")
            await trio.sleep(3)
            nursery.start_soon(move_in_vain)
            await trio.sleep(0.1)
            with trio.fail_after(members.configs["m1"].election_seconds / 2):
                await kv.put(b"k", b"")

    netsim.run(0, scenario)


def test_a_transfer_waits_for_a_member_that_is_just_returning():
    async def scenario(world):
        async with cluster(world) as (members, kv):
            world.crash("m3")
            await kv.put(b"missed", b"")
            await trio.sleep(3)
            await world.restart("m3")
            await kv.move_leader(3)
            await until(lambda: members.leader() == "m3")

    netsim.run(0, scenario)


def test_every_waiting_transfer_is_answered():
    async def scenario(world):
        async with cluster(world) as (members, kv), trio.open_nursery() as nursery:

            async def move_in_vain():
                with pytest.raises(InvalidRequest, match="another transfer"):
                    await kv.move_leader(3)

            world.crash("m3")
            await trio.sleep(3)
            nursery.start_soon(move_in_vain)
            await trio.sleep(0.1)
            await kv.move_leader(2)
            await until(lambda: members.leader() == "m2")

    netsim.run(0, scenario)
