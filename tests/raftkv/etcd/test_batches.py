"""Gets and puts that arrive together are sent as one request, yet each is treated as if alone.

The members are simulated, and m1 leads at first. Clients connect to m2, unless a test says so.
"""

import contextlib
import random

import attrs
import pytest
import trio
from google.protobuf.message import DecodeError

import netsim
from raftkv.base.host import Address
from raftkv.base.kv import thresholds
from raftkv.errors import InvalidRequest
from raftkv.etcd import member as front
from raftkv.etcd import plain_requests
from raftkv.mvcc.permissions import Principal
from raftkv.server import batch_requests, connections, main
from raftkv.server.tokens import voucher_for
from raftkv.wire.framing import FrameReader, encode, flatten, unpack
from raftkv.wire.protocol import BATCH_ITEM_BYTES_MAX, BATCH_ITEMS_MAX, VERSION, WATCH_LEADER
from tests.metrics import total
from tests.raftkv.etcd.bursts import Bursts, get, put, renew
from tests.sim.aging import ETCD_PORT, open_etcd_api
from tests.sim.members import CLIENT_PORT, cluster

KEYS = [b"k%d" % number for number in range(10)]


@attrs.define
class Store:
    world: object
    members: object
    kv: object
    patch: pytest.MonkeyPatch
    nursery: trio.Nursery
    batches: list
    """(operation, number of items) of each batch that a leader has accepted."""

    async def connect(self, name="m2"):
        stream = await self.world.host("client").net.open_stream(Address(name, ETCD_PORT))
        client = Bursts(stream)
        self.nursery.start_soon(client.run)
        await client.ask(put(b"opens a session"))
        return client

    def machine(self, name="m1"):
        return self.members.running[name].replica.machine


def simulated(story):
    async def run(world, patch):
        batches = []

        def recorded(function, position):
            def record(caller, message):
                found = function(caller, message)
                batches.append((message[1], len(message[position])))
                return found

            return record

        patch.setattr(connections, "proposals_of", recorded(batch_requests.proposals_of, 5))
        patch.setattr(connections, "read_of", recorded(batch_requests.read_of, 2))
        patch.setattr(connections, "renewals_of", recorded(batch_requests.renewals_of, 2))

        def configure(members):
            members.beside = open_etcd_api

        async with cluster(world, configure=configure) as (members, kv):
            await trio.sleep(1)
            async with trio.open_nursery() as nursery:
                with trio.fail_after(120):
                    await story(Store(world, members, kv, patch, nursery, batches))
                nursery.cancel_scope.cancel()

    def test(monkeypatch):
        netsim.run(0, lambda world: run(world, monkeypatch))

    return test


def statuses(calls):
    return [call.status for call in calls]


@simulated
async def test_each_call_of_a_batch_gets_its_own_revision_and_value(store):
    for name in ("m1", "m2"):
        client = await store.connect(name)
        store.batches.clear()
        first = store.machine().revision + 1
        puts = await client.ask(*(put(key, key + name.encode()) for key in KEYS))
        assert [call.response.header.revision for call in puts] == list(range(first, first + 10))
        gets = await client.ask(*map(get, [*KEYS, b"missing"]))
        assert [call.value for call in gets] == [*(key + name.encode() for key in KEYS), None]
        assert store.batches == [("puts", 10), ("gets", 11)]
        for call in (gets[0], gets[-1]):
            (alone,) = await client.ask(get(call.request.key))
            assert alone.data == call.data
        (alone,) = await client.ask(put(b"alone"))
        alone_header = alone.response.header
        alone_header.revision = first
        assert alone_header == puts[0].response.header
        assert len(store.batches) == 2


