"""Servers survive their own bugs, so tests must look for them in the log."""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from logging.handlers import BufferingHandler


@contextmanager
def nothing_unforeseen() -> Iterator[list[logging.LogRecord]]:
    """Fails unless the list of reports is empty at the end."""
    logger, handler = logging.getLogger("k8slite.recovery"), BufferingHandler(sys.maxsize)
    logger.addHandler(handler)
    try:
        yield handler.buffer
    finally:
        logger.removeHandler(handler)
    assert not handler.buffer, handler.format(handler.buffer[0])
