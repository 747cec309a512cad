"""The session table, through the commands of the state machine."""

from __future__ import annotations

import random

from raftkv.mvcc import sessions
from raftkv.mvcc.machine import Machine


def test_replicas_agree_stay_bounded_and_apply_nothing_twice(monkeypatch):
    monkeypatch.setattr(sessions, "SESSIONS_MAX", 3)
    monkeypatch.setattr(sessions, "BYTES_MAX", 1000)
    rng, machine, restarted = random.Random(1), Machine(), Machine()
    opened, first, repeated, expired = 0, {}, 0, 0
    for _ in range(1500):
        serial, session = rng.randrange(1, 12), max(1, opened - rng.randrange(4))
        command = ["once", session, serial, rng.randrange(serial), ["put", b"k", b"v", 0, False]]
        if rng.random() < 0.1:
            opened += 1
            command = rng.choice((["session_open", opened], ["session_sweep"]))
        result, events = machine.apply(command)
        assert restarted.apply(command)[0] == result
        if result[0] == "error":
            expired += result[1] == "SessionExpired"
        elif command[0] == "once":
            assert bool(events) == ((session, serial) not in first)
            assert first.setdefault((session, serial), result) == result
            repeated += not events
        if rng.random() < 0.05:
            restarted = Machine.restore(restarted.snapshot())
        assert len(machine.sessions) <= 3
        assert machine.sessions.size == restarted.sessions.size <= 1000
    assert machine.hash() == restarted.hash()
    assert min(len(first), repeated, expired) > 5
