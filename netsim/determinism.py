"""Makes trio deterministic, so that a seed determines the whole run.

Owns: the simulator's uses of private names of trio. If a new version of trio lacks one of them,
`tests/netsim/test_determinism.py` fails, and `require_hooks` raises an error at run time.
Assumes: the code keeps the rules of `raftkv.base.host`: time from `trio.current_time`, randomness
from its host, no threads, no dependence on the order of a set.

The clock is virtual: it starts at 0 and jumps ahead when every task waits. Scopes with equal
deadlines expire in the order of their memory addresses. That is harmless, as the tasks that they
wake are sorted before the seeded shuffle. The cyclic garbage collector does not start by itself
during a run, since finalizers would run at unpredictable times. The clock calls it between tasks.
"""

from __future__ import annotations

import collections
import contextlib
import gc
import math
import random
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, TypeVar, cast

import trio
import trio._core._run as trio_run

from netsim.errors import UnsupportedTrio
from netsim.timeline import Timeline

T = TypeVar("T")

COLLECT_JUMPS = 2000
COLLECT_OLDER = 50
"""New garbage is collected after so many jumps of the clock, and older after so many times that."""

# Accessed by name, so that type checkers do not report the private names.
_FLAG = "_ALLOW_DETERMINISTIC_SCHEDULING"
_RANDOM = "_r"
_CONTEXT = "GLOBAL_RUN_CONTEXT"


def require_hooks() -> None:
    """Raise UnsupportedTrio if this version of trio lacks a name that is needed here."""
    missing = [name for name in (_FLAG, _RANDOM, _CONTEXT) if not hasattr(trio_run, name)]
    if not missing and not isinstance(getattr(trio_run, _RANDOM), random.Random):
        missing.append(f"{_RANDOM} as a random.Random")
    if missing:
        raise UnsupportedTrio(
            f"trio {trio.__version__} has no {', '.join(missing)} in trio._core._run; "
            "simulations need them: install a trio of the range in pyproject.toml"
        )


@contextlib.contextmanager
def seeded_scheduler(seed: int) -> Iterator[None]:
    """Make trio's task order depend only on `seed` within the block."""
    require_hooks()
    shuffler = cast(random.Random, getattr(trio_run, _RANDOM))
    flag = getattr(trio_run, _FLAG)
    state = shuffler.getstate()
    setattr(trio_run, _FLAG, True)
    shuffler.seed(seed)
    try:
        yield
    finally:
        setattr(trio_run, _FLAG, flag)
        shuffler.setstate(state)


class VirtualClock(trio.abc.Clock):
    """A clock that jumps to the next deadline when no task can run.

    On the way it executes the events of a timeline. Compared to trio's MockClock and a task for the
    timeline, that saves more than half of the rounds of trio's loop.
    """

    def __init__(self) -> None:
        self.timeline: Timeline | None = None
        self._now = 0.0
        self._runner: Any = None
        self._jumps = 0

    def start_clock(self) -> None:
        self._runner = getattr(trio_run, _CONTEXT).runner

    def current_time(self) -> float:
        return self._now

    def jump(self, seconds: float) -> None:
        """Advance the clock, like `MockClock.jump`."""
        if seconds < 0:
            raise ValueError("time can't go backwards")
        self._now += seconds

    @contextlib.contextmanager
    def driving(self, timeline: Timeline) -> Iterator[None]:
        """Execute the events of this timeline during the block."""
        self.timeline = timeline
        try:
            yield
        finally:
            self.timeline = None

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Jump to the deadline, or to an earlier event that wakes a task. trio asks when idle."""
        runner, timeline = self._runner, self.timeline
        self._jumps += 1
        if self._jumps % COLLECT_JUMPS == 0:
            gc.collect(0 if self._jumps % (COLLECT_JUMPS * COLLECT_OLDER) else 1)
        # `wait_all_tasks_blocked` must return before time passes.
        limit = self._now if runner.waiting_for_idle else deadline
        while timeline is not None and (due := timeline.next_at()) <= limit and due != math.inf:
            if due > self._now:
                self._now = due
            timeline.run_due(self._now)
            if runner.runq:
                return 0.0
        if deadline > limit or deadline == math.inf:
            return math.inf
        if deadline > self._now:
            self._now = deadline
        return 0.0


def deterministic_run(
    seed: int, main: Callable[..., Awaitable[T]], *args: Any, instruments: Any = ()
) -> T:
    """Call `trio.run(main, *args)` with a virtual clock and a scheduler seeded by `seed`."""
    collecting = gc.isenabled()
    gc.disable()
    try:
        with seeded_scheduler(seed):
            return trio.run(main, *args, clock=VirtualClock(), instruments=instruments)
    finally:
        if collecting:
            gc.enable()


def run_queue() -> collections.deque[trio.lowlevel.Task]:
    """trio's queue of runnable tasks. A task that is removed does not run until it is put back.

    This is used to pause a host, as SIGSTOP pauses a process.
    """
    runner = getattr(trio_run, _CONTEXT).runner
    return cast("collections.deque[trio.lowlevel.Task]", runner.runq)
