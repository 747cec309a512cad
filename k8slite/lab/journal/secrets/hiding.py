"""Redacts known password values from records and other text (pure).

All that a run shows is made from its journal, so this happens when a record is written. Only
prose and copies of the scenario are changed, never the names and numbers that checkers compare.

A password such as `1` or `db`, or one that is also a name in the scenario, would match all over.
So it is hidden only where the text around it shows it to be a password.
"""

from __future__ import annotations

import base64
import hashlib
import json
import re
from bisect import bisect_left, insort
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Any, Final
from urllib.parse import quote, quote_plus, unquote

from k8slite.lab.journal import records as r
from k8slite.lab.journal.application_records import HistoryDoubted
from k8slite.lab.journal.replies import ErrorText, Failure, error_text
from k8slite.lab.journal.secrets import redaction
from k8slite.lab.journal.secrets.decoding import ENCODED
from k8slite.lab.journal.secrets.literals import Reading, reading_of
from k8slite.lab.journal.secrets.passwords import (
    HIDDEN,
    Place,
    Replace,
    Spares,
    names_in,
    replace_in_data,
    replace_in_text,
)

__all__ = ["HIDDEN", "Passwords"]

DOUBTFUL: Final = "[hidden?]"
"""Marks a hidden value that may have been code or a name, until its line has been noted."""
WORD_LENGTH_MIN: Final = 3
"""From this length on, a password is hidden wherever it stands as a word."""
PART_LENGTH_MIN: Final = 8
"""From this length on, it is also hidden within words, encoded, and cut off."""
LENGTH_MAX: Final = 8192
FEW: Final = 100
"""Looking for so many passwords in a text is cheaper than looking for their surroundings."""
PEM_LINE: Final = re.compile(r"(?m)^[A-Za-z0-9+/]{64,76}$")
"""Keys consist of such lines, which need no escaping and contain no further password."""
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


class _Index:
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
                if any(each not in names for each in self._passwords.get(text[start:end], ())):
                    kept += text[done:start], mark(text[start:end])
                    done = end
                    break
        return "".join([*kept, text[done:]])


