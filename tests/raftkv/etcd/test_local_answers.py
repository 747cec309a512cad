"""What a member answers from its own state: while it lags behind, and without a quorum."""

from functools import partial

import pytest
import trio

from raftkv.base.grpc.channel import open_channel, tcp
from raftkv.base.grpc.status import GrpcError
from raftkv.errors import InvalidRequest
from tests.raftkv.etcd.simulated import simulate
from tests.sim.aging import open_etcd_api

TIMED_OUT = "etcdserver: request timed out"
NO_LEADER = "etcdserver: no leader"
READ = {"key": b"k", "serializable": True}
LOCAL_CALLS = {
    "KV/Range": READ,
    "KV/Txn": {"success": [{"request_range": READ}]},
    "Maintenance/Status": {},
    "Maintenance/HashKV": {},
    "Maintenance/Hash": {},
    "Maintenance/Alarm": {},
    "Maintenance/Snapshot": {},
    "Watch/Watch": {"create_request": {"key": b"k"}},
}


def test_a_lagging_member_refuses_to_answer_without_a_write_that_it_has_acknowledged():
    async def story(store):
        with store.lagging("m3"):
            written = (await store.call("m3", "KV/Put", key=b"k")).header.revision
            for path, fields in LOCAL_CALLS.items():
                assert await store.refusal("m3", path, **fields) == TIMED_OUT, path
            assert store.members.running["m3"].revision < written
        assert (await store.call("m3", "KV/Range", **READ)).kvs[0].mod_revision == written

    simulate(story)


@pytest.mark.parametrize("has_quorum", [True, False])
def test_a_restarted_member_refuses_to_answer_without_a_write_that_it_had_acknowledged(has_quorum):
    async def story(store):
        store.members.running["m3"].receive = lambda messages: None
        written = (await store.call("m3", "KV/Put", key=b"k")).header.revision
        if not has_quorum:
            await store.lose_quorum()
        with pytest.MonkeyPatch.context() as patch:
            await store.restart_behind("m3", patch)
            for path in ("KV/Range", "KV/Txn", "Maintenance/Snapshot", "Watch/Watch"):
                assert await store.refusal("m3", path, **LOCAL_CALLS[path]) == TIMED_OUT, path
            assert store.members.running["m3"].revision < written
        if not has_quorum:
            store.world.restart_nowait("m1")
        await trio.sleep(5)
        assert (await store.call("m3", "KV/Range", **READ)).kvs[0].mod_revision == written

    simulate(story)


def test_an_api_that_is_opened_on_demand_serves_local_reads_after_the_quorum_is_lost():
    async def story(store):
        await store.kv.put(b"k", b"v")
        await trio.sleep(1)
        await store.lose_quorum()
        host = store.world.host("m3")
        server = store.members.running["m3"]
        address = await host.enter(partial(open_etcd_api, server, host, 2400, on_demand=True))
        async with open_channel(tcp(store.world.host("client").net, address)) as channel:
            store.channels["m3"] = channel
            assert (await store.call("m3", "KV/Range", **READ)).kvs[0].value == b"v"

    simulate(story)


def test_a_snapshot_waits_for_writes_that_other_members_have_acknowledged():
    async def story(store):
        with store.lagging("m3"):
            await store.kv.put(b"k", b"v")
            assert await store.refusal("m3", "Maintenance/Snapshot") == TIMED_OUT

    simulate(story)


def test_a_lagging_member_does_not_serve_local_reads_with_outdated_permissions():
    async def story(store):
        await store.call("m3", "Auth/UserAdd", name="root", options={"no_password": True})
        await store.call("m3", "Auth/UserGrantRole", user="root", role="root")
        with store.lagging("m3"):
            await store.call("m3", "Auth/AuthEnable")
            assert await store.refusal("m3", "KV/Range", **READ) == TIMED_OUT
        for path in ("KV/Range", "KV/Txn"):
            assert "user name is empty" in await store.refusal("m3", path, **LOCAL_CALLS[path])

    simulate(story)


def test_a_lagging_member_is_live_but_neither_ready_nor_healthy():
    async def statuses(store):
        return [await store.http_status("m3", path) for path in ("/livez", "/readyz", "/health")]

    async def story(store):
        with store.lagging("m3"):
            await store.kv.put(b"k", b"v")
            assert await statuses(store) == [200, 503, 503]
            assert store.members.running["m3"].leader
        assert await statuses(store) == [200, 200, 200]

    simulate(story)


