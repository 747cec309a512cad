"""Applying runs of puts as a whole gives the state, results and events of applying them singly."""

import random
from unittest.mock import Mock

import pytest

from raftkv.mvcc import sessions
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.steps import finish
from raftkv.server import applying
from raftkv.server.inbox import Proposal
from raftkv.wire.framing import pack, unpack
from tests.raftkv.thresholds import shrink


def draw_entry(rng, next_serials, revision):
    """Runs of puts, with repetitions, expired sessions, leases, options and other commands."""
    commands = []
    for _ in range(rng.randint(1, 4)):
        session = rng.randint(1, 3)
        serial = max(0, next_serials[session] - rng.choice([0, 0, 0, 2, 30]))
        floor = max(0, serial - rng.choice([0, 5, 40]))
        for _ in range(rng.randint(1, 12)):
            key = b"k%d" % rng.randrange(30)
            unusual = [
                ("put", key, b"v", 1, False),
                ("put", key, b"v", 0, True),
                ("put", key, None, 0, False),
                ("put", b"", b"v", 0, False),
                ("delete", key, None, False),
            ]
            plain = ("put", key, rng.randbytes(3), 0, False)
            write = rng.choice(unusual) if rng.random() < 0.1 else plain
            commands.append(("once", session, serial, floor, write))
            serial += rng.choice([1] * 20 + [0, 2])
            floor = min(serial, floor + (rng.random() < 0.03))
        next_serials[session] = max(next_serials[session], serial)
        others = [("session_open", session), ("lease_grant", 1, 9), ("compact", revision)]
        commands += rng.sample(others, rng.randint(0, 2))
    return unpack(pack(commands))


@pytest.mark.parametrize("seed", range(12))
async def test_runs_of_puts_leave_the_same_state_as_single_puts(seed, monkeypatch):
    shrink(monkeypatch, few_puts=seed % 4)
    monkeypatch.setattr(sessions, "BYTES_MAX", [5_000, 10**6][seed % 3 > 0])
    runs, apply_run = [], applying.apply_run
    monkeypatch.setattr(applying, "apply_run", lambda *a: runs.append(apply_run(*a)) or runs[-1])
    rng, next_serials = random.Random(seed), dict.fromkeys((1, 2, 3), 1)
    machine, twin = Machine(), Machine()
    parts = {name: Mock() for name in ("pending", "watches", "leasing", "comparing", "reporter")}
    applier = applying.Applier(machine, 0, **parts)
    for index in range(60):
        commands, client = draw_entry(rng, next_serials, twin.revision), Mock()
        client.reply_packed = client.reply
        proposals = [Proposal(client, *each) for each in enumerate(commands)]
        applier._news = []
        finish(applier._apply_commands(commands, proposals, index))
        expected = [(result, list(events)) for result, events in map(twin.execute, commands)]
        replies = [call.args for call in client.reply.call_args_list]
        assert replies == [(place, result) for place, (result, _) in enumerate(expected)]
        assert applier._news == [event for _, events in expected for event in events]
        assert (machine.snapshot(), machine.sessions.size) == (twin.snapshot(), twin.sessions.size)
    assert {bool(events) for events in runs} == {True, False}
