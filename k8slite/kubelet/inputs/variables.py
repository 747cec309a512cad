"""Parses environment files that containers write for others (`fileKeyRef`). Pure.

A line is `NAME='any text'`; the text may span several lines. Comments start with `#`. Unquoted
values are accepted too, as in Kubernetes 1.34.
"""

from __future__ import annotations

import re
from typing import Final

_BLANK: Final = re.compile(r"(?:[ \t]*(?:#[^\n]*)?(?:\n|\Z))")
_ENTRY: Final = re.compile(
    r"""[ \t]*(?P<name>[^\s=#][^\s=]*)=
        (?:'(?P<quoted>[^']*)'|(?P<word>[^\s'"#][^\s'"]*)?)
        (?:[ \t]+\#[^\n]*|[ \t]*)(?:\n|\Z)""",
    re.VERBOSE,
)


def parse_variables(text: str) -> dict[str, str]:
    """Parse an environment file of `NAME='value'` lines.

    If a name occurs twice, the first value is used. Raises ValueError with the line number.
    """
    found: dict[str, str] = {}
    at = 0
    while at < len(text):
        blank = _BLANK.match(text, at)
        if blank is not None:
            at = blank.end()
            continue
        entry = _ENTRY.match(text, at)
        if entry is None:
            line = text.count("\n", 0, at) + 1
            raise ValueError(f"line {line}: expected NAME='value'")
        found.setdefault(entry["name"], entry["quoted"] or entry["word"] or "")
        at = entry.end()
    return found
