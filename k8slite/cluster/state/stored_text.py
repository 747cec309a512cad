"""Decodes the copies of users' files that clusters and backups hold. Pure.

Releases up to 1.9 accepted more encodings than UTF-8, and stored the files unchanged. The user
cannot save those copies again, so they are decoded as those releases did.
"""

from __future__ import annotations

import json


def decode_stored(data: bytes) -> str:
    """Decode UTF-8, UTF-16 or UTF-32, and any line that is none of these as Windows-1252."""
    if (encoding := json.detect_encoding(data)).startswith(("utf-16", "utf-32")):
        data = data.decode(encoding).encode()
    return "".join(map(_decode_line, data.splitlines(keepends=True))).rstrip("\x1a")


def _decode_line(line: bytes) -> str:
    try:
        return line.decode("utf-8-sig")
    except UnicodeDecodeError:
        return line.decode("cp1252", "replace")


def as_utf_8(data: bytes) -> bytes:
    """Convert a stored file, so that components can read it. Raises ValueError."""
    return decode_stored(data).encode()
