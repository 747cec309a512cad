"""Hides passwords for the hash that identifies a saved search. Pure.

The results must never change, or older searches could not be resumed. So this keeps the rules of
release 1.5, and also hides code and references that look like passwords.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from k8slite.lab.journal.secrets.known import Known, map_texts
from k8slite.lab.journal.secrets.passwords import HIDDEN, names_in, replace_in_data, replace_in_text


def hidden_for_hash(document: Any, sources: Iterable[Any]) -> Any:
    """Copy a document without the passwords that the `sources` have."""
    known = Known(None, has_all_spellings=False)
    names = ""
    for source in sources:
        replace_in_data(source, known.note)
        for name in names_in(source):
            if name not in names:
                names += f"{name}\0"

    def hide_cut_off(text: str) -> str:
        start = known.cut_off_at(text, names)
        return text if start is None else text[:start] + HIDDEN

    def hide(text: str) -> str:
        text = replace_in_text(text, lambda found: HIDDEN if found in known.values else found)
        if known.parts.starts(text):
            text = known.parts.hide(text, names)
            text = "".join(map(hide_cut_off, re.split(r"(?<=\.\.\.)", text)))
        parts = text.split(HIDDEN)
        return HIDDEN.join(known.words.hide(part, names, only_words=True) for part in parts)

    return map_texts(replace_in_data(document, lambda _: HIDDEN), hide)
