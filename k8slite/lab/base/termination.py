"""Makes SIGTERM and SIGHUP end a command in the same orderly way as Ctrl-C."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from types import FrameType


def ending_signals() -> list[signal.Signals]:
    """List the signals that stop a run gracefully. Only the main thread can catch signals."""
    if threading.current_thread() is not threading.main_thread():
        return []
    is_nohup = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    if is_nohup:
        return [signal.SIGINT, signal.SIGTERM]
    return [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]


@contextlib.contextmanager
def terminating_like_ctrl_c() -> Iterator[None]:
    """Pass SIGTERM and SIGHUP to the current SIGINT handler during the block.

    Raising KeyboardInterrupt directly could break trio's scheduler, whose handler defers it.
    """

    def forward(number: int, frame: FrameType | None) -> None:
        handler = signal.getsignal(signal.SIGINT)
        (handler if callable(handler) else signal.default_int_handler)(signal.SIGINT, frame)

    with contextlib.ExitStack() as stack:
        for number in ending_signals():
            if number is not signal.SIGINT:
                stack.callback(signal.signal, number, signal.signal(number, forward))
            elif signal.getsignal(number) is signal.SIG_IGN:  # trio would install no handler
                signal.signal(number, signal.default_int_handler)
                stack.callback(signal.signal, number, signal.SIG_IGN)
        yield


@contextlib.contextmanager
def deferring_ctrl_c(note: str) -> Iterator[None]:
    """Answer each Ctrl-C with a note during the block, and raise KeyboardInterrupt after it."""
    is_interrupted = False

    def defer(number: int, frame: FrameType | None) -> None:
        nonlocal is_interrupted
        is_interrupted = True
        with contextlib.suppress(OSError):  # `print` must not be reentered from a handler
            os.write(2, f"{note}\n".encode())

    with contextlib.ExitStack() as stack:
        if ending_signals():
            stack.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, defer))
        yield
    if is_interrupted:
        raise KeyboardInterrupt
