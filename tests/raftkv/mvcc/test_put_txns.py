"""The shortcuts for transactions of puts give the results of the general code."""

import random
from collections import Counter

import pytest

from raftkv.mvcc import commands
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.put_txns import apply_put_txn
from raftkv.wire.framing import pack, unpack
from tests.raftkv.thresholds import shrink


def draw_txn(rng, revision):
    def key():
        return b"k%d" % rng.randrange(12)

    def operation():
        unusual = [
            ("put", key(), b"v", rng.choice((1, 2, None, False, -1)), False),
            ("put", key(), None, 0, False),
            ("put", rng.choice((b"", "k")), b"v", 0, False),
            ("put", key()),
            ("delete", key(), None, True),
            ("range", key(), None, 0, 0, False, False),
            ("txn", [], [("put", key(), b"v", 0, False)], []),
        ]
        plain = ("put", key(), rng.randbytes(2), 0, rng.random() < 0.2)
        return rng.choice(unusual) if rng.random() < 0.1 else plain

    def compare():
        end = rng.choice((None, None, None, b"l"))
        return key(), end, rng.choice(("mod", "create")), rng.choice("<>"), revision // 2

    parts = [(compare, 2), (operation, 4), (operation, 2)]
    return ("txn", *([draw() for _ in range(rng.randint(0, most))] for draw, most in parts))


@pytest.mark.parametrize("seed", range(8))
def test_a_txn_of_puts_leaves_the_same_state_as_the_general_code(seed, monkeypatch):
    shrink(monkeypatch, step_keys=(2, 1_000)[seed % 4 > 0])
    rng = random.Random(seed)
    fast = Machine()
    general = Machine()
    shortcuts = Counter()
    for serial in range(400):
        others = [("lease_grant", 1, 9), ("lease_revoke", 1), ("compact", fast.revision)]
        numbers = rng.choice(
            [(1, serial, serial // 2)] * 20 + [(1, serial - 2, 0), (2, 1, 1), (1, serial, -1)]
        )
        command = ("once", *numbers, draw_txn(rng, fast.revision))
        if rng.random() < 0.1 or not serial:
            command = rng.choice(others) if serial else ("session_open", 1)
        command = unpack(pack(command))
        with monkeypatch.context() as patch:
            patch.setattr(commands, "is_plain_put", lambda command: False)
            expected = general.execute(command)
        applied = apply_put_txn(fast, command) if command[0] == "once" else None
        shortcuts[applied is not None] += 1
        assert (applied or fast.execute(command)) == expected
        assert (fast.snapshot(), fast.size) == (general.snapshot(), general.size)
    assert min(shortcuts[True], shortcuts[False]) > 15
