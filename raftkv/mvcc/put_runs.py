"""Applies a run of plain puts of one session faster than `Machine.execute` does one by one. Pure.

A batch of puts reaches the log as `once` commands with one floor and consecutive serial numbers.
Every member applies them, so what they share is done once. The resulting state, results and events
are exactly those of `execute`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import LEASE, Event
from raftkv.mvcc.machine import Machine


def find_run(machine: Machine, commands: Sequence[Any], start: int) -> list[tuple[bytes, bytes]]:
    """The keys and values of the run that begins with the `once` command at `start`."""
    _, session, serial, floor, _ = commands[start]
    live = machine.store.index.live
    run: list[tuple[bytes, bytes]] = []
    if not (type(session) is type(serial) is type(floor) is int and 0 <= floor <= serial):
        return run
    for place in range(start, len(commands)):
        if commands[place][0] != "once":
            break
        _, own_session, own_serial, own_floor, write = commands[place]
        if own_serial != serial or own_session != session or own_floor != floor:
            break
        if write[0] != "put" or len(write) != 5:
            break
        _, key, value, lease, want_previous = write
        if lease != 0 or want_previous or not (type(key) is type(value) is bytes and key):
            break
        if (before := live.get(key)) is not None and before[LEASE]:
            break
        run.append((key, value))
        serial += 1
    return run


def apply_run(machine: Machine, first: Any, run: list[tuple[bytes, bytes]]) -> list[Event]:
    """Apply a run whose first command is `first`. Return one event for each put.

    Without events, nothing has changed, and the commands must be executed one by one.
    """
    _, session, serial, floor, _ = first
    store, serials = machine.store, range(serial, serial + len(run))
    if not machine.sessions.record_puts(session, serials, floor, store.revision + 1):
        return []
    events = store.put_each(run)
    if not store.swept:
        store.sweep(thresholds.current.sweep_after(len(run)))
    return events
