"""Work in steps gives the results of work at once. A step has two keys here."""

import random

import pytest

from raftkv.mvcc import scans
from raftkv.mvcc.machine import Machine, _as_lists
from raftkv.mvcc.steps import LargeRevision, finish
from raftkv.mvcc.watchers import WatchHub
from tests.raftkv.thresholds import TINY, shrink

KEYS = [b"%02d" % number for number in range(24)]
EVERYTHING = (b"\0", b"\0")


def draw_range(rng):
    key, end = sorted(rng.sample(KEYS, 2))
    return key, rng.choice((end, end, b"\0"))


def draw_commands(rng):
    """Mostly puts, and now and then something that deletes many keys or compacts."""
    yield ["session_open", 7]
    for serial in range(1, 160):
        first, second, third, fourth, fifth = sorted(rng.sample(KEYS, 5))
        deletes = [["delete", third, fourth, False], ["delete", first, second, True]]
        command = rng.choices(
            [
                ["put", rng.choice(KEYS), b"%d" % serial, rng.choice((0, 0, 1)), False],
                ["delete", *draw_range(rng), rng.random() < 0.5],
                ["txn", [], [deletes[0], ["put", fifth, b"", 0, False], deletes[1]], []],
                ["lease_grant", 1, 100],
                ["lease_revoke", 1],
                ["compact", serial * 2 // 3 - rng.randrange(12)],
            ],
            (40, 2, 2, 5, 1, 4),
        )[0]
        yield ["once", 7, serial, serial, command] if serial % 3 else command


def told(machine, start, key, end, **filters):
    hub, found = WatchHub(machine), []
    watch = hub.add(1, key, end, start, **filters)
    while not watch.synced:
        found += hub.history(1)[0]
    return found


def state_of(machine, rng):
    """All that can be seen of a machine, with random ranges for the watches."""
    first = max(machine.compact_revision, 1)
    ranges = [machine.range(*EVERYTHING, revision=at) for at in range(first, machine.revision + 1)]
    events = [
        told(machine, first, *asked, **filters)
        for asked in (EVERYTHING, draw_range(rng), (rng.choice(KEYS), None))
        for filters in ({}, {"no_put": True}, {"no_delete": True})
    ]
    return machine.snapshot(), machine.digest, finish(machine.hash_kv()), ranges, events


def play(seed, apply):
    machine, seen = Machine(), []
    for number, command in enumerate(draw_commands(random.Random(seed))):
        result = apply(machine, command)
        if not number % 40:
            machine = Machine.restore(machine.snapshot())
        seen.append((result, state_of(machine, random.Random(number)) if not number % 7 else None))
    while machine.store.sweep():
        pass
    return seen, machine.size, machine.store.index.old.keys()


@pytest.mark.parametrize("seed", range(12))
def test_steps_change_nothing_that_can_be_seen(seed, monkeypatch):
    rng, taken = random.Random(seed), []

    def in_steps(machine, command):
        machine.store.sweep(rng.randrange(3))
        if not machine.is_long(command[4] if command[0] == "once" else command):
            return machine.apply(command)[0]
        revision, before = machine.revision, machine.range(*EVERYTHING).kvs
        checksum = finish(machine.hash_kv())
        applying = machine.execute_in_steps(command)
        try:
            while True:
                taken.append(next(applying))
                assert machine.range(*EVERYTHING, revision=revision).kvs == before
                assert finish(machine.hash_kv()) == checksum
        except StopIteration as end:
            return _as_lists(end.value[0])

    at_once = play(seed, lambda machine, command: machine.apply(command)[0])
    shrink(monkeypatch, **TINY)
    assert play(seed, in_steps) == at_once
    assert taken


@pytest.fixture
def emptied(monkeypatch):
    """All keys were written, and then deleted in the last revision."""
    shrink(monkeypatch, step_keys=2, short_read_keys=20)
    machine = Machine()
    for key in KEYS:
        machine.apply(["put", key, b"v", 0, False])
    machine.apply(["delete", *EVERYTHING, False])
    return machine


def test_a_compaction_at_a_large_revision_frees_it_bit_by_bit(emptied):
    store = emptied.store
    store.compact(store.revision)
    sweeps = sum(1 for _ in iter(lambda: store.sweep(4), False))
    (events,) = store.events(store.revision, store.revision + 1)
    assert isinstance(events, LargeRevision)
    assert (sweeps >= len(KEYS) // 4, store.index.size) == (True, 0)
    assert {previous for _, _, previous in events} == {None}


def test_a_watch_gets_all_its_events_of_a_large_revision(emptied):
    assert len(told(emptied, emptied.revision, b"00", b"10")) == 10
    assert told(emptied, emptied.revision, *EVERYTHING, no_delete=True) == []
    assert [pair[0] for _, pair, _ in told(emptied, emptied.revision, *EVERYTHING)] == KEYS


@pytest.mark.parametrize("limit", [0, 1, 5, 24, 30])
def test_a_scan_equals_a_range_also_if_its_revision_is_compacted_meanwhile(emptied, limit):
    store, revision = emptied.store, emptied.revision - 1
    wanted = store.range(*EVERYTHING, limit=limit, revision=revision, count_only=not limit)
    assert scans.is_long(store, *EVERYTHING, revision)
    scanning = scans.scan(store, *EVERYTHING, revision, limit, counts=True)
    next(scanning)
    emptied.apply(["compact", store.revision])
    store.sweep(1000)
    assert finish(scanning)[:2] == wanted[:2]
