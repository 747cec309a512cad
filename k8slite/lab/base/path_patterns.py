"""Patterns for the paths of a program's files, whose names may differ from run to run. Pure.

The tracer of pods imports this, so it needs only the standard library.
"""

from __future__ import annotations

import fnmatch
import functools
import re
from typing import Final

NUMBER: Final = r"(?:(?=\w*\d)\w+|[a-fA-F#]+)"
"""What `#` matches: a decimal or hexadecimal number, or a word with a digit in it."""
WORD: Final = re.compile(r"\w+")
COUNTED: Final = re.compile(r"([A-Za-z_]*[G-Zg-z_])\d+")
"""A word such as `segment_12`, of which only the end varies."""
RANDOM_LETTERS_MIN: Final = 6
RANDOM_LETTERS_MAX: Final = 8
"""The lengths of the random parts that mkstemp and Python's tempfile put into a name."""


def matches(pattern: str, path: str) -> bool:
    """Whether a path fits a pattern of the shell, in which `#` also stands for a number.

    A pattern without a leading slash may begin at any directory.
    """
    return _compiled(pattern).match(path) is not None


@functools.lru_cache(maxsize=1024)
def _compiled(pattern: str) -> re.Pattern[str]:
    start = "" if pattern.startswith("/") else "(?s:.*/)?"
    return re.compile(start + fnmatch.translate(pattern).replace(r"\#", NUMBER))


@functools.lru_cache(maxsize=1024)
def masked(path: str, is_temporary: bool = False) -> str:
    """A pattern for a path and for those that differ from it only in their numbers.

    `is_temporary`: the file was created as mkstemp does it, so its name has random letters.
    """
    path = "".join(each if each.isprintable() and each != "[" else "?" for each in path)
    directory, slash, name = path.rpartition("/")
    if is_temporary:
        name = _without_random_letters(name)
    return WORD.sub(_without_number, directory + slash + name)


def _without_number(word: re.Match[str]) -> str:
    if counted := COUNTED.fullmatch(word[0]):
        return f"{counted[1]}#"
    return "#" if any(each.isdigit() for each in word[0]) else word[0]


def _without_random_letters(name: str) -> str:
    words = [each for each in WORD.finditer(name) if len(each[0]) >= RANDOM_LETTERS_MIN]
    if not words or words[-1][0][-RANDOM_LETTERS_MIN:].isdigit():
        return name  # Go and Java use a number, whose length varies
    end = words[-1].end()
    start = max(words[-1].start(), end - RANDOM_LETTERS_MAX)
    return name[:start] + "?" * (end - start) + name[end:]


def short_name(pattern: str) -> str:
    """The last part of a pattern as a sentence shows it, with `*` for all that varies."""
    parts = re.sub(r"[#?]+", "*", pattern).split("/")
    has_letters = any(each.isalpha() for each in parts[-1])
    return parts[-1] if has_letters else "/".join(parts[-2:])
