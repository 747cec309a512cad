"""The store's locks have one holder, who never overestimates its lease. Times are simulated."""

import contextlib
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from raftkv import errors
from raftkv.client import compare, get_op, put_op
from raftkv.client.election import current_leader, open_candidacy, open_lock, wait_first
from raftkv.client.lease import KeptLease, open_lease


def store(**calls):
    """A client whose lease requests take two seconds, and whose renewals then fall silent."""

    async def answer(*_):
        await trio.sleep(2)
        return 1

    async def renew(_):
        if kv.lease_keep_alive.call_count > 1:
            await trio.sleep_forever()
        await answer()

    usual = {"lease_grant": answer, "lease_keep_alive": renew, "lease_revoke": None}
    kv = Mock(**{name: AsyncMock(side_effect=each) for name, each in (usual | calls).items()})
    kv.ask_seconds.return_value = 1
    return kv


async def test_a_lease_counts_from_the_request_for_its_grant_or_renewal(autojump_clock):
    async with open_lease(store(), 9) as lease:
        await trio.sleep_until(11.9)  # The renewal was sent at 3.
        assert not lease.may_have_ended()
        await lease.lost.wait()
        assert trio.current_time() == 12


def test_a_paused_holder_knows_that_its_lease_may_have_ended(monkeypatch):
    lease = KeptLease(1, 9, granted_at=100)
    for now in (108.9, 109, 110):
        monkeypatch.setattr(trio, "current_time", lambda now=now: now)
        assert lease.may_have_ended() == (now >= 109)


@pytest.mark.parametrize("refusal", [errors.LeaseNotFound, errors.PermissionDenied])
async def test_a_refused_renewal_ends_the_lease_at_once(autojump_clock, refusal):
    async with open_lease(store(lease_keep_alive=refusal), 9) as lease:
        await lease.lost.wait()
        assert (trio.current_time(), lease.may_have_ended()) == (3, True)


@pytest.mark.parametrize("error", [errors.LeaseNotFound, errors.UnknownOutcome, errors.NoSpace])
async def test_a_cancelled_holder_still_revokes_its_lease(autojump_clock, error):
    async def revoke(lease):
        await trio.sleep(1)
        revoked.append(lease)
        raise error

    revoked = []
    with trio.move_on_after(4):
        async with open_lease(store(lease_revoke=revoke), 9):
            await trio.sleep_forever()
    assert revoked == [1]


async def test_leaving_the_block_stops_the_renewals_and_revokes_the_lease_at_once(autojump_clock):
    kv = store()
    async with open_lease(kv, 9):
        pass
    assert (trio.current_time(), kv.lease_keep_alive.call_count) == (2, 0)
    kv.lease_revoke.assert_awaited_once_with(1)


async def test_a_revocation_that_hangs_delays_the_exit_by_two_requests_at_most(autojump_clock):
    async def hang(_):
        await trio.sleep_forever()

    kv = store(lease_revoke=hang)
    kv.ask_seconds.return_value = 5
    async with open_lease(kv, 9):
        left_at = trio.current_time()
    assert trio.current_time() - left_at == 10


async def test_a_dead_holder_is_replaced_after_ten_seconds_by_default(autojump_clock):
    put = SimpleNamespace(succeeded=False, revision=6)
    kv = store(txn=[put] * 2, range=[listing(6)] * 2)
    for campaign in (open_lock(kv, b"l"), open_candidacy(kv, b"l", b"value")):
        async with campaign:
            kv.lease_grant.assert_awaited_with(10)


def listing(*revisions):
    pairs = [SimpleNamespace(key=b"l/%d" % each, create_revision=each) for each in revisions]
    return SimpleNamespace(kvs=pairs, revision=20)


def watching(kv, event):
    """Let each watch deliver the result of `event`."""

    async def events():
        yield await event()

    kv.watch = Mock(side_effect=lambda *_, **__: contextlib.aclosing(events()))
    return kv


@pytest.mark.parametrize("error", [None, errors.Compacted(1)])
async def test_a_candidate_wins_only_when_a_listing_shows_no_older_key(error):
    lists = [listing(9, 4, 6, 2), listing(9, 6, 2), listing(9, 6), listing(9, 7)]
    kv = watching(store(range=lists), AsyncMock(side_effect=error))
    await wait_first(kv, b"l", 6)
    assert [(*call.args, call.kwargs) for call in kv.watch.call_args_list] == [
        (key, {"start_revision": 21, "no_put": True}) for key in (b"l/4", b"l/2")
    ]
    assert kv.range.call_args.args == (b"l/", b"l0")
    with pytest.raises(errors.LeaseNotFound):
        await wait_first(kv, b"l", 6)


async def test_a_waiting_candidate_gives_up_when_its_lease_may_have_ended(autojump_clock):
    put = SimpleNamespace(succeeded=False, revision=6)
    kv = watching(store(txn=[put], range=[listing(2, 6)]), trio.sleep_forever)
    with trio.fail_after(20), pytest.raises(errors.LeaseNotFound):
        async with open_lock(kv, b"l", ttl=9):
            pytest.fail("won")


@pytest.mark.parametrize(("existed", "token"), [(False, 9), (True, 6)])
async def test_the_fencing_token_is_the_creation_of_a_key_that_ends_with_the_lease(
    autojump_clock, existed, token
):
    put = SimpleNamespace(succeeded=existed, revision=9, results=[listing(6)])
    kv = store(txn=[put], range=[listing(token, 11), listing(11, token)])
    async with open_lock(kv, b"l") as won:
        assert won.still_leading() == compare(won.key, "create", "=", token)
        assert (await current_leader(kv, b"l")).create_revision == token
    absent = [put_op(won.key, b"", won.lease.id)]
    assert kv.txn.call_args.args == (
        [compare(won.key, "create", "!=", 0)],
        [get_op(won.key)],
        absent,
    )
