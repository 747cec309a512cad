"""Paging through a range takes linear work, and survives a compaction."""

import pytest

from raftkv.errors import Compacted
from raftkv.mvcc.keyindex import KeyIndex
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.paging import PIN_SECONDS
from raftkv.server.reading import range_result
from raftkv.wire.protocol import UNCOUNTED
from tests.raftkv.thresholds import shrink

KEYS = [b"k/%04d" % number for number in range(1000)]
CHANGES = {
    "nothing": [],
    "deletion": [("delete", KEYS[700], b"k0", False)],
    "updates": [("put", key, b"new", 0, False) for key in KEYS],
    "insertions": [("put", key + b"+", b"", 0, False) for key in KEYS],
}


@pytest.fixture
def machine(monkeypatch):
    shrink(monkeypatch, step_keys=10, short_read_keys=50, page_pairs=600)
    machine = Machine()
    for key in KEYS:
        machine.execute(("put", key, b"v", 0, False))
    return machine


@pytest.mark.parametrize("before", CHANGES)
@pytest.mark.parametrize("after", CHANGES)
def test_all_pages_together_examine_each_key_a_few_times(machine, monkeypatch, before, after):
    for command in CHANGES[before]:
        machine.execute(command)
    wanted, _, _, revision = machine.range(b"k/", b"k0")
    for command in [*CHANGES[after], ("put", b"other", b"", 0, False)]:
        machine.execute(command)
    at, examined = KeyIndex.at, []
    monkeypatch.setattr(KeyIndex, "at", lambda *asked: examined.append(1) or at(*asked))
    for start in range(0, len(wanted), 10):
        pairs, count, _, _ = range_result(machine, [wanted[start][0], b"k0", 10, revision, 0])
        assert (pairs, count) == (wanted[start : start + 10], len(wanted) - start)
    assert len(examined) < 5 * machine.store.index.count_all(b"k/", b"k0")


@pytest.mark.parametrize("is_abandoned", [False, True])
def test_a_revision_stays_until_its_last_page_is_read_or_given_up(machine, is_abandoned):
    store = machine.store
    for _ in range(2):
        *_, revision = range_result(machine, [b"k/", b"k0", 0, 0, 0])
    machine.execute(("delete", b"k/", b"k0", False))
    machine.execute(("compact", machine.revision))
    rest = [KEYS[600], b"k0", 0, revision, UNCOUNTED]
    with pytest.raises(Compacted):
        range_result(machine, [b"k/", b"k0", 0, revision, 0])
    for _ in range(1 if is_abandoned else 2):
        while store.sweep():
            pass
        assert [pair[0] for pair in range_result(machine, rest)[0]] == KEYS[600:]
    if is_abandoned:
        store.pins.expire(0.0)
        store.pins.expire(PIN_SECONDS)
    while store.sweep():
        pass
    assert (machine.size, store.swept) == (0, True)
    with pytest.raises(Compacted):
        range_result(machine, rest)
