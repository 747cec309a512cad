"""Lets a busy task wait for I/O without a pass through trio's scheduler.

One put wakes each member several times, and each wake-up takes two scheduler passes: one for the
poller and one for the replica. With a single client, those passes are about 40% of the CPU time.
So while no other task has work, the replica blocks on the pollers' sockets and runs their callbacks
itself.

This is only a shortcut. Each function here may return False at any time, and the caller then waits
through trio as usual. Outside `direct_polling`, as in a simulation, they always do.

Other tasks are protected in four ways:

- Polling stops as soon as any task is runnable, which a trio instrument reports.
- It also stops at trio's next timer, and when a descriptor from `urgent` is readable.
- trio gets to check its other sockets and its cancellations at least every `SLICE_SECONDS`.
- Polling needs credit, which waits in quick succession earn and steps of other tasks use up. So
  work that needs other tasks, such as HTTP requests, turns it off, while an occasional timer does
  not. An idle process never polls.
"""

from __future__ import annotations

import contextlib
import select
from collections.abc import Callable, Iterator
from math import inf
from typing import Final

import trio
from trio.lowlevel import Task

SLICE_SECONDS: Final = 0.01
CREDIT_MIN: Final = 24
CREDIT_MAX: Final = 64
CREDIT_PER_STEP: Final = 16


class _DirectPoller(trio.abc.Instrument):
    """Tracks the scheduler's pending work, and polls on its behalf while there is none."""

    def __init__(self) -> None:
        self.poll = select.poll()
        self.readers: dict[int, Callable[[], None]] = {}
        self.reader_tasks: set[Task] = set()
        self._now = trio.lowlevel.current_clock().current_time
        self._runnable: set[Task] = set()
        self._running: Task | None = None
        self._waiter: Task | None = None
        self._slice_end = self._active_at = -inf
        self._credit = 0
        self._knows_next_timer = False

    def task_scheduled(self, task: Task) -> None:
        self._runnable.add(task)

    def before_task_step(self, task: Task) -> None:
        self._runnable.discard(task)
        self._running = task
        self._knows_next_timer = False
        if task is not self._waiter and task not in self.reader_tasks:
            self._credit = max(self._credit - CREDIT_PER_STEP, 0)

    def after_io_wait(self, timeout: float) -> None:
        self._slice_end = self._now() + SLICE_SECONDS

    def wait(self, is_done: Callable[[], bool], deadline: float, awaited_fd: int) -> bool:
        now = self._now()
        is_busy = now - self._active_at < SLICE_SECONDS
        self._credit = min(self._credit + 1, CREDIT_MAX) if is_busy else 0
        self._active_at = now
        if self._running not in self.reader_tasks:
            self._waiter = self._running
        while self._credit >= CREDIT_MIN and not self._runnable and now < self._slice_end:
            if is_done() or now >= deadline:
                return True
            if not self._knows_next_timer:
                self._end_slice_at_next_timer(now)
            ready = self.poll.poll(1000 * (min(deadline, self._slice_end) - now))
            for fd, _ in ready:
                if fd == awaited_fd:
                    return True
                if fd not in self.readers:  # Another task waits for it through trio.
                    return False
                self.readers[fd]()
            now = self._now()
            if ready:
                self._active_at = now
        return False

    def _end_slice_at_next_timer(self, now: float) -> None:
        seconds = trio.lowlevel.current_statistics().seconds_to_next_deadline
        self._slice_end = min(self._slice_end, now + max(seconds, 0.0))
        self._knows_next_timer = True


_current: Final = trio.lowlevel.RunVar[_DirectPoller | None]("direct poller", None)


@contextlib.contextmanager
def direct_polling() -> Iterator[None]:
    """Enable direct polling for pollers that start in the block. It needs trio's real clock."""
    poller = _DirectPoller()
    trio.lowlevel.add_instrument(poller)
    token = _current.set(poller)
    try:
        yield
    finally:
        _current.reset(token)
        trio.lowlevel.remove_instrument(poller)


@contextlib.contextmanager
def delegated(fd: int, read: Callable[[], None]) -> Iterator[None]:
    """Let a polling task call `read` in place of the current task when `fd` is readable."""
    poller = _current.get()
    task = trio.lowlevel.current_task()
    if poller is None:
        yield
        return
    poller.poll.register(fd, select.POLLIN)
    poller.readers[fd] = read
    poller.reader_tasks.add(task)
    try:
        yield
    finally:
        poller.reader_tasks.remove(task)
        del poller.readers[fd]
        poller.poll.unregister(fd)


@contextlib.contextmanager
def urgent(fd: int) -> Iterator[None]:
    """Stop any polling task as soon as `fd` is readable, since this task awaits it in the block."""
    poller = _current.get()
    if poller is None:
        yield
        return
    poller.poll.register(fd, select.POLLIN)
    try:
        yield
    finally:
        poller.poll.unregister(fd)


def poll_until(is_done: Callable[[], bool], deadline: float = inf) -> bool:
    """Serve sockets until `is_done()` or the deadline. Return False if it has stopped earlier."""
    poller = _current.get()
    return poller is not None and poller.wait(is_done, deadline, -1)


def may_skip_checkpoint() -> bool:
    """Return whether the current task may continue without yielding to the scheduler."""
    return poll_until(lambda: True)


def poll_until_readable(fd: int) -> bool:
    """Serve sockets until `fd` is readable. Return False if it has stopped earlier."""
    poller = _current.get()
    if poller is None:
        return False
    poller.poll.register(fd, select.POLLIN)
    try:
        return poller.wait(lambda: False, inf, fd)
    finally:
        poller.poll.unregister(fd)
