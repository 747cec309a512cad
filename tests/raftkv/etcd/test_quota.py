"""The store never grows beyond its quota, and a refused write raises the NOSPACE alarm."""

import contextlib

import pytest
import trio

from raftkv.errors import NoSpace
from tests.raftkv.etcd.simulated import simulate

QUOTA = 10_000
HALF = {"key": b"half", "value": bytes(QUOTA // 2)}


async def alarmed(store):
    """Whether each member reports the alarm, in each of the three places."""
    found = set()
    for name in store.members.names:
        found.add(bool((await store.call(name, "Maintenance/Alarm")).alarms))
        found.add(bool((await store.call(name, "Maintenance/Status")).errors))
        found.add(await store.http_status(name, "/health") == 503)
    (agreed,) = found
    return agreed


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("KV/Put", HALF),
        ("KV/Put", {"key": b"half", "ignore_value": True}),
        ("KV/Txn", {"failure": [{"request_txn": {"success": [{"request_put": HALF}]}}]}),
    ],
)
def test_a_write_that_does_not_fit_raises_the_alarm_until_it_is_disarmed(path, fields):
    async def story(store):
        await store.call("m2", "KV/Put", **HALF)
        assert not await alarmed(store)
        assert "space exceeded" in await store.refusal("m2", path, **fields)
        assert await alarmed(store)
        assert "space exceeded" in await store.refusal("m2", "KV/Put", key=b"small")
        assert "space exceeded" in await store.refusal("m2", "Lease/LeaseGrant", TTL=5)
        assert (await store.call("m3", "Maintenance/Alarm", action=2, alarm=1)).alarms
        assert not await alarmed(store)
        await store.call("m2", "KV/Put", key=b"small")

    simulate(story, quota_bytes=QUOTA)


def test_all_members_list_the_alarm_under_one_id_which_alone_disarms_it():
    async def story(store):
        await store.call("m2", "KV/Put", **HALF)
        await store.refusal("m2", "KV/Put", **HALF)
        answers = [await store.call(name, "Maintenance/Alarm") for name in store.members.names]
        (owner,) = {alarm.memberID for answer in answers for alarm in answer.alarms}
        disarm = {"action": 2, "alarm": 1}
        assert not (
            await store.call("m3", "Maintenance/Alarm", memberID=owner + 1, **disarm)
        ).alarms
        assert await alarmed(store)
        assert (await store.call("m3", "Maintenance/Alarm", memberID=owner, **disarm)).alarms
        assert not await alarmed(store)

    simulate(story, quota_bytes=QUOTA)


def test_only_one_branch_of_a_transaction_counts():
    async def story(store):
        branch = [{"request_put": HALF}]
        await store.call("m2", "KV/Txn", success=branch, failure=branch)

    simulate(story, quota_bytes=QUOTA)


@pytest.mark.parametrize("spacing", [0, 0.01])
def test_uncommitted_writes_count_and_a_compaction_ends_the_alarm(spacing):
    async def put(store, number):
        with contextlib.suppress(NoSpace):
            await store.kv.put(b"%02d" % number, bytes(998))

    async def story(store):
        with store.world.delay("m2", "m1", 0.2), store.world.delay("m3", "m1", 0.2):
            async with trio.open_nursery() as nursery:
                for number in range(30):
                    nursery.start_soon(put, store, number)
                    await trio.sleep(spacing)
        assert QUOTA - 1000 < store.members.running["m1"].replica.machine.size <= QUOTA
        assert await alarmed(store)
        deleted = await store.call("m2", "KV/DeleteRange", key=b"0", range_end=b"9")
        assert await alarmed(store)
        await store.kv.compact(deleted.header.revision)
        assert not await alarmed(store)
        await store.call("m2", "KV/Put", **HALF)

    simulate(story, quota_bytes=QUOTA)
