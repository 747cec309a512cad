"""The work for a client's watches, leases and streams grows in proportion to their number.

Work is counted in executed lines of Python, which do not depend on the machine's load.
"""

import random
import sys
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from raftkv.base.grpc.http2 import PREFACE, Http2Server
from raftkv.client import prefix_end
from raftkv.errors import PermissionDenied
from raftkv.mvcc.auth import WRITE, Permission
from raftkv.mvcc.leases import SLACK, Lease, LeaseTable, Lessor
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.permissions import KeyRanges, Principal, check, rights_of
from raftkv.mvcc.steps import finish
from raftkv.server.watch_streams import WatchStreams
from raftkv.wire.protocol import ALL_WATCHES
from tests.raftkv.etcd.test_connection import h2_frame
from tests.raftkv.mvcc.test_permissions import protected
from tests.raftkv.thresholds import shrink
from tests.safety.test_watches import Client


def lines_of(function, *arguments):
    count = 0

    def trace(frame, event, argument):
        nonlocal count
        count += 1
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        function(*arguments)
    finally:
        sys.settrace(before)
    return count


class Watched:
    def __init__(self):
        self.machine = Machine()
        self.streams = WatchStreams(self.machine)
        self.client = Client()

    def watch(self, number, key, end=None, start=0, client=None):
        request = [1, "watch", number, key, end, start, 0]
        self.streams.create((self.client if client is None else client).session, 1, request)

    def put(self, *keys):
        commands = [("put", key, b"v", 0, False) for key in keys]
        self.streams.notify([event for put in commands for event in self.machine.execute(put)[1]])
        self.streams._tell()

    def ask_progress(self, number):
        self.streams.ask_progress(self.client.session, 1, [1, "watch_progress", number])


def opening_and_closing_prefix_watches(count):
    store = Watched()
    for number in range(count):
        store.watch(number, b"w/%06d/" % number, prefix_end(b"w/%06d/" % number))
    store.streams.forget(store.client.session)
    assert not store.streams


def one_entry_of_puts_beside_range_watches(count):
    store = Watched()
    for number in range(count):
        store.watch(number, b"%06d/a" % number, b"%06d/z" % number)
    store.put(*(b"%06d/m" % number for number in range(count)))
    assert len(store.client.pushes()) == count


def puts_beside_watches_that_start_later(count):
    store = Watched()
    for number in range(count):
        store.watch(number, b"%06d" % number, start=2 + number)
    for number in range(count):
        store.put(b"%06d" % number)
    assert len(store.client.pushes()) == count


def progress_requests_of_a_connection_with_many_watches(count):
    store = Watched()
    for number in range(count):
        store.watch(number, b"k")
    for _ in range(count):
        store.ask_progress(ALL_WATCHES)
    assert len(store.client.pushes()) == count


def watches_that_catch_up_while_progress_is_asked(count):
    store = Watched()
    store.put(b"other")
    for number in range(count):
        store.watch(number, b"k", start=1)
        store.ask_progress(number)
    store.ask_progress(ALL_WATCHES)
    assert not store.client.pushes()
    for watch_id in store.client.session.watches.values():
        finish(store.streams._step(watch_id))
    assert [number for number, _, _ in store.client.pushes()] == [*range(count), ALL_WATCHES]


def puts_of_a_user_with_one_lease(count):
    machine = protected()
    machine.execute(("role_grant_permission", "readers", WRITE, b"a", b"b"))
    machine.execute(("lease_grant", 7, 60))
    rights = rights_of(machine.auth, Principal("ada"))
    for number in range(count):
        put = ("put", b"a%d" % number, b"v", 7, False)
        check(rights, machine.leases, put)
        machine.execute(put)
    assert len(machine.leases.get(7).keys) == count


def settings_of_a_connection_with_many_streams(count):
    server = Http2Server(SimpleNamespace(opened=lambda *_: None, widened=lambda: None))
    server.feed(PREFACE + b"".join(h2_frame(1, 4, 1 + 2 * n, b"") for n in range(count)))
    server.feed(b"".join(h2_frame(4, 0, 0, b"\0\4" + n.to_bytes(4)) for n in range(count)))
    assert server.room(1) == count - 1


@pytest.mark.parametrize(
    "work",
    [
        opening_and_closing_prefix_watches,
        one_entry_of_puts_beside_range_watches,
        puts_beside_watches_that_start_later,
        progress_requests_of_a_connection_with_many_watches,
        watches_that_catch_up_while_progress_is_asked,
        puts_of_a_user_with_one_lease,
        settings_of_a_connection_with_many_streams,
    ],
)
def test_four_times_the_objects_take_four_times_the_work(work):
    assert lines_of(work, 400) < 4.6 * lines_of(work, 100)


async def test_other_tasks_run_while_the_watches_of_closed_connections_are_removed(monkeypatch):
    shrink(monkeypatch, step_watches=10)
    store, leaving = Watched(), [Client() for _ in range(20)]
    store.watch(0, b"k")
    for client in leaving:
        for number in range(5):
            store.watch(number, b"k", client=client)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.streams.catch_up)
        await wait_all_tasks_blocked()
        for client in leaving:
            store.streams.forget(client.session)
        seen = [len(store.streams)]
        while seen[-1] > 1:
            store.put(b"k")
            await trio.lowlevel.checkpoint()
            seen.append(len(store.streams))
        nursery.cancel_scope.cancel()
    assert seen[0] == 101
    assert len(set(seen)) > 5
    assert len(store.client.pushes()) == len(seen) - 1


def test_new_watches_remove_abandoned_ones_faster_than_they_add_to_them(monkeypatch):
    shrink(monkeypatch, step_watches=10)
    store = Watched()
    for _ in range(10):
        client = Client()
        for number in range(50):
            store.watch(number, b"k", client=client)
        store.streams.forget(client.session)
        assert len(store.streams) == 50


def test_revoked_leases_leave_no_deadlines_behind_and_the_others_still_expire():
    table = LeaseTable()
    lessor = Lessor(table)
    lessor.promote(0)
    table.add(Lease(1, 1000))
    lessor.applied(("lease_grant", 1, 1000), 0)
    for _ in range(3 * SLACK):
        lessor.applied(("lease_grant", 2, 10**6), 0)
        lessor.applied(("lease_revoke", 2), 0)
    assert max(len(lessor._expiries), len(lessor._checkpoints)) <= SLACK + 3
    assert lessor.checkpoints(300) == [(1, 700)]
    assert (lessor.due(999), lessor.due(1000)) == ([], [1])


@pytest.mark.parametrize("seed", range(10))
def test_a_lease_is_allowed_exactly_if_all_its_present_keys_are(seed, monkeypatch):
    shrink(monkeypatch, few_lease_keys=2)
    rng, machine = random.Random(seed), Machine()
    ranges = KeyRanges([Permission(WRITE, b"a", b"b")])
    keys = [b"a%d" % number for number in range(12)] + [b"x", b"y"]
    verdicts = set()
    for _ in range(600):
        machine.execute(("lease_grant", 1, 60))
        for _ in range(rng.randint(1, 4)):
            machine.execute(("put", rng.choice(keys), b"", rng.choice([0, 1, 1]), False))
        lease = machine.leases.get(1)
        is_allowed = not lease.keys.keys() & {b"x", b"y"}
        verdicts.add(is_allowed)
        if is_allowed:
            ranges.require_lease(lease)
        else:
            with pytest.raises(PermissionDenied):
                ranges.require_lease(lease)
        if rng.random() < 0.03:
            machine.execute(("lease_revoke", 1))
    assert verdicts == {True, False}
