"""Hides passwords in logs and error messages by where they stand, whatever their value.

Some places are certain, such as a URL or `password=`. Others also occur in sentences, as in
"wrong password: try again" and "use --password or --user", so there the value decides.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from functools import lru_cache
from typing import Final

from k8slite.lab.journal.secrets import vocabulary
from k8slite.lab.journal.secrets.formats import format_matches
from k8slite.lab.journal.secrets.literals import STOP_WORD
from k8slite.lab.journal.secrets.passwords import (
    CODE_PLACES,
    HIDDEN,
    NAMED_PLACES,
    NO_PASSWORD,
    PASSWORD_NAME,
)

HINT: Final = re.compile(
    r"""pass|pw|secret|token|credential|auth|key|bearer|cookie|identified|user|sqlplus|@| -[apu]"""
    r"""|:[*\d]+:[\w.*-]+:|"[ \t]+\""""
)
"""Every place contains one of these in lower case, so most lines need no further search."""
OUTPUT_PLACES: Final = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        # The value goes on after a separator, unless another parameter follows.
        rf"""{PASSWORD_NAME}=(\{{[^}}\n]+\}}(?!\w)|(?!\\?["'])(?:[^\s"'&;,]"""
        r"""|[&;,](?![\s"']|$|[\w.-]{1,40}(?: \w+)*[=:]))+)""",
        rf"""{PASSWORD_NAME} *= *'((?:\\.|[^'\\\n])+)'""",
        rf"""{PASSWORD_NAME}"? *[=:] *"((?:\\.|[^"\\\n])+)\"""",
        # Arguments that are printed as a list.
        rf"""["']--?[\w.-]{{0,40}}?(?<!no-){PASSWORD_NAME}["'],? *["'](?!-)([^"'\n]+)""",
        r"""\bpassword(?: is)? +((?=[^\s\d]*\d)(?=[\d\W]*[a-z])[^\s"']{6,})""",
    )
)
MASK: Final = re.compile(
    r"(?i)\W{1,2}|\*+|x{3,}|<[a-z_ -]+>|null|none|nil|yes|no|true|false|%[sv]|sha256:[0-9a-f]{12}"
    r"|(?-i:VALUE)"
)
"""Matches what programs print in place of a password, and our own digests and placeholders."""
KEY: Final = re.compile(r"""([\w.-]+)\W*$""")
VAGUE_KEY: Final = re.compile(r"(?i)pass|secret|token|credentials?")
"""These words also label counters and objects, as in `token=7` and `secret: db-login`."""


def hide_by_place(text: str, known: Container[str], names: str) -> str:
    """Return the text without the values that stand where a password does.

    `known` are the known passwords. `names` has the names of objects, each between zero bytes.
    """
    kept: list[str] = []
    done = 0
    for start, end in sorted(_spans(text, known, names)):
        if start >= done:
            kept += text[done:start], HIDDEN
        done = max(done, end)
    return "".join([*kept, text[done:]])


def _spans(text: str, known: Container[str], names: str) -> Iterator[tuple[int, int]]:
    for match, is_certain in _candidates(text):
        word = _word(match)
        is_known = word in known and not STOP_WORD.fullmatch(word)
        if is_certain or is_known or not _is_prose(match, names):
            yield _span(match)


@lru_cache(maxsize=256)
def _candidates(text: str) -> list[tuple[re.Match[str], bool]]:
    """Find the places, and say which are certain. A load repeats one error many times a second."""
    if not HINT.search(text.lower()):
        return []
    found = [(match, True) for match in format_matches(text)]
    for place in (*NAMED_PLACES, *CODE_PLACES, *OUTPUT_PLACES):
        found += ((match, False) for match in place.finditer(text))
    return [(match, is_certain) for match, is_certain in found if not _is_harmless(match)]


def _span(match: re.Match[str]) -> tuple[int, int]:
    return match.span(match.lastindex or 0)


def _word(match: re.Match[str]) -> str:
    """Return the value without the punctuation of a sentence around it."""
    return match[match.lastindex or 0].rstrip(".,:;!?)]}`").lstrip("(`")


def _is_harmless(match: re.Match[str]) -> bool:
    """Whether the value is a mask or a variable, or the whole match is from one of our messages."""
    start, end = _span(match)
    value, word = match.string[start:end], _word(match)
    if MASK.fullmatch(value) or MASK.fullmatch(word) or NO_PASSWORD.fullmatch(word):
        return True
    is_wording = vocabulary.is_own_word(word.partition(" ")[0]) or not word[0].isalnum()
    return is_wording and vocabulary.is_own_phrase(match.string[max(0, match.start() - 1) : end])


def _is_prose(match: re.Match[str], names: str) -> bool:
    """Whether the value after a name such as `password` is a word, a count or an object's name."""
    start, end = _span(match)
    text, word = match.string, _word(match)
    before = text[max(0, start - 100) : start]
    key = found[1] if (found := KEY.search(before)) else ""
    is_name = f"\0{word.rpartition('/')[2]}\0" in names
    if VAGUE_KEY.fullmatch(key) and re.fullmatch(r"\d{1,12}", word):
        return True
    if is_name and key.lower().endswith(("secret", "credentials")):
        return True
    if not before.endswith((" ", "\t")) or before.rstrip().endswith("="):
        return False
    first = word.partition(" ")[0]
    if key in ("PASS", "pass") or STOP_WORD.fullmatch(first):
        return True
    goes_on = " " in word or re.match(r"[.,:;]? [A-Za-z(\"'`]", text[start + len(word) : end + 3])
    if f"\0{key}\0" in names and (goes_on or "-" in key):
        return True  # a sentence about an object or a check, such as `vault-token`
    return bool(goes_on or VAGUE_KEY.fullmatch(key)) and vocabulary.is_own_word(first)
