"""The first renewal of a keep-alive stream needs no task, and is answered like the others."""

import pytest
import trio

from raftkv.base.grpc import server
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.etcd.lease import Leases
from tests.raftkv.etcd.simulated import simulate

PATH = "Lease/LeaseKeepAlive"
Renewal = MESSAGES["LeaseKeepAliveRequest"]


@pytest.mark.parametrize("member", ["m1", "m2"])
def test_a_stream_with_one_renewal_runs_no_handler(member, monkeypatch):
    monkeypatch.setattr(Leases, "keep_alive", None)

    async def story(store):
        lease = (await store.call(member, "Lease/LeaseGrant", TTL=5)).ID
        for lease_id, ttl in [(lease, 5)] * 4 + [(lease + 1, 0)]:
            await trio.sleep(3)
            async with store.stream(member, PATH) as call:
                await call.send(Renewal(ID=lease_id))
                response = await anext(call)
                if ttl:  # as Go's client does
                    await call.end()
                    assert not [more async for more in call]
            assert (lease_id, ttl, 2) == (response.ID, response.TTL, response.header.revision)

    simulate(story)


def test_renewals_are_answered_in_order_whenever_the_handler_takes_over():
    async def story(store):
        rng = store.world.rng("renewals")
        ttls = {0: 0, 1: 0, 2: 600, 3: 900}
        for lease in (2, 3):
            await store.call("m2", "Lease/LeaseGrant", ID=lease, TTL=ttls[lease])
        pauses = (0, 0, 0.0005, 0.01, 2 * server.TASKLESS_SECONDS)
        for _ in range(60):
            leases = rng.choices(list(ttls), k=rng.randint(0, 3))
            async with store.stream("m2", PATH) as call:
                for lease in leases:
                    await trio.sleep(rng.choice(pauses))
                    await call.send(Renewal(ID=lease))
                await trio.sleep(rng.choice(pauses))
                await call.end()
                responses = [(response.ID, response.TTL) async for response in call]
            assert responses == [(lease, ttls[lease]) for lease in leases]

    simulate(story)
