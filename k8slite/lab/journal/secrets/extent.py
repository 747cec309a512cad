"""Finds where the value after a name such as `password=` ends. Pure.

A generated password may contain any punctuation, so a value reaches to the next space. It ends
earlier only where the line shows that a quote, a bracket or a separator belongs to its syntax.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

Span = tuple[int, int]

CONTEXT_MAX: Final = 2000
RUN: Final = re.compile(r"\S{1,8192}")
# The groups are atomic, because early releases of Python 3.11 match possessive ones wrongly.
STRING: Final = re.compile(
    r"""(\\*)(["'])((?>(?:'"'"'|''(?=\w)|(?!\1\2)(?:\\.|[^\n]))*))\1\2"""
    r"""(?=[^\w\s]*(?:\s|$)|[\]})]*[,;&]\\*["'{\[]|[\]})]*[,;&][\w.-]{2,}[=:]|\\n|/?>)"""
)
"""Matches a quoted value, which may itself be within a string. More letters must not follow."""
STRUCTURE: Final = re.compile(
    r"""(?:[|>][-+\d]?|[{\[(]+[\]})]*,?)(?!\S)|\{\{[ .-]|\{\{\w+\}\}|[{\[]+\\*"[\w.-]+\\*":"""
    r"""|\[?\{[A-Za-z_]{3,}:|\{'\w+':|&?(?:\w+\.)?[A-Z][a-z]+(?:[A-Z][a-z]+)+\{|map\["""
    r"""|\[\d{1,3}(?:, ?\d+)*\](?!\w)"""
)
"""Matches the start of a mapping, a block, a template or a printed structure, which is no value."""
BRACED: Final = re.compile(r"\{[^}\n]+\}(?=;|\s|$)")
"""Matches a value of an ODBC connection string."""
BRACKETED: Final = re.compile(r"\[(?:(?:Bearer|Basic) )?([^\s\[\]]+)\](?=[\]}]*(?:\s|$))")
"""Matches the value of a header, as Go prints it."""
QUOTES: Final = re.compile(
    r"""(?<!\\)"(?>(?:\\.|[^"\\])*)("|\\?$)|(?<![\w\\])'(?>(?:\\.|[^'\\])*)('|\\?$)"""
)
PARAMETER: Final = re.compile(r"[&;,](?=[A-Za-z][a-z_.][\w.-]{0,38}(?: [A-Za-z]+){0,3}=)")
ASSIGNMENT: Final = re.compile(r"[a-z_]+=\w")
FIELD: Final = re.compile(r""",(?=\\*["'][\w.-]+\\*["']:|[A-Za-z][a-z]\w*[:=])""")


def value_spans(text: str, start: int) -> Iterator[Span]:
    """Yield the span of the value that begins at `start`, or of each string in a list."""
    if STRUCTURE.match(text, start) or text.startswith("[[hidden", start):
        return
    before = text[max(0, start - CONTEXT_MAX) : start].rpartition("\n")[2]
    if before.endswith("= ") and not before.endswith(" = ") and ASSIGNMENT.match(text, start):
        return  # the value is empty, as in `password= user=app`
    if text.startswith("[", start) and (items := list(_items(text, start + 1))):
        yield from items
    elif quoted := STRING.match(text, start):
        yield quoted.span(3)
    elif before.endswith("=") and (braced := BRACED.match(text, start)):
        yield braced.span()
    elif before.endswith(":") and (bracketed := BRACKETED.match(text, start)):
        yield bracketed.span(1)
    elif run := RUN.match(text, start):
        goes_on = bool(text[run.end() : run.end() + 1].strip("\r\n"))
        yield start, start + len(_bare_value(before, run[0], goes_on=goes_on))


def _items(text: str, start: int) -> Iterator[Span]:
    while item := STRING.match(text, start):
        yield item.span(3)
        start = item.end() + (2 if text.startswith(", ", item.end()) else 1)


def _bare_value(before: str, run: str, *, goes_on: bool) -> str:
    """Remove the syntax of the line from the end of a run of characters without spaces."""
    if quote := _open_quote(before):
        run = re.split(rf"\\n|(?<!\\){quote}(?=[^\w\s]*$|[\]}})]*[,;])", run, maxsplit=1)[0]
    if before.endswith("="):
        run = _before_next_parameter(before, run)
    is_in_brackets = sum(map(before.count, "{[(")) > sum(map(before.count, "}])"))
    if is_in_brackets:
        run = FIELD.split(run, maxsplit=1)[0]
        run = re.sub(r"[\]})]+[,;:.]?$", "", run)
    return re.sub(r"(?:[,;]|&&)$", "", run) if goes_on else run


def _before_next_parameter(before: str, run: str) -> str:
    """Cut `X&user=app` after the X. In a query, even `&a=1` or `&debug` is a parameter."""
    if re.search(r"\?\S*$", before) and re.search(r"[?&][\w.-]*=$", before):
        return re.split(r"&(?=[\w.-]+=|[a-z]+$)", run, maxsplit=1)[0]
    if re.search(r"; ?[\w ]*=$", before):
        return re.split(r";(?=[A-Za-z][\w.]*(?:=|$)|$)", run, maxsplit=1)[0]
    return re.split(rf"{PARAMETER.pattern}|;(?=[A-Z][a-z]+$)", run, maxsplit=1)[0]


def _open_quote(before: str) -> str:
    """Return the quotation mark of the string within which a text ends, or ""."""
    for string in QUOTES.finditer(before):
        if string[string.lastindex or 0] not in ("'", '"'):
            return string[0][0]
    return ""
