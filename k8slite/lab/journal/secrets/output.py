"""Hides passwords in logs and error messages by where they stand, whatever their value.

Some places are certain, such as a URL or `password=`. Others also occur in sentences, as in
"wrong password: try again" and "use --password or --user", so there the value decides.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from k8slite.lab.journal.secrets import vocabulary
from k8slite.lab.journal.secrets.extent import Span, value_spans
from k8slite.lab.journal.secrets.formats import format_matches
from k8slite.lab.journal.secrets.literals import STOP_WORD
from k8slite.lab.journal.secrets.passwords import (
    CODE_PLACES,
    DELIMITED_PLACES,
    HIDDEN,
    LEAD_INS,
    NO_PASSWORD,
    PASSWORD_NAME,
    SECRET_VARIABLE,
    span_of,
)
from k8slite.lab.journal.secrets.tables import table_spans

HINT: Final = re.compile(
    r"""pass|pw|secret|token|credential|auth|key|bearer|cookie|identified|user|sqlplus|salt|pepper"""
    r"""|@|[ "']-[apu]|:[*\d]+:[\w.*-]+:|"[ \t]+\""""
)
"""Every place contains one of these in lower case, so most lines need no further search."""
NAME: Final = re.compile(PASSWORD_NAME, re.IGNORECASE)
"""Patterns that embed `PASSWORD_NAME` are slow, and are skipped if this one finds nothing."""
_LIST: Final = r"""\\?["']?: *\[\\?["']?"""
"""Stands between the name of a header and its value, if that is printed as a list."""
OUTPUT_PLACES: Final = (
    re.compile(r"""(?i)\bpassword(?: is)? +((?=[^\s\d]*\d)(?=[\d\W]*[a-z])[^\s"']\S{5,})"""),
    re.compile(rf"""(?i)\b(?:authorization|cookie){_LIST}(?!basic |bearer )([^\n"'\\\]]+)"""),
    re.compile(rf"""(?i)\bauthorization{_LIST}basic +([\w.~+/=-]+)"""),
    re.compile(rf"""(?i)\(b?["'][\w-]{{0,40}}?{PASSWORD_NAME}["'], b?["']([^\n"']+)["']\)"""),
)
VARIABLE: Final = re.compile(rf"""\b{SECRET_VARIABLE}["']?[=:] ?["']?([\w+/=:-]+)""")
_ITEM: Final = r"""\\?"[^"\n]*"|'[^'\n]*'"""
PRINTED_LIST: Final = re.compile(rf"(?:{_ITEM})(?:,? ?[bu]?(?:{_ITEM}))+")
"""Matches the arguments of a command, as Python, JSON and Go print them."""
MASK: Final = re.compile(
    r"(?i)\W{0,2}|\*+|x{3,}|<[a-z_ -]+>|\[?(?:redacted|filtered|masked)\]?|null|none|nil|yes|no"
    r"|realm=.*|true|false|%[sv]|sha256:[0-9a-f]{12}|(?-i:VALUE)"
)
"""Matches what programs print in place of a password, and our own digests and placeholders."""
KEY: Final = re.compile(r"""([\w.-]+)\W*$""")
VAGUE_KEY: Final = re.compile(r"(?i)pass|secret|token|credentials?")
"""These words also label counters and objects, as in `token=7` and `secret: db-login`."""
COUNTER_KEY: Final = re.compile(
    r"(?i)(?!.*(?:auth|access|api|secret|session|bearer|refresh|otp|admin|root)).*token"
    r"|(?:has|use|require|num|max|with)[-_.]\w+|passwords|(?:first|second|next|last)[-_]pass"
)
REFERENCE: Final = re.compile(
    r"\$\{\w+(?:\}|:?[-?=])|\$\((?:[\w.-]+[ )]|[\w.-]+$|<)|\$\{\{|(?!\$[({])"
)
"""Tells `${NAME}` and `$(command)` from a generated password that only begins like them."""
FLAG_PROSE: Final = re.compile(r"flag|option|argument|requires|needs|instead|on")
SENTENCE: Final = re.compile(r":? (?!(?:for|on|at|as|to|from|with|and|in) )[a-z]+(?![\w=:])")
"""Matches the rest of a sentence after its first word, unlike `for user app` or `user: app`."""


class Candidate(NamedTuple):
    """A value that stands where a password may."""

    text: str
    start: int
    end: int
    is_certain: bool = False

    @property
    def value(self) -> str:
        return self.text[self.start : self.end]

    @property
    def word(self) -> str:
        """The value without the punctuation of a sentence around it."""
        return self.value.rstrip(".,:;!?)]}`").lstrip("(`")

    @property
    def before(self) -> str:
        return self.text[max(0, self.start - 100) : self.start]


def hide_by_place(text: str, known: Container[str], names: str, *, is_ours: bool = False) -> str:
    """Return the text without the values that stand where a password does.

    `known` are the known passwords. `names` has the names of objects, each between zero bytes.
    `is_ours` says that the text is one of our messages, in which a word continues the sentence.
    """
    kept: list[str] = []
    done = 0
    for found in _candidates(text):
        is_known = found.word in known and not STOP_WORD.fullmatch(found.word)
        if found.is_certain or is_known or not _is_prose(found, names, is_ours=is_ours):
            if found.start >= done:
                kept += text[done : found.start], HIDDEN
            done = max(done, found.end)
    return "".join([*kept, text[done:]])


@lru_cache(maxsize=256)
def _candidates(text: str) -> list[Candidate]:
    """Find the places from left to right. A load repeats one error many times a second."""
    if not HINT.search(text.lower()):
        return []
    found = [Candidate(text, *span_of(match), is_certain=True) for match in format_matches(text)]
    spans = (*_spans(text), *_spans_in_lists(text), *table_spans(text))
    found += (Candidate(text, *span) for span in spans)
    return sorted(candidate for candidate in found if not _is_harmless(candidate))


def _spans(text: str) -> Iterator[Span]:
    has_name = bool(NAME.search(text))

    def is_possible(pattern: re.Pattern[str]) -> bool:
        return has_name or PASSWORD_NAME not in pattern.pattern

    for pattern in filter(is_possible, LEAD_INS):
        for lead_in in pattern.finditer(text):
            yield from value_spans(text, lead_in.end())
    for place in filter(is_possible, (*DELIMITED_PLACES, *CODE_PLACES, *OUTPUT_PLACES)):
        # The value of a header that is printed as a list ends with that list.
        yield from (span_of(m) for m in place.finditer(text) if not _is_header_list(m))
    yield from (m.span(1) for m in VARIABLE.finditer(text) if vocabulary.is_generated(m[1]))


def _is_header_list(match: re.Match[str]) -> bool:
    return match.re in DELIMITED_PLACES and match[1].startswith("[")


def _spans_in_lists(text: str) -> Iterator[Span]:
    """Find the passwords in a command that is printed as a list, by reading it as a line."""
    for printed in PRINTED_LIST.finditer(text):
        words, offset = printed[0], printed.start()
        if not HINT.search(words.lower()):  # a line of JSON has a "list" between any two fields
            continue
        items = [_inside(item) for item in re.finditer(_ITEM, words)]
        line = [" "] * len(words)
        for start, end in items:
            line[start:end] = words[start:end]
        for start, _ in _spans("".join(line)):
            for first, end in items:
                if first <= start < end and re.fullmatch(r"|-\S+|[\w.@-]+:", words[first:start]):
                    yield offset + start, offset + end


def _inside(item: re.Match[str]) -> Span:
    width = 2 if item[0].startswith("\\") else 1
    return item.start() + width, item.end() - width


def _is_harmless(found: Candidate) -> bool:
    """Whether the value is a mask, a variable, or a token that is no credential."""
    if MASK.fullmatch(found.value) or MASK.fullmatch(found.word):
        return True
    if found.text.startswith("[hidden", found.start) or found.value == "hidden":
        return True
    is_reference = NO_PASSWORD.fullmatch(found.word) and REFERENCE.match(found.value)
    return bool(is_reference or vocabulary.PUBLIC_TOKEN.search(found.before))


def _is_prose(found: Candidate, names: str, *, is_ours: bool) -> bool:
    """Whether the value after a name such as `password` is a word, a count or an object's name."""
    text, word, before = found.text, found.word, found.before
    key = match[1] if (match := KEY.search(before)) else ""
    is_name = f"\0{word.rpartition('/')[2]}\0" in names
    if (VAGUE_KEY.fullmatch(key) or COUNTER_KEY.fullmatch(key)) and re.fullmatch(
        r"-?\d{1,19}", word
    ):
        return len(word) <= 12 or key.lower().endswith("token")
    is_name = is_name or text.startswith(" not found", found.end)
    if is_name and key.lower().endswith(("secret", "credentials")):
        return True
    if not before.endswith((" ", "\t")) or before.rstrip().endswith("="):
        return False
    first = word.partition(" ")[0].rstrip(":,")
    if key in ("PASS", "pass") or STOP_WORD.fullmatch(first):
        return True
    after = text[found.start + len(word) : found.end + 40]
    goes_on = " " in word or re.match(r"[.,:;]? [A-Za-z(\"'`]", after)
    if f"\0{key}\0" in names and (goes_on or "-" in key):
        return True  # a sentence about an object or a check, such as `vault-token`
    if key.startswith("-") and not is_ours:
        return bool(goes_on and FLAG_PROSE.fullmatch(first))
    if vocabulary.COMPLAINT.fullmatch(first):
        return bool(goes_on) or first != "secret"
    if not vocabulary.is_wording(first) or (is_ours and key.startswith("-") and not goes_on):
        return False
    if is_ours:
        return bool(goes_on) or first.isupper() or bool(VAGUE_KEY.fullmatch(key))
    # In `cannot renew token: lease was revoked`, there are sentences on both sides of the colon.
    is_after_sentence = re.search(r"[a-z] [a-z]+: $", before)
    return bool(is_after_sentence and first.islower() and SENTENCE.match(after))
