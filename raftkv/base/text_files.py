"""Reads text files that people and other programs wrote, in the same way in every locale."""

from __future__ import annotations

import codecs
from collections.abc import Callable
from pathlib import Path
from typing import Final

CONFIG_BYTES_MAX: Final = 64 << 20
UTF_16_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def read_text(path: str | Path, *, bytes_max: int = CONFIG_BYTES_MAX) -> str:
    """Read a file as `decode_text` does. Raises OSError, ValueError."""
    return decode_text(_read(path, bytes_max))


def read_yaml_text(path: str | Path, *, bytes_max: int = CONFIG_BYTES_MAX) -> str:
    """Read a file as `decode_yaml` does. Raises OSError, ValueError."""
    return decode_yaml(_read(path, bytes_max))


def read_referenced(path: Path, read: Callable[[Path], str] = read_text) -> str:
    """Read a file that the user did not name directly. Its name is part of any ValueError."""
    try:
        return read(path)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None


def _read(path: str | Path, bytes_max: int) -> bytes:
    """Read up to a limit, because a pipe or a device may never end."""
    with open(path, "rb") as file:
        data = file.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise ValueError(
            f"it is larger than {bytes_max / (1 << 20):g} MiB: check that it is the right file, or "
            "remove what is not needed"
        )
    return data


def decode_text(data: bytes, encoding: str = "utf-8-sig") -> str:
    """Decode UTF-8, with or without a byte order mark, and normalize line endings.

    Raises ValueError, which says what to do. The caller adds the file's name.
    """
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not UTF-8: save the file as UTF-8") from None
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ValueError(f"line {line}: not text (a zero byte): save the file as UTF-8")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def decode_yaml(data: bytes) -> str:
    """Decode as `decode_text` does. YAML also allows marked UTF-16, and a mark in each document."""
    text = decode_text(data, "utf-16" if data.startswith(UTF_16_MARKS) else "utf-8-sig")
    return text.replace("\n\ufeff", "\n")


def read_host_file(path: str | Path) -> str:
    """The text of a file such as /etc/hosts; "" if it cannot be read.

    Such files are bytes to libc, so a comment in any encoding must do no harm.
    """
    try:
        return Path(path).read_text("utf-8-sig", "replace")
    except OSError:
        return ""
