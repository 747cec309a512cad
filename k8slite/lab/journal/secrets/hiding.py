"""Redacts passwords from records and other text.

A program's text is redacted in full (`hide`): a password is hidden by where it stands
(`output.py`), and once it is known, also anywhere else. That happens where the text enters a
record, or one of our sentences (`foreign.py`).

Our own sentences keep their words, even if a Secret has the same word (`hide_in_message`). They
lose only what cannot be ours, in case they quote something that was not known when it entered.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Container, Mapping
from functools import cache
from typing import Any, Final

from k8slite.lab.journal import records as r
from k8slite.lab.journal.application_records import HistoryDoubted
from k8slite.lab.journal.cluster_records import LogLine
from k8slite.lab.journal.log_patterns import SEARCHED
from k8slite.lab.journal.replies import ErrorText, Failure, error_text
from k8slite.lab.journal.secrets import redaction, vocabulary
from k8slite.lab.journal.secrets.decoding import ENCODED, encoded_passwords
from k8slite.lab.journal.secrets.known import (
    LENGTH_MAX,
    PEM_LINE,
    Keeps,
    Known,
    is_searchable,
    map_texts,
    spellings_of,
)
from k8slite.lab.journal.secrets.literals import Reading, reading_of
from k8slite.lab.journal.secrets.output import hide_by_place
from k8slite.lab.journal.secrets.passwords import HIDDEN, Place, names_in, replace_in_data

DOUBTFUL: Final = "[hidden?]"
"""Marks a hidden value that may have been code or a name, until its line has been noted."""
PENDING: Final = "\uffff"
"""Stands for a known password while places are searched, since it may be part of a longer one."""
CUT_LENGTH_MIN: Final = 200
"""A text of this length may have been cut off without an ellipsis, as log lines are."""
COLOUR: Final = re.compile(r"\x1b\[[0-9;]*m")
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
ELLIPSIS: Final = re.compile(r"(?<=\.\.\.)")
QUOTATION: Final = re.compile(r"""("[^"\n]*"|(?<!\w)'[^'\n]*'(?!\w))""")
"""Our sentences put quotation marks only around the values of others."""
PROGRAM_SOURCE: Final = re.compile(r".*/.*|command|operator")
"""Matches the sources of log lines other than k8slite's own components."""


class _Public:
    """Contains the values that must stay readable, because they are parts of names."""

    def __init__(self) -> None:
        self.names = "\0"
        """All names, each between zero bytes."""
        self._added: set[str] = set()

    def add(self, name: str) -> None:
        if name not in self._added:
            self._added.add(name)
            self.names += f"{name}\0"

    def __contains__(self, value: object) -> bool:
        return str(value).strip() in self.names


