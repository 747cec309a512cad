"""Reads the entries of a history from EDN, JSON or Jepsen's log, also gzipped. Pure."""

from __future__ import annotations

import gzip
import io
import json
import re
import zlib
from collections.abc import Iterator
from typing import IO, Any, Final

from k8slite.lab.journal.edn import EdnError, read_value, read_values
from raftkv.base.text_files import decode_text

EXAMPLE: Final = '{"process": 0, "type": "invoke", "f": "write", "value": 3}'
GZIP: Final = b"\x1f\x8b"
BYTES_MAX: Final = 1 << 30
TOO_LARGE: Final = f"it is larger than {BYTES_MAX >> 30} GiB; check each key or part separately"
SEPARATOR: Final = re.compile(r"[\s,\ufeff]*")
EDN: Final = re.compile(r"[\s,\[]*+(?:[;(]|#[_a-z]|\{[\s,]*+[:;])")
JSON: Final = re.compile(r"[\s\[]*+\{")
LOGGED: Final = re.compile(
    r"^(?:[^\n]*?[ \t])??(\d+|:nemesis)[ \t]+:(invoke|ok|fail|info)[ \t]+:(\S+)[ \t]+(.*)",
    re.MULTILINE,
)
"""An operation in `history.txt` or `jepsen.log`, after whatever the logger puts first."""


class HistoryError(ValueError):
    """Raised when a file is not a valid history. The message is shown to the user."""


def read_limited(file: IO[bytes] | gzip.GzipFile) -> bytes:
    """Read a file or a pipe, which may never end. Raises HistoryError and OSError."""
    data = io.BytesIO()
    while block := file.read(1 << 20):
        if data.write(block) and data.tell() > BYTES_MAX:
            raise HistoryError(TOO_LARGE)
    return data.getvalue()


def text_of(data: bytes) -> str:
    """The text of a file, which may be gzipped. Raises HistoryError."""
    if data.startswith(GZIP):
        data = _unpacked(data)
    try:
        return decode_text(data)
    except ValueError as error:
        raise HistoryError(str(error)) from None


def _unpacked(data: bytes) -> bytes:
    try:
        with gzip.open(io.BytesIO(data)) as file:
            return read_limited(file)
    except (OSError, EOFError, zlib.error) as error:
        raise HistoryError(f"it cannot be unpacked; is it cut short? ({error})") from None


def entries(text: str) -> Iterator[tuple[int, Any]]:
    """Each value with its line. Raises HistoryError.

    Values that share a line are numbered as if they did not.
    """
    if EDN.match(text):
        values = read_values(text)
    elif not JSON.match(text) and LOGGED.search(text):
        values = _logged(text)
    else:
        values = _json_values(text)
    counted, line, number = 0, 1, 0
    try:
        for at, value in values:
            line += text.count("\n", counted, at)
            counted, number = at, line if line > number else number + 1
            yield number, value
    except (EdnError, json.JSONDecodeError) as error:
        at = error.at if isinstance(error, EdnError) else error.pos
        line += text.count("\n", counted, at)
        if isinstance(error, EdnError):
            raise HistoryError(f"line {line} is not EDN: {error}") from None
        number = max(line, number + 1)
        raise HistoryError(f"line {number} is not JSON; write it like {EXAMPLE}") from None


def _json_values(text: str) -> Iterator[tuple[int, Any]]:
    decode = json.JSONDecoder().raw_decode

    def skip(start: int) -> int:
        return found.end() if (found := SEPARATOR.match(text, start)) else start

    at = skip(0)
    end = len(text)
    if text.startswith("[", at):
        at, end = skip(at + 1), len(text.rstrip()) - 1
        if text[end] != "]":
            raise HistoryError("it begins with [ but does not end with ]; is it cut short?")
    while at < end:
        try:
            value, after = decode(text, at)
        except (ValueError, RecursionError):
            raise json.JSONDecodeError("no value", text, at) from None
        yield at, value
        at = skip(after)


def _logged(text: str) -> Iterator[tuple[int, Any]]:
    for found in LOGGED.finditer(text):
        process, kind, f, rest = found.groups()
        if process != ":nemesis":
            try:
                value = read_value(rest, 0)[0]
            except EdnError as error:
                raise EdnError(str(error), found.start()) from None
            yield found.start(), {"process": process, "type": kind, "f": f, "value": value}
