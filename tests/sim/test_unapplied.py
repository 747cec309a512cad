"""A leader's decisions allow for entries that are proposed, but not yet applied."""

import contextlib

import pytest
import trio

import netsim
from raftkv.client import put_op
from raftkv.client.login import FORWARDED_TOKEN
from raftkv.errors import LeaseNotFound, PermissionDenied
from tests.raftkv.thresholds import shrink
from tests.sim.members import cluster

TTL = 8
CHECKPOINT_SECONDS = 6


@pytest.fixture(autouse=True)
def frequent_checkpoints(monkeypatch):
    shrink(monkeypatch, checkpoint_seconds=CHECKPOINT_SECONDS)


def slow_commits(world, slow):
    """Make requests wait: in the log for a slow network, and in the inbox for a slow disk."""
    return world.slow_disk("m1", 0.6) if slow == "disk" else world.delay("m1", ["m2", "m3"], 0.5)


async def assert_lasts_for_its_ttl(kv, lease, since):
    await trio.sleep_until(since + TTL - 0.1)
    assert lease in await kv.leases()
    await trio.sleep(4)
    assert lease not in await kv.leases()


def test_a_renewal_resets_a_checkpoint_that_is_not_yet_applied():
    async def scenario(world):
        async with cluster(world) as (members, kv):
            lease = await kv.lease_grant(TTL)
            await trio.sleep(CHECKPOINT_SECONDS - 0.1)
            # The checkpoint is proposed while the leader confirms the renewal.
            with world.isolate("m3"), world.delay("m2", "m1", 0.3):
                renewed_at = trio.current_time()
                await kv.lease_keep_alive(lease)
            await trio.sleep(1)
            world.crash(members.leader(), power=False)
            await assert_lasts_for_its_ttl(kv, lease, renewed_at)

    netsim.run(0, scenario)


def test_a_new_leader_honors_a_renewal_that_it_had_not_applied_when_it_was_elected():
    async def scenario(world):
        async with cluster(world) as (members, kv):
            lease = await kv.lease_grant(TTL)
            await trio.sleep(CHECKPOINT_SECONDS + 1)
            renewed_at = trio.current_time()
            with world.delay("m1", ["m2", "m3"], 0.05):
                await kv.lease_keep_alive(lease)
            with world.isolate("m1"):
                assert members.running["m2"].replica.machine.leases.get(lease).remaining
                await assert_lasts_for_its_ttl(kv, lease, renewed_at)

    netsim.run(0, scenario)


@pytest.mark.parametrize("has_watch", [False, True])
def test_only_a_follower_with_a_watch_applies_a_commit_before_its_own_sync(has_watch):
    async def scenario(world):
        async with cluster(world) as (members, kv):
            await kv.put(b"a", b"")
            follower = members.running["m2"]
            with follower.sessions.direct() as session, world.slow_disk("m2", 0.4):
                if has_watch:
                    await session.send([1, "watch", 1, b"a", None, 0, 0])
                await kv.put(b"other", b"starts a sync")
                await kv.put(b"a", b"arrives with its commit during that sync")
                await trio.sleep(0.6)
                assert follower.replica.sync_stall > 0
                assert (follower.revision == members.running["m1"].revision) == has_watch

    netsim.run(0, scenario)


@pytest.mark.parametrize("old_ttl", [CHECKPOINT_SECONDS, TTL], ids=["expiry", "checkpoint"])
@pytest.mark.parametrize("slow", ["network", "disk"])
def test_a_lease_is_not_shortened_by_an_earlier_lease_with_its_id(old_ttl, slow):
    async def revoke(kv, lease):
        with contextlib.suppress(LeaseNotFound):  # It may expire first.
            await kv.lease_revoke(lease)

    async def scenario(world):
        async with cluster(world) as (members, kv):
            lease = await kv.lease_grant(old_ttl)
            await trio.sleep(CHECKPOINT_SECONDS - 0.1)
            granted_at = trio.current_time()
            with slow_commits(world, slow):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(kv.put, b"busy", b"")
                    await trio.sleep(0.02)
                    nursery.start_soon(revoke, kv, lease)
                    await trio.sleep(0.02)
                    await kv.lease_grant(TTL, lease)
            await trio.sleep(1)
            world.crash(members.leader(), power=False)
            await assert_lasts_for_its_ttl(kv, lease, granted_at)

    netsim.run(0, scenario)


@pytest.mark.parametrize("slow", ["network", "disk"])
@pytest.mark.parametrize("in_txn", [False, True])
def test_a_user_cannot_revoke_a_lease_while_a_forbidden_key_is_being_attached(slow, in_txn):
    async def scenario(world):
        async with cluster(world) as (members, kv), trio.open_nursery() as nursery:
            lease = await kv.lease_grant(60)
            empty_lease = await kv.lease_grant(60)
            for user in ("root", "ada"):
                await kv.user_add(user, None)
            await kv.user_grant_role("root", "root")
            await kv.auth_enable()
            leader = members.running["m1"]

            async def as_user(user, request, *arguments):
                FORWARDED_TOKEN.set(leader.access.tokens.issue(leader.replica.machine.auth, user))
                return await request(*arguments)

            put = (b"secret", b"", lease)
            attach = (kv.txn, [], [put_op(*put)]) if in_txn else (kv.put, *put)
            with slow_commits(world, slow):
                for request in ((kv.put, b"busy", b""), attach):
                    nursery.start_soon(as_user, "root", *request)
                    await trio.sleep(0.02)
                nursery.start_soon(as_user, "ada", kv.lease_revoke, empty_lease)
                with pytest.raises(PermissionDenied):
                    await as_user("ada", kv.lease_revoke, lease)
            assert await as_user("root", kv.get, b"secret")

    netsim.run(0, scenario)