@simulated
async def test_calls_with_options_and_invalid_calls_stay_out_of_the_batch(store):
    client = await store.connect()
    old = await store.kv.put(b"k", b"old")
    await store.kv.put(b"k", b"new")
    calls = await client.ask(
        get(b"k", revision=old),
        get(b"k", keys_only=True),
        get(b"k", count_only=True),
        get(b"k", min_mod_revision=1000),
        get(b"k"),
        get(b"k", limit=1),
        get(b""),
    )
    assert [call.value for call in calls[:-1]] == [b"old", b"", None, None, b"new", b"new"]
    assert calls[-1].status == "INVALID_ARGUMENT"
    large = put(b"large", bytes(BATCH_ITEM_BYTES_MAX + 1))
    calls = await client.ask(put(b"k", prev_kv=True), put(b""), large, put(b"a"), put(b"b"))
    assert calls[0].response.prev_kv.value == b"new"
    assert statuses(calls) == ["OK", "INVALID_ARGUMENT", "OK", "OK", "OK"]
    assert store.batches == [("gets", 2), ("puts", 2)]


@simulated
async def test_a_put_with_an_unknown_lease_fails_alone(store):
    client = await store.connect()
    lease = await store.kv.lease_grant(60)
    calls = await client.ask(put(b"a", lease=lease), put(b"b", lease=lease + 1), put(b"c"))
    assert statuses(calls) == ["OK", "NOT_FOUND", "OK"]
    assert store.batches == [("puts", 3)]
    assert (await store.kv.lease_time_to_live(lease))[-1] == [b"a"]


@simulated
async def test_many_calls_are_split_into_batches_and_gets_wait_for_their_connections_budget(store):
    client = await store.connect()
    keys = [b"%d" % number for number in range(BATCH_ITEMS_MAX + 20)]
    await client.ask(*(put(key, key) for key in keys))
    assert store.batches == [("puts", BATCH_ITEMS_MAX), ("puts", 20)]
    assert [call.value for call in await client.ask(*map(get, keys))] == keys
    assert store.batches[2:] == [("gets", 64), ("gets", 64), ("gets", 20)]


@simulated
async def test_a_read_sees_a_write_that_ended_while_an_earlier_batch_was_in_flight(store):
    client = await store.connect()
    await store.kv.put(b"k", b"old")
    with store.world.one_way("m1", "m2"):
        early = client.start(get(b"k"), get(b"k"))
        await trio.sleep(0.2)
        await store.kv.put(b"k", b"new")
        assert store.batches == [("gets", 2)]
        assert not any(call.ended.is_set() for call in early)
        late = client.start(get(b"k"), get(b"k"))
        await trio.sleep(0.05)
    for call in (*early, *late):
        await call.ended.wait()
    assert store.batches == [("gets", 2)] * 2
    assert [call.value for call in (*early, *late)] == [b"old", b"old", b"new", b"new"]


@simulated
async def test_a_deposed_leader_answers_no_batch_of_gets_from_its_own_state(store):
    client = await store.connect("m1")
    await store.kv.put(b"k", b"old")
    with store.world.partition("m1", ["m2", "m3"]):
        calls = client.start(get(b"k"), get(b"k"))
        await trio.sleep(0.1)
        assert store.batches == [("gets", 2)]
        while store.members.leader() in (None, "m1"):
            await trio.sleep(0.1)
        await store.kv.put(b"k", b"new")
        assert not any(call.ended.is_set() for call in calls)
    for call in calls:
        await call.ended.wait()
        assert call.value == b"new"


@simulated
async def test_each_call_of_a_batch_keeps_its_own_deadline(store):
    client = await store.connect("m1")
    hasty, patient = {"grpc-timeout": "100m"}, {"grpc-timeout": "60S"}
    with store.world.partition("m1", ["m2", "m3"]):
        late = client.start(get(b"k", hasty), put(b"a", b"", hasty))
        waiting = client.start(get(b"k", patient), put(b"b", b"", patient))
        await trio.sleep(3)
        assert sorted(store.batches) == [("gets", 2), ("puts", 2)]
        assert statuses(late + waiting) == ["DEADLINE_EXCEEDED"] * 2 + [None] * 2
    for call in waiting:
        await call.ended.wait()
        assert call.status == "OK"