def test_serializable_transactions_and_lease_lists_need_no_quorum():
    async def story(store):
        await store.call("m3", "KV/Put", key=b"k", value=b"v")
        await store.call("m3", "Lease/LeaseGrant", ID=7, TTL=600)
        await trio.sleep(1)
        await store.lose_quorum()
        differs = {"key": b"k", "target": 3, "value": b"other"}
        txn = await store.call("m3", "KV/Txn", compare=[differs], failure=[{"request_range": READ}])
        assert (txn.succeeded, txn.responses[0].response_range.kvs[0].value) == (False, b"v")
        assert [lease.ID for lease in (await store.call("m3", "Lease/LeaseLeases")).leases] == [7]
        for other in ({"request_range": {"key": b"k"}}, {"request_put": {"key": b"k"}}):
            mixed = [{"request_range": READ}, other]
            assert await store.refusal("m3", "KV/Txn", success=mixed) == TIMED_OUT

    simulate(story)


def test_without_a_quorum_a_member_lists_no_leases_if_it_lacks_one_that_it_has_granted():
    async def story(store):
        server = store.members.running["m3"]
        server.receive = lambda messages: None
        await store.call("m3", "Lease/LeaseGrant", ID=7, TTL=600)
        await store.lose_quorum()
        assert await store.refusal("m3", "Lease/LeaseLeases") == NO_LEADER

    simulate(story)


@pytest.mark.parametrize("path", ["Lease/LeaseKeepAlive", "Watch/Watch"])
def test_an_idle_stream_ends_without_a_leader_only_if_it_requires_one(path):
    async def story(store):
        async with (
            store.stream("m3", path, metadata=[("hasleader", "true")]) as demanding,
            store.stream("m3", path) as patient,
        ):
            await trio.sleep(10)
            await store.lose_quorum()
            with trio.fail_after(5), pytest.raises(GrpcError, match=NO_LEADER):
                await anext(aiter(demanding))
            with trio.move_on_after(20) as waiting:
                await anext(aiter(patient))
            assert waiting.cancelled_caught

    simulate(story)


@pytest.mark.parametrize("calls", [1, 5])
def test_calls_time_out_even_if_the_connection_to_the_leader_stays_open(calls):
    async def refused(store, path):
        with trio.fail_after(7.1):
            assert await store.refusal("m3", path, key=b"k") == TIMED_OUT

    async def story(store):
        await store.call("m3", "KV/Put", key=b"opens a session")
        inbox = store.members.running["m1"].inbox
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(type(inbox), "propose", lambda *_: None)
            patch.setattr(store.members.running["m1"].sessions, "_queue_read", lambda _: None)
            async with trio.open_nursery() as nursery:
                for path in ("KV/Put", "KV/Range") * calls:
                    nursery.start_soon(refused, store, path)

    simulate(story)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(("asked", "removed"), [("m2", 1), ("m1", 1), ("m2", 2), ("m2", 3)])
def test_a_removal_succeeds_at_any_member_without_waiting_for_an_election(asked, removed, seed):
    async def story(store):
        with trio.fail_after(0.5):
            response = await store.call(asked, "Cluster/MemberRemove", ID=removed)
            left = sorted({1, 2, 3} - {removed})
            assert [member.ID for member in response.members] == left
            await store.call(f"m{left[0]}", "KV/Put", key=b"k")

    simulate(story, seed)


def test_a_removal_whose_answer_is_lost_is_reported_as_made():
    async def story(store):
        async def kill_the_leader_once_m2_has_the_entry():
            while 3 in store.members.running["m2"].replica.node.configuration.members:
                await trio.sleep(0.001)
            store.world.crash("m1", power=False)
            store.world.restart_nowait("m1")

        with store.world.delay("m2", "m1", 0.05):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(kill_the_leader_once_m2_has_the_entry)
                response = await store.call("m2", "Cluster/MemberRemove", ID=3)
        assert [member.ID for member in response.members] == [1, 2]

    simulate(story)


def test_the_last_voter_is_refused_with_the_error_of_etcd():
    async def story(store):
        for member in (3, 2):
            await store.call("m1", "Cluster/MemberRemove", ID=member)
        assert "not enough started" in await store.refusal("m1", "Cluster/MemberRemove", ID=1)

    simulate(story)


def test_a_local_request_cannot_write():
    async def story(store):
        put = ["put", b"k", b"v", 0, False]
        for request in (put, ["txn", [], [put], []], ["txn"], ["leases", 1], [], 5):
            with pytest.raises(InvalidRequest):
                await store.kv.read(("local", request), near=True)

    simulate(story)
