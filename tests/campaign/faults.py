"""Faults for real members; each one undoes itself.

Every fault is bounded: it ends after some seconds, and no more than a minority of the processes is
down or paused at the same time.
"""

from __future__ import annotations

import itertools
import random
import signal
from collections import Counter
from collections.abc import Awaitable, Callable

import trio

from tests.campaign.members import Process, RealMembers

Fault = Callable[[random.Random, Process], Awaitable[None]]


async def _kill(rng: random.Random, victim: Process) -> None:
    await victim.end(signal.SIGKILL)
    await trio.sleep(rng.choice((0, 0.5, 3)))
    victim.start()


async def _pause(rng: random.Random, victim: Process) -> None:
    victim.send(signal.SIGSTOP)
    try:
        await trio.sleep(rng.choice((0.3, 2, 6)))
    finally:
        victim.send(signal.SIGCONT)


async def _full_disk(rng: random.Random, victim: Process) -> None:
    """The member exits at its next write, and resumes after a restart with free space."""
    victim.fill_disk()
    with trio.move_on_after(5):
        while victim.alive:
            await trio.sleep(0.05)
    await victim.end(signal.SIGKILL)  # it might otherwise still be about to exit
    victim.empty_disk()
    victim.start()


FAULTS: dict[str, Fault] = {"kill": _kill, "pause": _pause, "full disk": _full_disk}


async def inflict(
    members: RealMembers,
    rng: random.Random,
    seconds: float,
    reached: Counter[str],
    note: Callable[[str], None],
) -> None:
    """Inject faults for the given time, one or two at once, and wait until all are over."""
    down: set[int] = set()
    most = (len(members.processes) - 1) // 2
    kinds = [kind for kind in FAULTS if kind != "full disk" or members.small_disks]
    turns = itertools.cycle(rng.sample(kinds, len(kinds)))  # so that a short round has them all

    async def one() -> None:
        victim = rng.choice(list(members.processes.values()))
        if victim.id in down or len(down) >= most:
            return
        kind = next(turns)
        down.add(victim.id)
        note(f"{kind} {victim.name}")
        await FAULTS[kind](rng, victim)
        down.discard(victim.id)
        reached[kind] += 1

    end = trio.current_time() + seconds
    async with trio.open_nursery() as nursery:
        while trio.current_time() < end:
            nursery.start_soon(one)
            await trio.sleep(rng.uniform(0.2, 2.0))