@simulated
async def test_calls_without_a_deadline_time_out_and_those_that_need_a_leader_fail_at_once(store):
    client = await store.connect("m1")
    with store.world.partition("m1", ["m2", "m3"]):
        calls = await client.ask(get(b"a"), get(b"b"), put(b"a"), put(b"b"))
        assert len(store.batches) == 2
        assert {call.received["grpc-message"] for call in calls} == {
            "etcdserver: request timed out"
        }
        led = {"hasleader": "true"}
        calls = await client.ask(get(b"a", led), get(b"b", led))
        assert {call.received["grpc-message"] for call in calls} == {"etcdserver: no leader"}


@simulated
async def test_puts_whose_answer_is_lost_are_applied_once(store):
    client = await store.connect()
    before = store.machine().revision
    with store.world.one_way("m1", "m2"):
        calls = client.start(*map(put, KEYS))
        await trio.sleep(0.2)
        assert store.machine().revision == before + 10
        assert statuses(calls) == [None] * 10
        store.world.crash("m1")
    for call in calls:
        await call.ended.wait()
    assert store.batches == [("puts", 10)]
    assert [call.response.header.revision - before for call in calls] == list(range(1, 11))
    assert await store.kv.current_revision() == before + 10


@simulated
async def test_a_cancelled_call_does_not_disturb_its_batch(store):
    client = await store.connect()
    with store.world.delay("m1", "m2", 0.1):
        cancelled, kept = client.start(put(b"a"), put(b"b"))
        await trio.sleep(0.05)
        client.cancel(cancelled)
        await kept.ended.wait()
    assert (store.batches, kept.status) == ([("puts", 2)], "OK")


@simulated
async def test_each_call_is_checked_against_its_own_users_permissions(store):
    client, kv = await store.connect(), store.kv
    for user in ("root", "ada", "bob"):
        await kv.user_add(user, None)
        await kv.role_add(user)
        await kv.user_grant_role(user, user)
        await kv.put(user.encode(), b"secret")
    await kv.role_grant_permission("ada", "readwrite", b"ada")
    await kv.role_grant_permission("bob", "readwrite", b"bob")
    await kv.auth_enable()
    await trio.sleep(1)
    secret = store.machine().auth.secret
    ada, bob = ({"token": voucher_for(secret, Principal(user))} for user in ("ada", "bob"))
    users = (ada, bob, {}, {"token": "nonsense"})
    expected = ["OK", "PERMISSION_DENIED", "INVALID_ARGUMENT", "UNAUTHENTICATED"]
    expected += ["PERMISSION_DENIED", "OK", *expected[2:]]

    gets = await client.ask(*(get(key, user) for key in (b"ada", b"bob") for user in users))
    assert statuses(gets) == expected
    assert [b"secret" in call.data for call in gets] == [status == "OK" for status in expected]
    values = [(key, b"%d" % n, user) for key in (b"ada", b"bob") for n, user in enumerate(users)]
    assert statuses(await client.ask(*(put(*each) for each in values))) == expected
    assert store.batches == [("gets", 2)] * 4 + [("puts", 2)] * 4
    pairs = [store.machine().range(key).kvs[0] for key in (b"ada", b"bob")]
    assert [(value, version) for _, value, _, _, version, _ in pairs] == [(b"0", 2), (b"1", 2)]


@simulated
async def test_each_call_of_a_batch_is_counted_in_the_metrics(store):
    client, metrics = await store.connect(), store.members.running["m1"].metrics
    await metrics.scrape()
    await client.ask(*map(put, KEYS), put(b"k", lease=5), *map(get, KEYS[:4]))
    assert store.batches == [("puts", 11), ("gets", 4)]
    text, handled = await metrics.scrape(), "grpc_server_handled_total"
    assert total(text, handled, grpc_method="Put", grpc_code="OK") == 10
    assert total(text, handled, grpc_method="Put", grpc_code="NotFound") == 1
    assert total(text, handled, grpc_method="Range", grpc_code="OK") == 4
    assert total(text, "grpc_server_started_total") == 15
    assert total(text, "grpc_server_handling_seconds_count") == 15