class Passwords:
    """The passwords to redact in a run, collected from its input documents."""

    def __init__(self, *documents: Any) -> None:
        self._known: set[str] = set()
        self._names = ""
        self._long: list[str] = []
        """The long passwords in order, to find those that begin with a text."""
        self._parts = _Index(PART_LENGTH_MIN)
        self._words = _Index(WORD_LENGTH_MIN)
        self._secret_names: set[str] = set()
        self._settings: set[str] = set()
        """The values of Secrets that are no credentials, such as host names. They stay readable."""
        self._credentials: set[str] = set()
        """The other values of Secrets."""
        self._doubtful: set[str] = set()
        self.learn(*documents)

    @property
    def _spares(self) -> Spares | None:
        return self._is_spared

    def _is_spared(self, place: Place) -> bool:
        reading = reading_of(place, self._secret_names)
        if reading is Reading.DOUBTFUL:
            self._doubtful.add(place.value)
        return reading in (Reading.CODE, Reading.REFERENCE)

    @property
    def count(self) -> int:
        """How many passwords are known. It never decreases."""
        return len(self._known)

    def _learn_secrets(self, documents: Any) -> Any:
        """Learn the values of the Secrets in these documents, and return what is left to search."""
        self._secret_names.update(redaction.secret_names_in(documents))
        for key, value in redaction.secret_entries_in(documents):
            if redaction.is_setting(key, value):
                self._settings.add(value)
                continue
            self._credentials.add(value)
            self._note(value)
            if (
                len(value) <= LENGTH_MAX
                and not PEM_LINE.search(value)
                and not ENCODED.fullmatch(value)
            ):
                for word in redaction.keys_within(value):
                    self._add(word)
        return redaction.without_secret_entries(documents)

    def learn(self, *documents: Any) -> None:
        """Collect more passwords to hide from these scenarios, objects, variables or strings."""
        for document in self._learn_secrets(documents):
            replace_in_data(document, self._note, spares=self._spares)
            for name in names_in(document):
                if name not in self._names:
                    self._names += f"{name}\0"

    def _note(self, password: str) -> str:
        if password not in self._known:
            # A Secret may hold a URL, a whole configuration file, or a key of many lines.
            lines = re.findall(r"(?m)^(\S{16,})\r?$", password)
            for each in (password, password.strip(), unquote(password), *lines):
                self._add(each)
            if len(password) <= LENGTH_MAX:
                replace_in_text(PEM_LINE.sub("", password), self._note, spares=self._spares)
        return password

    def _add(self, password: str) -> None:
        if password in self._known or len(password) > LENGTH_MAX:
            return
        self._known.add(password)
        if not _is_searchable(password):
            return
        if len(password) < PART_LENGTH_MIN:
            self._words.add(password, _spellings(password))
        else:
            insort(self._long, password)
            self._parts.add(password, self._long_spellings(password))

    def _long_spellings(self, password: str) -> Iterable[str]:
        return (*_spellings(password), *_within_base64(password), *_rarer_spellings(password))

    def hide(self, text: str) -> str:
        """The text without these passwords."""
        if not self._known:
            return text
        if len(self._known) > FEW or any(each in text for each in self._known):
            text = replace_in_text(text, lambda found: HIDDEN if found in self._known else found)
        parts = self._hide_long(text).split(HIDDEN)
        return HIDDEN.join(self._words.hide(each, self._names, only_words=True) for each in parts)

    def _hide_long(self, text: str) -> str:
        if not self._parts.starts(text):
            return text
        text = self._parts.hide(text, self._names)
        return "".join(map(self._hide_cut_off, re.split(r"(?<=\.\.\.)", text)))

    def _hide_cut_off(self, text: str) -> str:
        """Hide the start of a password at the end of a text, as long lines are cut off."""
        for start in self._parts.starts(text):
            rest = text[start : start + 2 * LENGTH_MAX].rstrip(".'\"")
            at = bisect_left(self._long, rest)
            while at < len(self._long) and self._long[at].startswith(rest):
                if self._long[at] not in self._names:
                    return text[:start] + HIDDEN
                at += 1
        return text

    def hide_document(self, document: Any) -> Any:
        """A copy of a scenario, or of a part of one, without any password."""
        return self._redact(document, self._ambiguous(), ())

    def hide_in_file(self, document: Any) -> Any:
        """Like `hide_document`, for a file that is to run again, with `DOUBTFUL` marks.

        Other objects keep the settings that a Secret also has, such as a host name.
        """
        spared = self._ambiguous() | (self._settings - self._credentials)
        return self._redact(document, spared, self._doubtful)

    def secret_values_in(self, text: str) -> list[int]:
        """Return the offset of the first occurrence of each Secret value that a text still has."""
        values = {value.strip() for value in self._settings | self._credentials}
        matches = (
            re.search(rf"(?<![\w-]){re.escape(value)}(?![\w-]|:\s)", text)
            for value in values - redaction.SWITCHES
            if value in text and _is_searchable(value)
        )
        return sorted(match.start() for match in matches if match)

    def _ambiguous(self) -> set[str]:
        """Return the passwords that are also names or switches, which objects need to work."""
        names = {word for word in self._known if word.strip() in self._names}
        return {name for name in names if not redaction.looks_random(name)} | redaction.SWITCHES

    def _redact(self, document: Any, spared: set[str], doubtful: Container[str]) -> Any:
        ordinary = set(filter(redaction.is_ordinary, self._known))
        # If a doubtful value is in fact a variable, its other uses must survive.
        unsure = (self._doubtful & self._known) - self._credentials
        ordinary.update(word for word in unsure if re.fullmatch(r"[A-Za-z_.]+", word))
        indistinct = spared | ordinary

        def hide_distinctive(text: str) -> str:
            text = self._parts.hide(text, indistinct)
            return self._words.hide(text, indistinct, only_words=True)

        def mark(password: str) -> str:
            is_doubtful = password in doubtful and password not in self._credentials
            return password and (DOUBTFUL if is_doubtful else HIDDEN)

        words = filter(_is_searchable, ordinary - spared)
        spellings = frozenset(form for word in words for form in _spellings(word))
        hidden = replace_in_data(document, mark, spares=self._spares)
        return redaction.Redactor(hide_distinctive, spellings).redact(hidden)

    def hide_data(self, value: Any) -> Any:
        """A copy without the long passwords, which cannot be taken for anything else in it."""
        return _map_texts(value, self._hide_long)

    def hide_record(self, record: r.Record) -> r.Record:
        """The record without these passwords. The documents of a `Run` are left to its maker."""
        if not self._known or type(record) is r.WatchEvent:
            return record
        if type(record) is r.Op and record.failure in (None, Failure.NOT_SENT):
            return record
        changed: dict[str, Any] = {}
        for field, value in zip(record._fields, record, strict=True):
            if field in PROSE or (field == "reason" and type(record) is HistoryDoubted):
                changed[field] = _map_texts(value, self.hide)
            elif field in DATA.get(type(record), ()):
                changed[field] = self.hide_data(value)
        if type(record) is r.Op:
            changed["error"] = error_text(changed["error"], record.reply)
        elif type(record) is r.Probe and type(record.seen) is ErrorText:
            changed["seen"] = error_text(changed["seen"], record.seen.reply)
        return record._replace(**changed)

    def hide_stored(self, record: r.Record) -> r.Record:
        """Like `hide_record`, for a record that was written before some passwords were known."""
        if type(record) is r.Run:
            record = record._replace(scenario=self.hide_data(record.scenario))
        return self.hide_record(record)

    def digest_data(self, value: Any) -> Any:
        """Like `hide_data`, but different passwords stay different, as digests."""
        return _map_texts(value, lambda text: self._parts.hide(text, self._names, mark=digest_of))


class HashedPasswords(Passwords):
    """Hides passwords for the hash that identifies a saved search, which must never change.

    Unlike `Passwords`, it also hides code and references that look like passwords.
    """

    @property
    def _spares(self) -> None:
        return None

    def _learn_secrets(self, documents: Any) -> Any:
        return documents

    def _long_spellings(self, password: str) -> Iterable[str]:
        return (*_spellings(password), *_within_base64(password))

    def hide_document(self, document: Any) -> Any:
        return _map_texts(replace_in_data(document, lambda _: HIDDEN), self.hide)


def digest_of(value: str) -> str:
    """Return what stands for a value of a Secret where runs are compared."""
    return f"sha256:{hashlib.sha256(value.encode(errors='replace')).hexdigest()[:12]}"


def _is_searchable(password: str) -> bool:
    return len(password.strip()) >= WORD_LENGTH_MIN and not QUANTITY.fullmatch(password)


def _map_texts(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return change(value)
    if isinstance(value, Mapping):
        return {key: _map_texts(each, change) for key, each in value.items()}
    if isinstance(value, list | tuple):
        items = [_map_texts(each, change) for each in value]
        return items if isinstance(value, list) else tuple(items)
    return value


def _spellings(password: str) -> Iterator[str]:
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


def _within_base64(password: str) -> Iterator[str]:
    """Yield a password's base64 encoding at each of the three alignments within a longer text."""
    data = password.encode(errors="replace")
    for offset, first in enumerate((0, 2, 3)):
        yield base64.b64encode(bytes(offset) + data).decode()[first : (offset + len(data)) * 4 // 3]
