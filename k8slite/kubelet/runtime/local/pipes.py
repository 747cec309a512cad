"""Reads and writes the pipes of an exec command, in large batches during bulk transfers."""

from __future__ import annotations

import contextlib
import fcntl
import os
from functools import cached_property

import trio

from k8slite.streaming.batching import BATCH_BYTES, BULK_BYTES, PAUSE_SECONDS, Batcher


class Pipe:
    """Our end of a pipe or terminal. The caller closes the stream.

    A command's stdin shares its `batcher` with stdout, so that replies to input are not delayed.
    """

    def __init__(self, stream: object, batcher: Batcher | None = None) -> None:
        assert isinstance(stream, trio.lowlevel.FdStream)
        self._stream = stream
        self._batcher = batcher or Batcher()
        self._sent_bytes = 0

    @cached_property
    def _is_enlarged(self) -> bool:
        """Try once to enlarge the buffer. With a small one, pauses would limit the throughput.

        Only bulk transfers do this, because a non-root user has a quota for all pipe buffers.
        """
        try:
            fcntl.fcntl(self._stream.fileno(), fcntl.F_SETPIPE_SZ, BATCH_BYTES)
        except OSError:  # a terminal, or the quota is used up
            return False
        return True

    async def receive(self) -> bytes:
        """Return the next output, or b"" at its end."""
        if self._batcher.is_bulk and not self._is_enlarged:
            self._batcher.reset()
        try:
            return await self._batcher.read(lambda: self._stream.receive_some(BATCH_BYTES))
        except trio.BrokenResourceError:  # a terminal ends like this
            return b""

    async def send(self, data: bytes) -> None:
        """Write all of the data. Raises trio.BrokenResourceError or OSError."""
        self._batcher.reset()
        self._sent_bytes += len(data)
        if self._sent_bytes < BULK_BYTES or not self._is_enlarged:
            await self._stream.send_all(data)
            return
        rest = memoryview(data)
        while True:
            with contextlib.suppress(BlockingIOError):
                rest = rest[os.write(self._stream.fileno(), rest) :]
            if not rest:
                return
            # A full pipe becomes writable as soon as a single page is free.
            await trio.sleep(PAUSE_SECONDS)
            await trio.lowlevel.wait_writable(self._stream)
