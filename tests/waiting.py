"""Waits for a condition in a test, and fails the test if it does not come true."""

import inspect
import time

import trio

PATIENCE_SECONDS = 60.0


def _pauses(clock, seconds):
    """Yield the pause after each look, until the time is over.

    The pauses grow, since each look takes processor time from what the test waits for.
    """
    began = clock()
    while (waited := clock() - began) < seconds:
        yield min(0.01 + waited / 10, 0.3)
    yield 0


def eventually(look, *, seconds=PATIENCE_SECONDS, explain=str):
    """Repeat `look` until its result is true, and return that. Raises AssertionError.

    An OSError counts as false, since a server that starts or is being killed refuses connections.
    `explain` returns more words for the failure, such as a log.
    """
    __tracebackhide__ = True
    for pause in _pauses(time.monotonic, seconds):
        try:
            if found := look():
                return found
        except OSError as error:
            found = error
        time.sleep(pause)
    raise AssertionError(f"still {found!r} after {seconds} s\n{explain()}")


async def until(look, *, seconds=PATIENCE_SECONDS):
    """`eventually` on trio's clock, for tests in its event loop. `look` may be async."""
    __tracebackhide__ = True
    with trio.move_on_after(seconds):
        for pause in _pauses(trio.current_time, seconds):
            found = look()
            if inspect.isawaitable(found):
                found = await found
            if found:
                return found
            await trio.sleep(pause)
    raise AssertionError(f"still false after {seconds} s")
