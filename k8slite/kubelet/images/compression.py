"""Recognises compressed streams by their first bytes, and decompresses them."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import re
import zlib
from typing import IO, Final, Protocol, cast

MAGIC_BYTES: Final = 10
MAGICS: Final = {
    "gzip": re.compile(rb"\x1f\x8b"),
    # A zstd stream may begin with a skippable frame, as those of pzstd do.
    "zstd": re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18"),
    "xz": re.compile(rb"\xfd7zXZ\x00"),
    "bzip2": re.compile(rb"BZh[1-9]1AY&SY"),
}
ZSTD_WINDOW_MAX: Final = 1 << 31  # what `zstd --long=31` needs


class Damaged(Exception):
    """Raised when the compressed data is invalid or incomplete."""


class Reader(Protocol):
    def read(self, size: int = -1, /) -> bytes: ...


def compression_of(head: bytes) -> str:
    """Return the name of the compression of data that begins with these MAGIC_BYTES, or "" for
    none.
    """
    return next((name for name, magic in MAGICS.items() if magic.match(head)), "")


def decompressed(stream: Reader) -> Reader:
    """Return the stream's data, decompressed if it is compressed.

    The stream need not be seekable.

    Reading raises Damaged. A zstd stream that was cut off just ends early.
    """
    head = b""
    while len(head) < MAGIC_BYTES and (more := stream.read(MAGIC_BYTES - len(head))):
        head += more
    whole = cast("IO[bytes]", _Rejoined(head, stream))
    match compression_of(head):
        case "gzip":
            return _Checked(gzip.GzipFile(fileobj=whole, mode="rb"), zlib.error)
        case "xz":
            return _Checked(lzma.LZMAFile(whole), lzma.LZMAError)
        case "bzip2":
            return _Checked(bz2.BZ2File(whole), EOFError)
        case "zstd":
            import zstandard

            zstd = zstandard.ZstdDecompressor(max_window_size=ZSTD_WINDOW_MAX)
            reader = zstd.stream_reader(whole, read_across_frames=True, closefd=False)
            return _Checked(reader, zstandard.ZstdError)
    return whole


class _Rejoined(io.RawIOBase):
    """Bytes that were read ahead, followed by the rest of their stream."""

    def __init__(self, head: bytes, rest: Reader) -> None:
        self._head = head
        self._rest = rest

    def readable(self) -> bool:
        return True

    def read(self, size: int = -1, /) -> bytes:
        if size < 0:
            data, self._head = self._head, b""
            return data + self._rest.read()
        data, self._head = self._head[:size], self._head[size:]
        return data + self._rest.read(size - len(data))


class _Checked:
    """A decompressor whose errors are raised as Damaged. `error` is the class of its own errors."""

    def __init__(self, stream: Reader, error: type[Exception]) -> None:
        self._stream = stream
        self._error = error

    def read(self, size: int = -1, /) -> bytes:
        try:
            return self._stream.read(size)
        except (self._error, EOFError) as error:
            raise Damaged(str(error)) from None
        except OSError as error:
            if error.errno is not None:  # gzip and bz2 report bad data as OSError without a number
                raise
            raise Damaged(str(error)) from None
