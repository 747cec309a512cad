"""Finds the known passwords in a text, in all the spellings that programs print. Pure."""

from __future__ import annotations

import base64
import json
import re
from bisect import bisect_left, insort
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Any, Final
from urllib.parse import quote, quote_plus, unquote

from k8slite.lab.journal.secrets.passwords import HIDDEN, Replace, Spares, replace_in_text

WORD_LENGTH_MIN: Final = 3
"""From this length on, a password is hidden wherever it stands as a word."""
PART_LENGTH_MIN: Final = 8
"""From this length on, it is also hidden within words, encoded, and cut off."""
LENGTH_MAX: Final = 8192
PEM_LINE: Final = re.compile(r"(?m)^[A-Za-z0-9+/]{64,76}$")
"""Keys consist of such lines, which need no escaping and contain no further password."""
QUANTITY: Final = re.compile(r"\d{1,3}|[\d.]+(?:[mu]?s|[mhd%])")

Keeps = Callable[[str, int, int], bool]
"""Says whether a password is only a word of the text between these two offsets."""


class Index:
    """Finds the spellings of passwords in a text, in a time that does not grow with their number.

    A regular expression would have to be compiled again for each new password.
    """

    def __init__(self, width: int) -> None:
        self._width = width
        self._lengths: dict[str, tuple[int, ...]] = {}
        """By their first `width` characters, the lengths of the spellings, longest first."""
        self._passwords: dict[str, tuple[str, ...]] = {}

    def add(self, password: str, spellings: Iterable[str]) -> None:
        for each in set(spellings):
            self._passwords[each] = (*self._passwords.get(each, ()), password)
            lengths = self._lengths.get(head := each[: self._width], ())
            if len(each) not in lengths:
                self._lengths[head] = tuple(sorted((*lengths, len(each)), reverse=True))

    def starts(self, text: str) -> list[int]:
        """The positions at which a spelling may begin."""
        width, heads = self._width, self._lengths
        return [at for at in range(len(text) if heads else 0) if text[at : at + width] in heads]

    def hide(
        self,
        text: str,
        names: Container[str],
        *,
        only_words: bool = False,
        mark: Replace = lambda _: HIDDEN,
        keeps: Keeps = lambda *_: False,
    ) -> str:
        """Hide the longest spelling at each position, unless its password is part of `names`."""
        kept: list[str] = []
        done = 0
        for start in self.starts(text):
            if start < done or (only_words and text[start - 1 : start].isalnum()):
                continue
            for end in (start + each for each in self._lengths[text[start : start + self._width]]):
                if only_words and text[end : end + 1].isalnum():
                    continue
                passwords = self._passwords.get(text[start:end], ())
                if any(each not in names for each in passwords) and not keeps(text, start, end):
                    kept += text[done:start], mark(text[start:end])
                    done = end
                    break
        return "".join([*kept, text[done:]])


class Known:
    """A growing set of passwords. `has_all_spellings` is false only for the hash of a search."""

    def __init__(self, spares: Spares | None, *, has_all_spellings: bool = True) -> None:
        self._spares = spares
        self._has_all_spellings = has_all_spellings
        self.values: set[str] = set()
        self.parts = Index(PART_LENGTH_MIN)
        """The long passwords, which are also found within words."""
        self.words = Index(WORD_LENGTH_MIN)
        self._long: list[str] = []
        """The long passwords in order, to find those that begin with a text."""

    def note(self, password: str) -> str:
        """Add a password and the passwords within it, and return it unchanged."""
        if password not in self.values:
            # A Secret may hold a URL, a whole configuration file, or a key of many lines.
            lines = re.findall(r"(?m)^(\S{16,})\r?$", password)
            for form in (password, password.strip(), unquote(password), *lines):
                self.add(form)
            if len(password) <= LENGTH_MAX:
                replace_in_text(PEM_LINE.sub("", password), self.note, spares=self._spares)
        return password

    def add(self, password: str) -> None:
        if password in self.values or len(password) > LENGTH_MAX:
            return
        self.values.add(password)
        if not is_searchable(password):
            return
        if len(password) < PART_LENGTH_MIN:
            self.words.add(password, spellings_of(password))
            return
        insort(self._long, password)
        rarer = _rarer_spellings(password) if self._has_all_spellings else ()
        self.parts.add(password, (*spellings_of(password), *_within_base64(password), *rarer))
        if self._has_all_spellings:
            self.words.add(password, _pieces_of(password))

    def cut_off_at(self, text: str, names: Container[str]) -> int | None:
        """Return the offset from which a text ends with the start of a long password."""
        for start in self.parts.starts(text):
            rest = text[start : start + 2 * LENGTH_MAX].rstrip(".'\"")
            at = bisect_left(self._long, rest)
            while at < len(self._long) and self._long[at].startswith(rest):
                if self._long[at] not in names:
                    return start
                at += 1
        return None


def is_searchable(password: str) -> bool:
    return len(password.strip()) >= WORD_LENGTH_MIN and not QUANTITY.fullmatch(password)


def map_texts(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return change(value)
    if isinstance(value, Mapping):
        return {key: map_texts(each, change) for key, each in value.items()}
    if isinstance(value, list | tuple):
        items = [map_texts(each, change) for each in value]
        return items if isinstance(value, list) else tuple(items)
    return value


def spellings_of(password: str) -> Iterator[str]:
    """Yield the forms in which programs may print a password: plain, quoted or base64."""
    data = password.encode(errors="replace")
    yield from (base64.b64encode(data + end).decode() for end in (b"", b"\n"))
    if PEM_LINE.fullmatch(password):
        quoted = password.replace("+", "%2B")
        yield from (password, quoted, quoted.replace("/", "%2F"))
        return
    yield from (password, quote(data), quote(data, safe=""), quote_plus(data))
    yield from (json.dumps(password)[1:-1], json.dumps(password, ensure_ascii=False)[1:-1])
    yield from (repr(password)[1:-1], repr(data)[2:-1], password.replace("'", "'\"'\"'"))


def _rarer_spellings(password: str) -> Iterator[str]:
    """Yield a password indented, or in hexadecimal, in URL-safe base64 and in Go's JSON."""
    if PEM_LINE.search(password):
        return
    if "\n" in password.strip():
        yield from (password.replace("\n", "\n" + " " * indent) for indent in (2, 4, 6, 8))
        return
    digits = password.encode(errors="replace").hex()
    yield from (digits, digits.upper())
    yield from (text.replace("+", "-").replace("/", "_") for text in _within_base64(password))
    quoted = json.dumps(password, ensure_ascii=False)[1:-1]
    yield re.sub("[&<>]", lambda found: f"\\u{ord(found[0]):04x}", quoted)


def _pieces_of(password: str) -> Iterator[str]:
    """Yield the pieces that a parser of URLs or a shell quotes after it has split a password."""
    if len(password) > 128 or re.search(r"\s|://", password):
        return
    head = re.split(r"[/?#]", password)[0]
    if head != password and not head.isdigit() and len(head) >= WORD_LENGTH_MIN:
        yield from (f'":{head}"', f"'{head}'")
    for piece in re.split(r"[/?#@:;&,]", password):
        if len(piece) >= 6 and re.search(r"[A-Za-z]\d|\d[A-Za-z]", piece) and "." not in piece:
            yield piece


def _within_base64(password: str) -> Iterator[str]:
    """Yield a password's base64 encoding at each of the three alignments within a longer text."""
    data = password.encode(errors="replace")
    for offset, first in enumerate((0, 2, 3)):
        yield base64.b64encode(bytes(offset) + data).decode()[first : (offset + len(data)) * 4 // 3]