class Passwords:
    """The passwords to redact in a run, collected from its input documents."""

    def __init__(self, *documents: Any) -> None:
        self._known = Known(self._is_spared)
        self._public = _Public()
        self._secret_names: set[str] = set()
        self._settings: set[str] = set()
        """The values of Secrets that are no credentials, such as host names. They stay readable."""
        self._credentials: set[str] = set()
        """The other values of Secrets."""
        self._doubtful: set[str] = set()
        self._marks: dict[str, str] = {}
        """What stands for each password in data."""
        self.learn(*documents)

    def _is_spared(self, place: Place) -> bool:
        reading = reading_of(place, self._secret_names)
        if reading is Reading.DOUBTFUL:
            self._doubtful.add(place.value)
        return reading in (Reading.CODE, Reading.REFERENCE)

    @property
    def count(self) -> int:
        """How many passwords are known. It never decreases."""
        return len(self._known.values)

    def learn(self, *documents: Any) -> None:
        """Collect more passwords to hide from these scenarios, objects, variables or strings."""
        documents = redaction.without_schemas(documents)
        self._secret_names.update(redaction.secret_names_in(documents))
        for key, value in redaction.secret_entries_in(documents):
            self._learn_secret_entry(key, value)
        for document in redaction.without_secret_entries(documents):
            replace_in_data(document, self._known.note, spares=self._is_spared)
            for name in (*names_in(document), *redaction.settings_in(document)):
                self._public.add(name)

    def _learn_secret_entry(self, key: str, value: str) -> None:
        if redaction.is_setting(key, value):
            self._settings.add(value)
            return
        self._credentials.add(value)
        self._known.note(value)
        for password in encoded_passwords(f"{key}={value}"):
            self._known.note(password)
        if len(value) <= LENGTH_MAX and not PEM_LINE.search(value) and not ENCODED.fullmatch(value):
            for word in redaction.keys_within(value):
                self._known.add(word)

    def hide(self, text: str) -> str:
        """A program's text without these passwords, and without any value in a password's place."""
        plain = COLOUR.sub("", text)
        # A logger may colour a key, so that its code stands between the key and the value.
        if plain != text and (hidden := self.hide(plain)) != plain:
            return hidden
        return self._hide(text, is_ours=False)

    def hide_in_message(self, text: str) -> str:
        """One of our messages without the passwords that it quotes. Its own words stay."""
        return self._hide(COLOUR.sub("", text), is_ours=True)

    def _hide(self, text: str, *, is_ours: bool) -> str:
        known, public = self._known, self._public
        keeps = _is_own_wording if is_ours else _is_searched_wording
        if known.parts.starts(text):
            text = known.parts.hide(text, public, mark=lambda _: PENDING, keeps=keeps)
            text = "".join(self._hide_cut_off(part, keeps) for part in ELLIPSIS.split(text))
        text = known.words.hide(text, public, only_words=True, mark=lambda _: PENDING, keeps=keeps)
        text = hide_by_place(text, known.values, public.names, is_ours=is_ours)
        return text.replace(PENDING, HIDDEN)

    def _hide_cut_off(self, text: str, keeps: Keeps) -> str:
        """Hide the start of a password at the end of a text that was cut off."""
        if not text.endswith("...") and len(text) < CUT_LENGTH_MIN:
            return text
        start = self._known.cut_off_at(text, self._public)
        end = len(text.rstrip(".'\""))
        if start is None or text[start:end] in self._public or keeps(text, start, end):
            return text
        return text[:start] + PENDING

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
            if value in text and is_searchable(value)
        )
        return sorted(match.start() for match in matches if match)

    def _ambiguous(self) -> set[str]:
        """Return the passwords that are also names or switches, which objects need to work."""
        names = {word for word in self._known.values if word.strip() in self._public.names}
        return {name for name in names if not redaction.looks_random(name)} | redaction.SWITCHES

    def _redact(self, document: Any, spared: set[str], doubtful: Container[str]) -> Any:
        ordinary = set(filter(redaction.is_ordinary, self._known.values))
        # If a doubtful value is in fact a variable, its other uses must survive.
        unsure = (self._doubtful & self._known.values) - self._credentials
        ordinary.update(word for word in unsure if re.fullmatch(r"[A-Za-z_.]+", word))
        indistinct = spared | ordinary

        def hide_distinctive(text: str) -> str:
            text = self._known.parts.hide(text, indistinct)
            return self._known.words.hide(text, indistinct, only_words=True)

        def mark(password: str) -> str:
            is_doubtful = password in doubtful and password not in self._credentials
            return password and (DOUBTFUL if is_doubtful else HIDDEN)

        words = filter(is_searchable, ordinary - spared)
        spellings = frozenset(form for word in words for form in spellings_of(word))
        hidden = replace_in_data(document, mark, spares=self._is_spared)
        return redaction.Redactor(hide_distinctive, spellings).redact(hidden)

    def hide_data(self, value: Any) -> Any:
        """A copy without the long passwords, in which different values stay different."""
        return map_texts(value, self._hide_in_data)

    def _hide_in_data(self, text: str) -> str:
        return self._known.parts.hide(text, self._public, mark=self._mark_of)

    def _hide_in_fields(self, value: Any, field: str = "") -> Any:
        """Like `hide_data`, for data in our own formats, whose keywords checkers read."""
        if isinstance(value, Mapping):
            return {key: self._hide_in_fields(item, str(key)) for key, item in value.items()}
        if isinstance(value, list):
            return [self._hide_in_fields(item, field) for item in value]
        is_keyword = redaction.KEYWORD_KEY.fullmatch(field) and vocabulary.is_wording(str(value))
        return value if is_keyword else self.hide_data(value)

    def _mark_of(self, password: str) -> str:
        number = len(self._marks) + 1
        return self._marks.setdefault(password, HIDDEN if number == 1 else f"[hidden {number}]")

    def hide_record(self, record: r.Record) -> r.Record:
        """The record without passwords. The documents of a `Run` are left to its maker."""
        if type(record) is r.Op and record.failure in (None, Failure.NOT_SENT):
            return record
        prose = _prose_fields(record._fields, type(record) is HistoryDoubted)
        data = DATA.get(type(record), ()) if self._known.values else ()
        if not prose and not data:
            return record
        hide = self.hide if _is_foreign(record) else self.hide_in_message
        changed = {field: map_texts(getattr(record, field), hide) for field in prose}
        changed |= {field: self._hide_in_fields(getattr(record, field)) for field in data}
        if all(getattr(record, field) == value for field, value in changed.items()):
            return record
        if type(record) is r.Op:
            changed["error"] = error_text(changed["error"], record.reply)
        elif type(record) is r.Probe and type(record.seen) is ErrorText:
            changed["seen"] = error_text(changed["seen"], record.seen.reply)
        return record._replace(**changed)

    def hide_stored(self, record: r.Record) -> r.Record:
        """Like `hide_record`, for a record that was written before some passwords were known."""
        if type(record) is r.Run:
            record = record._replace(scenario=self._hide_in_fields(record.scenario))
        return self.hide_record(record)

    def digest_data(self, value: Any) -> Any:
        """Like `hide_data`, but with digests, which are the same in every run."""
        parts = self._known.parts
        return map_texts(value, lambda text: parts.hide(text, self._public, mark=digest_of))


def _is_foreign(record: r.Record) -> bool:
    """Whether all the text of a record is a program's."""
    return type(record) is LogLine and bool(PROGRAM_SOURCE.fullmatch(record.source))


def _is_own_wording(message: str, start: int, end: int) -> bool:
    return vocabulary.is_wording(message[start:end]) and not _within(QUOTATION, message, start, end)


def _is_searched_wording(text: str, start: int, end: int) -> bool:
    is_wording = vocabulary.is_wording(text[start:end])
    return is_wording and any(_within(pattern, text, start, end) for pattern in SEARCHED)


def _within(pattern: re.Pattern[str], text: str, start: int, end: int) -> bool:
    return any(found.start() <= start and end <= found.end() for found in pattern.finditer(text))


@cache
def _prose_fields(fields: tuple[str, ...], has_prose_reason: bool) -> list[str]:
    """Select the fields of a record that have sentences or a program's output."""
    return [field for field in fields if field in PROSE or (has_prose_reason and field == "reason")]


def digest_of(value: str) -> str:
    """Return what stands for a value of a Secret where runs are compared."""
    return f"sha256:{hashlib.sha256(value.encode(errors='replace')).hexdigest()[:12]}"
