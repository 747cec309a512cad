"""Before a planned stop, the leader transfers leadership to another voter."""

import attrs
import trio

import netsim
from raftkv.base.host import Address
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