@simulated
async def test_each_call_of_a_batch_counts_towards_the_limit_of_waiting_requests(store):
    client = await store.connect()
    store.patch.setattr(front, "WAITING_BYTES_MAX", 6 * front.REQUEST_BYTES)
    for make in (get, put, get, lambda key: put(key, lease=5 * (key == b"k0")), put):
        with store.world.delay("m1", "m2", 0.1):
            admitted = client.start(*map(make, KEYS[:4]))
            await trio.sleep(0.01)
            further = await client.ask(*map(make, KEYS[4:]))
        assert "RESOURCE_EXHAUSTED" not in statuses(admitted)
        assert statuses(further) == ["OK"] * 2 + ["RESOURCE_EXHAUSTED"] * 4
    assert [items for _, items in store.batches] == [4] * 5


@simulated
async def test_a_full_store_refuses_each_put_of_a_batch(store):
    client, replica = await store.connect(), store.members.running["m1"].replica
    replica._proposer = attrs.evolve(replica._proposer, quota_bytes=1)
    assert statuses(await client.ask(put(b"a"), put(b"b"))) == ["RESOURCE_EXHAUSTED"] * 2
    assert store.batches == [("puts", 2)]


@simulated
async def test_values_beyond_the_limit_of_one_reply_are_read_again(store):
    client = await store.connect()
    store.patch.setattr(thresholds, "current", thresholds.Thresholds(batch_bytes=60_000))
    for key in KEYS:
        await store.kv.put(key, key * 10_000)
    assert [call.value for call in await client.ask(*map(get, KEYS))] == [k * 10_000 for k in KEYS]
    failures = batch_requests.Failures()
    _, pairs, _ = batch_requests.gets_result(store.machine().store, KEYS, failures)
    assert (list(failures), pairs[3:]) == (list(range(3, 10)), [None] * 7)


@simulated
async def test_the_log_has_only_commands_that_release_1_6_knows(store):
    client = await store.connect()
    log, node = [], type(store.members.running["m1"].replica.node)
    propose = node.propose
    store.patch.setattr(node, "propose", lambda *call: log.append(call[1]) or propose(*call))
    await client.ask(*map(put, KEYS))
    assert store.batches == [("puts", 10)]
    commands = [command for data in log for command in unpack(data)]
    assert [(c[0], c[-1]) for c in commands] == [("once", ["put", k, b"v", 0, False]) for k in KEYS]


@simulated
async def test_a_leader_that_offers_no_batches_gets_single_requests(store):
    store.patch.setattr(main, "FEATURES", (WATCH_LEADER,))
    store.world.crash("m2", power=False)  # It learned the leader's features when it started.
    store.world.restart_nowait("m2")
    await trio.sleep(1)
    client = await store.connect("m2")
    await client.ask(*(put(key, key) for key in KEYS))
    assert [call.value for call in await client.ask(*map(get, KEYS))] == KEYS
    lease = await grant(store, 60)
    assert ttls(await client.ask(renew(lease), renew(lease + 1))) == [60, 0]
    assert not store.batches


async def grant(store, ttl):
    _, lease, _ = await store.kv.write(("lease_grant", 0, ttl))
    return lease


def ttls(calls):
    return [call.response.TTL for call in calls]


@simulated
async def test_a_batch_of_renewals_keeps_its_leases_alive_and_no_others(store):
    client = await store.connect()
    short, long, neglected = [await grant(store, ttl) for ttl in (3, 4, 3)]
    for _ in range(5):
        await trio.sleep(2)
        calls = await client.ask(renew(short), renew(7), renew(long))
        assert ttls(calls) == [3, 0, 4]
        assert [call.response.ID for call in calls] == [short, 7, long]
    assert store.batches == [("renewals", 3)] * 5
    assert ttls(await client.ask(renew(neglected), renew(short))) == [0, 3]


@simulated
async def test_a_batched_renewal_is_answered_only_after_its_checkpoint_is_reset(store):
    store.patch.setattr(thresholds, "current", thresholds.Thresholds(checkpoint_seconds=5))
    client = await store.connect()
    old = await grant(store, 100)
    await trio.sleep(7)
    assert store.machine().leases.get(old).remaining
    new = await grant(store, 50)
    assert ttls(await client.ask(renew(old), renew(new))) == [100, 50]
    assert store.batches == [("renewals", 2)]
    assert not store.machine().leases.get(old).remaining


