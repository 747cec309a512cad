"""Redacts known password values from records and other text (pure).

All that a run shows is made from its journal, so this happens once, when a record is written. Only
prose and copies of the scenario are changed, never the names and numbers that checkers compare.

A password such as `1` or `db`, or one that is also a name in the scenario, would match all over.
So it is hidden only where the text around it shows it to be a password.
"""

from __future__ import annotations

import base64
import functools
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import quote, quote_plus, unquote

from k8slite.lab.journal import records as r
from k8slite.lab.journal.application_records import HistoryDoubted
from k8slite.lab.journal.passwords import names_in, replace_in_data, replace_in_text

__all__ = ["HIDDEN", "Passwords"]

HIDDEN: Final = "[hidden]"
WORD_LENGTH_MIN: Final = 3
"""From this length on, a password is hidden wherever it stands as a word."""
PART_LENGTH_MIN: Final = 8
"""From this length on, it is also hidden within words, encoded, and cut off."""
LENGTH_MAX: Final = 8192
QUANTITY: Final = re.compile(r"\d{1,3}|[\d.]+(?:[mu]?s|[mhd%])")
PROSE: Final = frozenset(
    ("text", "error", "detail", "details", "seen", "problem", "problems", "command", "repeat")
)
DATA: Final[Mapping[type, tuple[str, ...]]] = {
    r.Call: ("value", "result"),
    r.FaultStarted: ("step",),
    r.Finding: ("timeline",),
    r.Observation: ("data",),
}
"""Fields with users' data, which checkers read."""


class _Search(NamedTuple):
    long: list[str]
    parts: re.Pattern[str] | None
    """Matches the long passwords in all their forms."""
    words: re.Pattern[str] | None
    """Matches the shorter ones, where they stand as words."""


class Passwords:
    """The passwords to redact in a run, collected from its input documents."""

    def __init__(self, *documents: Any) -> None:
        self._known: set[str] = set()
        self._names: set[str] = set()
        self.learn(*documents)

    def learn(self, *documents: Any) -> None:
        """Collect more passwords to hide from these scenarios, objects, variables or strings."""

        def note(password: str) -> str:
            if password not in self._known and len(password) <= LENGTH_MAX:
                self._known.update((password, password.strip(), unquote(password)))
                # A Secret may hold a URL, a whole configuration file, or a key of many lines.
                replace_in_text(password, note)
                self._known.update(re.findall(r"(?m)^\S{16,}$", password))
            return password

        for document in documents:
            replace_in_data(document, note)
            self._names.update(names_in(document))
        vars(self).pop("_search", None)

    @functools.cached_property
    def _search(self) -> _Search:
        names = "\0".join(self._names)
        telling = [
            each
            for each in self._known
            if len(each.strip()) >= WORD_LENGTH_MIN
            if each not in names and not QUANTITY.fullmatch(each)
        ]
        long = [each for each in telling if len(each) >= PART_LENGTH_MIN]
        short = (each for each in telling if len(each) < PART_LENGTH_MIN)
        parts = [form for each in long for form in (*_spellings(each), *_within_base64(each))]
        words = (form for each in short for form in _spellings(each))
        return _Search(long, _any_of(parts, "{}"), _any_of(words, r"(?<![^\W_])(?:{})(?![^\W_])"))

    def hide(self, text: str) -> str:
        """The text without these passwords."""
        if not self._known:
            return text
        if any(each in text for each in self._known):
            text = replace_in_text(text, lambda found: HIDDEN if found in self._known else found)
        parts, words = self._hide_long(text).split(HIDDEN), self._search.words
        return HIDDEN.join(words.sub(HIDDEN, each) if words else each for each in parts)

    def _hide_long(self, text: str) -> str:
        if self._search.parts is None:
            return text
        text = self._search.parts.sub(HIDDEN, text)
        for password in self._search.long:  # long lines of logs and errors are cut off
            start = text.rfind(password[:PART_LENGTH_MIN])
            if start >= 0 and password.startswith(text[start:].rstrip(".'\"")):
                return text[:start] + HIDDEN
        return text

    def hide_document(self, document: Any) -> Any:
        """A copy of a scenario, or of a part of one, without any password."""
        return _map_texts(replace_in_data(document, lambda _: HIDDEN), self.hide)

    def hide_data(self, value: Any) -> Any:
        """A copy without the long passwords, which cannot be taken for anything else in it."""
        return _map_texts(value, self._hide_long)

    def hide_record(self, record: r.Record) -> r.Record:
        """The record without these passwords. The documents of a `Run` are left to its maker."""
        if not self._known or type(record) is r.WatchEvent:
            return record
        if type(record) is r.Op and record.error in ("", r.NOT_SENT):
            return record
        changed: dict[str, Any] = {}
        for field, value in zip(record._fields, record, strict=True):
            if field in PROSE or (field == "reason" and type(record) is HistoryDoubted):
                changed[field] = _map_texts(value, self.hide)
            elif field in DATA.get(type(record), ()):
                changed[field] = self.hide_data(value)
        return record._replace(**changed)


def _map_texts(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return change(value)
    if isinstance(value, Mapping):
        return {key: _map_texts(each, change) for key, each in value.items()}
    if isinstance(value, list | tuple):
        items = [_map_texts(each, change) for each in value]
        return items if isinstance(value, list) else tuple(items)
    return value


def _any_of(texts: Iterable[str], pattern: str) -> re.Pattern[str] | None:
    longest_first = sorted(set(texts), key=lambda each: (-len(each), each))
    choice = "|".join(map(re.escape, longest_first))
    return re.compile(pattern.format(choice)) if choice else None


def _spellings(password: str) -> Iterator[str]:
    """Yield the forms in which programs may print a password: plain, quoted or base64."""
    data = password.encode(errors="replace")
    yield from (password, quote(data), quote(data, safe=""), quote_plus(data))
    yield from (json.dumps(password)[1:-1], json.dumps(password, ensure_ascii=False)[1:-1])
    yield from (repr(password)[1:-1], repr(data)[2:-1], password.replace("'", "'\"'\"'"))
    yield from (base64.b64encode(data + end).decode() for end in (b"", b"\n"))


def _within_base64(password: str) -> Iterator[str]:
    """Yield a password's base64 encoding at each of the three alignments within a longer text."""
    data = password.encode(errors="replace")
    for offset, first in enumerate((0, 2, 3)):
        yield base64.b64encode(bytes(offset) + data).decode()[first : (offset + len(data)) * 4 // 3]
