"""Makes SIGTERM end a command in the same orderly way as Ctrl-C."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator
from types import FrameType


@contextlib.contextmanager
def terminating_like_ctrl_c() -> Iterator[None]:
    """Pass SIGTERM to the current SIGINT handler during the block.

    Raising KeyboardInterrupt directly could break trio's scheduler, whose handler defers it.
    """

    def forward(number: int, frame: FrameType | None) -> None:
        handler = signal.getsignal(signal.SIGINT)
        (handler if callable(handler) else signal.default_int_handler)(signal.SIGINT, frame)

    with contextlib.ExitStack() as stack:
        stack.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, forward))
        if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # trio would install no handler
            signal.signal(signal.SIGINT, signal.default_int_handler)
            stack.callback(signal.signal, signal.SIGINT, signal.SIG_IGN)
        yield
