"""Long-lived leases and watches (see aging.py). `AGING_SEEDS=FIRST:LAST` selects the seeds."""

from collections import Counter

import pytest

import netsim
from raftkv.base.host import Address
from tests.seeds import batches, seeds_of
from tests.sim.aging import ETCD_PORT, open_etcd_api
from tests.sim.etcd_watcher import EtcdWatch, watch_for
from tests.sim.members import cluster


@pytest.mark.parametrize("seeds", batches(seeds_of("AGING_SEEDS", "0:200"), 4, short=0, ci=16))
def test_no_lease_expires_early_and_resumed_watches_get_each_event_once(seeds, pool):
    played = list(pool.play("aging", seeds))
    if failures := [run.failure for run in played if run.failure]:
        pytest.fail("\n".join(failures), pytrace=False)
    reached = sum((run.reached for run in played), Counter())
    assert {"checkpoints", "watches from the future", "events"} <= set(reached)
    if 0 in seeds:  # Any four seeds may happen never to renew a lease that has a checkpoint.
        assert reached["checkpoints reset"]


def test_a_progress_request_is_answered_only_when_a_future_watch_has_started():
    def with_etcd_api(members):
        members.beside = open_etcd_api

    async def scenario(world):
        async with cluster(world, 1, configure=with_etcd_api) as (_, kv):
            start = await kv.current_revision() + 3
            watch = EtcdWatch(b"quiet", b"", start)
            for _ in range(4):
                revision = await kv.put(b"other", b"")
                await watch_for(1, [watch], world.host("client"), Address("m1", ETCD_PORT))
                assert watch.next_revision == max(start, revision + 1)

    netsim.run(0, scenario)