@simulated
async def test_a_leader_with_users_renews_no_lease_of_a_batch_unchecked(store):
    lease = await grant(store, 60)
    await store.kv.user_add("root", None)
    await store.kv.role_add("root")
    await store.kv.user_grant_role("root", "root")
    await store.kv.auth_enable()
    stream = await store.world.host("client").net.open_stream(Address("m1", CLIENT_PORT))
    token = voucher_for(store.machine().auth.secret, Principal("root"))
    requests = [[1, "hello", VERSION], [2, "token", token], [3, "renewals", [lease]]]
    await stream.send_all(encode(requests))
    reader, answers = FrameReader(1 << 20), {}
    while 3 not in answers:
        answers.update(flatten(reader.feed(await stream.receive_some())))
    assert answers[3][:2] == ["error", "TooManyRequests"]


@simulated
async def test_malformed_batches_and_reused_ids_get_answers_and_change_nothing(store):
    await store.members.running["m1"].metrics.scrape()
    _, session = await store.kv.read(("session_open",))
    good = [session, 1, 1, [b"k"], [b"v"], [0]]
    wrong = [None, -1, 2**64 - 1, 1.5, "k", b"k", [], [None], [-1], [[]], [b"a", b"b"], {}]
    requests = [["puts", *good[:n], bad, *good[n + 1 :]] for n in range(1, 6) for bad in wrong]
    too_many, too_long = [b"k"] * (BATCH_ITEMS_MAX + 1), [bytes(BATCH_ITEM_BYTES_MAX + 1)]
    requests += [["gets", bad] for bad in (*wrong[:-2], [b""], too_many, too_long)]
    requests += [["renewals", bad] for bad in (None, 1, [], [None], [1] * (BATCH_ITEMS_MAX + 1))]
    requests += [["renewals"], ["gets"], ["puts"], ["puts", *good[:4], too_long, [0]]]
    before = store.machine().revision
    stream = await store.world.host("client").net.open_stream(Address("m1", CLIENT_PORT))
    reused = [[1, "gets", [b"k"]], [1, "hello", VERSION], [1, "status"]]
    numbered = [[number, *request] for number, request in enumerate(requests, 2)]
    await stream.send_all(encode([[1, "hello", VERSION], *reused, *numbered]))
    reader, answers = FrameReader(1 << 20), []
    while len(answers) < len(requests) + 4:
        answers += flatten(reader.feed(await stream.receive_some()))
    errors = [result[:2] for number, result in answers if number != 1]
    assert errors == [["error", InvalidRequest.code]] * len(requests)
    assert store.machine().revision == before


@pytest.mark.parametrize("kind", ["Range", "Put"])
def test_requests_are_recognized_by_their_bytes_as_protobuf_decodes_them(kind):
    rng, plain = random.Random(0), 0
    decode = plain_requests.decode_put if kind == "Put" else plain_requests.decode_get
    lengths = [0, 1, 2, 125, 126, 127, 128, 129, 300, 8_000, 17_000]
    for _ in range(3_000):
        key, value = (rng.randbytes(rng.choice(lengths)) for _ in range(2))
        request = (put(key, value) if kind == "Put" else get(key)).request
        message = bytearray(request.SerializeToString())
        message += rng.choice([b"", b"", b"\x18\x01", b"\x20\x01", b"\x0a\x01x", b"\x12\x01x"])
        if message and rng.random() < 0.4:
            message[rng.choice([0, 1, len(key) + 2, len(key) + 3]) % len(message)] = rng.randrange(
                256
            )
        message = bytes(message[: rng.choice([None, None, None, -1, len(key) + 4])])
        expected = found = DecodeError
        with contextlib.suppress(DecodeError):
            expected = type(request).FromString(message)
        with contextlib.suppress(DecodeError):
            found = decode(message)
        if type(found) is tuple:
            plain += 1
            fields = ("key", "value", "lease")[: len(found)]
            assert found == tuple(getattr(expected, name) for name in fields)
            assert {field.name for field, _ in expected.ListFields()} <= {*fields, "limit"}
            assert found[0]
        else:
            assert found == expected
    assert plain > 300
