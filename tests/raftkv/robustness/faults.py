"""The faults. Each one lasts until the members' state proves that it took effect under traffic."""

import contextlib
import signal

import trio

from raftkv.errors import (
    MemberExists,
    MemberNotFound,
    ProposalDropped,
    UnhealthyCluster,
    UnknownOutcome,
)
from tests.raftkv.robustness.member import STALL, discard_unsynced, sizes_of
from tests.waiting import until

WRITES = 30
"""How many revisions the other members commit while a member is away."""


async def kill_leader(store):
    leader = await store.leader()
    leader.kill()
    await store.wait_for_writes(WRITES, without=leader)
    store.start(leader)


async def pause_leader(store):
    leader = await store.leader()
    leader.process.send_signal(signal.SIGSTOP)
    await store.wait_for_writes(WRITES, without=leader)
    leader.process.send_signal(signal.SIGCONT)


async def partition_leader(store):
    """Cut the leader off from its peers. Its clients can still reach it."""
    leader = await store.leader()
    with store.links.isolate(leader.id - 1, leader.process.pid):
        await store.wait_for_writes(WRITES, without=leader)


async def force_snapshot(store):
    """Partition a follower until the log has moved on, so that its open watches meet a snapshot."""
    # After an earlier snapshot, the leader keeps its log until it has seen that member catch up.
    await store.wait_for_writes(4 * WRITES)
    follower = await store.follower()
    before = follower.installed_snapshots()
    others = [member for member in store.members if member is not follower]
    with store.links.isolate(follower.id - 1, follower.process.pid):
        # The relays will still deliver whatever the leader sends until it drops the connection.
        leader = await store.leader(without=follower)
        last = await store.wait_for(
            leader, lambda status: follower.id not in status["peers_connected"]
        )
        for member in others:
            await store.wait_for(
                member, lambda status: status["raft_first_index"] > last["raft_index"] + 1
            )
    await until(lambda: follower.installed_snapshots() > before)


async def lose_power(store):
    """Cut the power of all members at once, at a moment when they have unsynced writes."""

    def unsynced_bytes():
        sizes = [sizes_of(max(member.directory.glob("*.wal"))) for member in store.members]
        return sum(written - synced for synced, written in sizes)

    stall = store.directory / STALL
    stall.touch()
    await until(unsynced_bytes)
    # A correct store commits nothing more. One that does not wait for its syncs needs this time.
    with trio.move_on_after(1):
        await store.wait_for_writes(WRITES)
    for member in store.members:
        member.kill()
    stall.unlink()
    lost = [discard_unsynced(member.directory) for member in store.members]
    assert any(lost)
    for member in store.members:
        store.start(member)


async def replace_leader(store):
    await replace(store, await store.leader())


async def replace_follower(store):
    await replace(store, await store.follower())


async def replace(store, old):
    """Remove a running member, and add an empty one that serves clients at the same addresses."""
    new = store.spares.pop(0)
    await change_members(lambda: store.kv.member_remove(old.id), MemberNotFound)
    await until(lambda: old.process.poll() is not None)
    assert "was removed from the cluster" in old.log.read_text()
    store.members.remove(old)
    store.removed.append(old)
    await store.wait_for_writes(WRITES)
    new.client = old.client
    new.etcd = old.etcd
    new.origin = {"join": [member.client for member in store.members]}
    await change_members(lambda: store.kv.member_add(new.id, new.name, new.relay), MemberExists)
    store.members.append(new)
    store.start(new)
    voters = sorted(member.id for member in store.members)
    await store.wait_for(new, lambda status: sorted(status["members"]) == voters)


async def change_members(change, already_done):
    async def attempt():
        try:
            with contextlib.suppress(already_done):
                await change()
        except (ProposalDropped, UnhealthyCluster, UnknownOutcome):
            return False
        return True

    await until(attempt)


FAULTS = (
    kill_leader,
    pause_leader,
    partition_leader,
    force_snapshot,
    lose_power,
    replace_leader,
    replace_follower,
)
