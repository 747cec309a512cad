"""Finds the passwords in tables, beside a label or below a heading. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from k8slite.lab.journal.secrets import vocabulary
from k8slite.lab.journal.secrets.extent import Span
from k8slite.lab.journal.secrets.passwords import is_password_name

LINE: Final = re.compile(r"[^\r\n]+")
CELL: Final = re.compile(r"[^\s|│┃║]+(?: [^\s|│┃║]+)*")
"""Matches words with single spaces between them. A bar or any other space ends a cell."""
RULE: Final = re.compile(r"[\W_]+")
"""Matches the line below the headings."""
WORDS: Final = re.compile(r"[A-Za-z_ -]+")
AMOUNT: Final = re.compile(r"[\d./]{1,5}|(?:[\d.]+[a-zµ%]{1,2})+|\d+ \w+")


def table_spans(text: str) -> Iterator[Span]:
    """Yield the cells of a text's tables that are labelled as passwords."""
    headings: list[re.Match[str]] = []
    for line in LINE.finditer(text):
        if RULE.fullmatch(line[0]):
            continue
        cells = list(CELL.finditer(text, *line.span()))
        if len(cells) > 1 and all(map(_is_words, cells)):
            if any(map(_is_label, cells)):
                headings = cells
                continue
        elif len(cells) != len(headings):
            headings = []
        pairs = zip(headings, cells, strict=True) if len(cells) == len(headings) else ()
        for label, cell in (*pairs, *pairwise(cells)):
            if _is_label(label) and not _is_words(cell) and not AMOUNT.fullmatch(cell[0]):
                yield cell.span()


def _is_label(cell: re.Match[str]) -> bool:
    label = cell[0].strip("[]\"'")
    return label.lower() != "pass" and is_password_name(label)  # that is a test's result


def _is_words(cell: re.Match[str]) -> bool:
    """Whether a cell reads like a heading, a state or a sentence, and so not like a password."""
    words = cell[0]
    if " " in words:
        return True
    is_plain = words.islower() or words.isupper() or words.istitle()
    return bool(WORDS.fullmatch(words)) and (is_plain or vocabulary.is_wording(words))
