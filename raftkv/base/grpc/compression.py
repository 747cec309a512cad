"""Reads compressed responses, which some servers send whatever their client accepts. Pure."""

from __future__ import annotations

import zlib
from typing import Final

from raftkv.base.grpc.protocol import PREFIX
from raftkv.base.grpc.status import GrpcError, Status

WINDOW_BITS: Final = {"gzip": zlib.MAX_WBITS | 16, "deflate": zlib.MAX_WBITS}


class CompressedMessages:
    """Like `MessageBuffer`, for a response with a `grpc-encoding`. Compression is per message."""

    def __init__(self, encoding: str, bytes_max: int) -> None:
        self._encoding = encoding
        self._bytes_max = bytes_max
        self._buffer = bytearray()

    def add(self, data: bytes) -> list[bytes]:
        """Add data; return the messages that are now complete. Raises GrpcError."""
        self._buffer += data
        found = []
        while len(self._buffer) >= PREFIX.size:
            is_compressed, size = PREFIX.unpack_from(self._buffer)
            self._check_size(size)
            end = PREFIX.size + size
            if len(self._buffer) < end:
                break
            message = bytes(self._buffer[PREFIX.size : end])
            del self._buffer[:end]
            found.append(self._decompress(message) if is_compressed else message)
        return found

    def _decompress(self, message: bytes) -> bytes:
        if self._encoding not in WINDOW_BITS:
            text = f"the server compresses with {self._encoding}, but only gzip and deflate work"
            raise GrpcError(Status.INTERNAL, text)
        decompressor = zlib.decompressobj(WINDOW_BITS[self._encoding])
        try:
            plain = decompressor.decompress(message, self._bytes_max + 1)
        except zlib.error as error:
            raise GrpcError(Status.INTERNAL, f"the response is damaged: {error}") from None
        self._check_size(len(plain))
        if not decompressor.eof:
            raise GrpcError(Status.INTERNAL, "the response is damaged: it ends too early")
        return plain

    def _check_size(self, size: int) -> None:
        if size > self._bytes_max:
            text = f"grpc: received message larger than max ({self._bytes_max})"
            raise GrpcError(Status.RESOURCE_EXHAUSTED, text)
