"""Reads text files that people and other programs wrote, in the same way in every locale."""

from __future__ import annotations

import codecs
import logging
from pathlib import Path
from typing import Final

log = logging.getLogger(__name__)

CONFIG_BYTES_MAX: Final = 64 << 20
BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),  # before UTF-16, whose mark is the start of this one
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
BYTE_ORDER_MARK: Final = "\ufeff"
DOS_END_OF_FILE: Final = "\x1a"


def read_config(path: str | Path, *, bytes_max: int = CONFIG_BYTES_MAX) -> str:
    """The text of a configuration file: see `decode_text`. Raises OSError, ValueError.

    The size limit also applies to a pipe or a device that never ends.
    """
    with open(path, "rb") as file:
        data = file.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise ValueError(
            f"it is larger than {bytes_max / (1 << 20):g} MiB: check that it is the right file, or "
            "remove what is not needed"
        )
    return decode_text(data, str(path))


def decode_text(data: bytes, name: str) -> str:
    """Decode UTF-8 or the encodings that Windows editors use, and normalize line endings.

    A line that is not UTF-8 is read as Windows-1252, with a warning unless it is a comment. Raises
    ValueError if the data is not text.
    """
    if encoding := _wide_encoding(data):
        try:
            data = data.decode(encoding).encode()
        except UnicodeDecodeError:
            raise ValueError(f"damaged {encoding.upper()}: save the file as UTF-8") from None
    lines = []
    for number, line in enumerate(data.splitlines(keepends=True), 1):
        if b"\0" in line:
            raise ValueError(f"line {number}: not text (a zero byte): save the file as UTF-8")
        try:
            text = line.decode()
        except UnicodeDecodeError:
            text = line.removeprefix(codecs.BOM_UTF8).decode("cp1252", "replace")
            if not text.lstrip().startswith("#"):
                log.warning("%s: line %d is not UTF-8, and is read as Windows-1252", name, number)
        # Files that were joined by `cat` have further marks at the starts of lines.
        lines.append(text.lstrip(BYTE_ORDER_MARK).replace("\r\n", "\n").replace("\r", "\n"))
    return "".join(lines).rstrip(DOS_END_OF_FILE)


def _wide_encoding(data: bytes) -> str:
    """Detect UTF-16 or UTF-32. Without a BOM, the first character is assumed to be ASCII."""
    for mark, encoding in BYTE_ORDER_MARKS:
        if data.startswith(mark):
            return encoding
    zeros = [byte == 0 for byte in data[:4]]
    return {"0101": "utf-16-le", "1010": "utf-16-be"}.get("".join("01"[z] for z in zeros), "")


def read_host_file(path: str | Path) -> str:
    """The text of a file such as /etc/hosts; "" if it cannot be read.

    Such files are bytes to libc, so a comment in any encoding must do no harm.
    """
    try:
        return Path(path).read_text("utf-8-sig", "replace")
    except OSError:
        return ""
