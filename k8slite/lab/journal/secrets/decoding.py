"""Decodes the parts of a text in which a password could be stored unrecognized. Pure."""

from __future__ import annotations

import base64
import contextlib
import html
import re
import zlib
from collections.abc import Iterator
from typing import Final
from urllib.parse import unquote

ENCODED: Final = re.compile(
    r"(?:[A-Za-z0-9+/]{60,76}\r?\n[ \t]*)+[A-Za-z0-9+/]+={0,2}(?![^\s\"'])|[\w+/-]{11,}={0,2}",
    re.ASCII,
)
"""Matches base64, which may be wrapped or URL-safe, and hexadecimal digits."""
ESCAPED: Final = re.compile(r"""(?:\\{1,8}+.|[^\s"'\\<>=,])+""")
"""Matches a word that may have the escapes of JSON, URLs or XML."""
LOGIN: Final = re.compile(r"""(?i)(?:auth\\?["']?\s*[:=]|\bbasic)\s*\\?["']?([a-z0-9+/]{4,}=*)""")
"""Matches USER:PASSWORD in base64, as in a pull Secret, an .npmrc or an HTTP header."""
DEPTH_MAX: Final = 3
INFLATED_BYTES_MAX: Final = 1 << 20


def decodings(text: str, depth: int = DEPTH_MAX) -> Iterator[str]:
    """Yield what the encoded parts of a text may stand for, through several layers."""
    for part in ENCODED.findall(text) if depth else ():
        for data in _decoded(part):
            inner = _inflated(data).decode(errors="replace")
            yield inner
            yield from decodings(inner, depth - 1)


def encoded_passwords(text: str) -> Iterator[str]:
    """Yield the password of each login that a text has in base64."""
    for login in LOGIN.findall(text):
        with contextlib.suppress(ValueError):
            if password := base64.b64decode(f"{login}==").decode().partition(":")[2]:
                yield password


def unescaped(text: str) -> str:
    text = re.sub(r"\\{1,8}u([0-9a-fA-F]{4})", lambda found: chr(int(found[1], 16)), text)
    return html.unescape(unquote(re.sub(r"""\\{1,8}(["'/\\])""", r"\1", text)))


def _decoded(part: str) -> Iterator[bytes]:
    with contextlib.suppress(ValueError):
        yield bytes.fromhex(part.removeprefix("0x"))
    with contextlib.suppress(ValueError):
        yield base64.urlsafe_b64decode(f"{part}==")


def _inflated(data: bytes) -> bytes:
    """Undo gzip, zlib or zip, with which Helm and others shrink their copies of an object."""
    with contextlib.suppress(zlib.error):
        if data.startswith(b"PK\3\4"):
            start = 30 + sum(int.from_bytes(data[at : at + 2], "little") for at in (26, 28))
            return zlib.decompressobj(-zlib.MAX_WBITS).decompress(data[start:], INFLATED_BYTES_MAX)
        return zlib.decompressobj(32 + zlib.MAX_WBITS).decompress(data, INFLATED_BYTES_MAX) or data
    return data
