"""Bulk operations in simulation (see bulk.py). `BULK_SEEDS=FIRST:LAST` selects the seeds."""

from collections import Counter

import pytest
import trio

from netsim.world import run
from raftkv.client import put_op
from raftkv.errors import LeaseNotFound
from tests.raftkv.thresholds import shrink
from tests.seeds import batches, seeds_of
from tests.sim.bulk import KEYS, slow_down_steps
from tests.sim.members import cluster

CI_SEEDS = 12


@pytest.mark.parametrize("seeds", batches(seeds_of("BULK_SEEDS", "0:200"), 2, short=0, ci=CI_SEEDS))
def test_thresholds_change_no_result(seeds, pool):
    played = list(pool.play("bulk", seeds))
    if failures := [each.failure for each in played if each.failure]:
        pytest.fail("\n".join(failures), pytrace=False)
    reached = sum((each.reached for each in played), Counter())
    # Some later pairs of seeds draw thresholds under which no read overlaps a command.
    assert reached["reads within a command"] or seeds[0] >= CI_SEEDS
    assert reached["compactions"]


def test_writes_go_on_while_many_leases_expire(monkeypatch):
    shrink(monkeypatch, expiry_batch=10)

    async def scenario(world):
        async with cluster(world) as (_, kv):

            async def hold(number):
                await kv.put(b"e/%d" % number, b"", await kv.lease_grant(2))

            async with trio.open_nursery() as nursery:
                for number in range(200):
                    nursery.start_soon(hold, number)
            await kv.move_leader(2)  # A new leader gives all leases the same deadline.
            await trio.sleep(2.8)
            revision, waited_for = await kv.current_revision(), []
            with trio.fail_after(10):
                while sum(waited_for) < 200:
                    before, revision = revision, await kv.put(b"other", b"")
                    waited_for.append(revision - before - 1)
            assert max(waited_for) <= 20

    run(1, scenario)


def test_a_lease_is_not_renewed_during_or_just_before_its_revocation(monkeypatch):
    shrink(monkeypatch, step_keys=1)
    slow_down_steps(monkeypatch)

    async def scenario(world):
        async with cluster(world) as (members, kv), trio.open_nursery() as nursery:

            async def renew_in_vain(lease):
                with pytest.raises(LeaseNotFound):
                    await kv.lease_keep_alive(lease)

            large, queued, kept = [await kv.lease_grant(60) for _ in range(3)]
            await kv.txn([], [put_op(key, b"", large) for key in KEYS])
            for lease in (large, queued):
                nursery.start_soon(kv.lease_revoke, lease)
                await trio.sleep(0.04)
                nursery.start_soon(renew_in_vain, lease)
            assert await kv.lease_keep_alive(kept) == 60
            assert members.running[members.leader()].replica.applier.is_within_command

    run(1, scenario)
