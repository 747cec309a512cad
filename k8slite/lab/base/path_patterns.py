"""Patterns for the paths of a program's files, whose names may differ from run to run. Pure.

The tracer of pods imports this, so it needs only the standard library.
"""

from __future__ import annotations

import fnmatch
import functools
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

NUMBER: Final = r"(?:(?=\w*\d)\w+|[a-fA-F#]+)"
"""What `#` matches: a decimal or hexadecimal number, or a word with a digit in it."""
WORD: Final = re.compile(r"\w+")
COUNTED: Final = re.compile(r"([A-Za-z_]*[G-Zg-z_])\d+")
"""A word such as `segment_12`, of which only the end varies."""
RANDOM_LETTERS_MIN: Final = 6
RANDOM_LETTERS_MAX: Final = 8
"""The lengths of the random parts that mkstemp and Python's tempfile put into a name."""
RANDOM_NAMES_MIN, SAMPLE_LETTERS_MIN = 5, 15
"""How many names of one shape, with how many varying letters, can show that those are random."""
RARE_LETTERS, RARE_SHARE_MIN = "jkqvwxyz", 0.15
"""These are 31% of random letters, and about 6% of those in words."""
NO_WORD: Final = re.compile(r"[a-z\d][A-Z]|[A-Z]{2}[a-z]|\d[a-z]|[jqxz].*[jqxz]")


def matches(pattern: str, path: str) -> bool:
    """Whether a path fits a pattern of the shell, in which `#` also stands for a number.

    A pattern without a leading slash may begin at any directory.
    """
    return _compiled(pattern).match(path) is not None


@functools.lru_cache(maxsize=1024)
def _compiled(pattern: str) -> re.Pattern[str]:
    start = "" if pattern.startswith("/") else "(?s:.*/)?"
    return re.compile(start + fnmatch.translate(pattern).replace(r"\#", NUMBER))


def glob_expression(pattern: str) -> str:
    """A regular expression for a pattern in which only `**` matches slashes."""
    wildcards = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}

    def translated(part: re.Match[str]) -> str:
        if part[0].startswith("[") and len(part[0]) > 1:
            return "(?!/)" + fnmatch.translate(part[0])[:-2]  # without its anchor
        return wildcards.get(part[0]) or re.escape(part[0])

    return re.sub(r"\*\*/?|\[!?.[^]]*]|.", translated, pattern)


@functools.lru_cache(maxsize=4096)
def masked(path: str) -> str:
    """Turn a path into a pattern that also matches paths that differ only in their numbers."""
    path = "".join(each if each.isprintable() and each != "[" else "?" for each in path)
    return WORD.sub(_without_number, path)


@functools.lru_cache(maxsize=8)
def patterns_of(
    paths: frozenset[str], temporary: frozenset[str] = frozenset()
) -> Mapping[str, str]:
    """Map each path or pattern to a pattern that masks its numbers and random characters.

    `temporary` has the paths that were created as mkstemp does it, and only once. Programs also
    create fixed names in that way, so the letters must look random too.
    """
    varying = dict(_in_random_families(paths))
    varying |= {path: found for path in paths & temporary if (found := _as_temporary(path))}
    patterns = {path: masked(varying.get(path, path)) for path in paths}
    # By chance, random letters can look like a word, and a hexadecimal number can lack digits.
    general = defaultdict[str, list[str]](list)
    for pattern in sorted(set(patterns.values()), key=lambda each: (len(each), each)):
        directory, _, name = pattern.rpartition("/")
        if set(name) & set("?#") and any(each.isalpha() for each in name):
            general[directory].append(pattern)
    for path in paths - varying.keys():
        others = general[patterns[path].rpartition("/")[0]]
        wider = (e for e in others if "?" in e or "#" not in patterns[path].rpartition("/")[2])
        patterns[path] = next((each for each in wider if matches(each, path)), patterns[path])
    return patterns


def _in_random_families(paths: Iterable[str]) -> Iterator[tuple[str, str]]:
    """The paths that differ from several others only in random letters, with their patterns."""
    families = defaultdict[object, list[str]](list)
    for path in paths:
        for word in WORD.finditer(path):
            families[path[: word.start()], len(word[0]), path[word.end() :]].append(path)
    for family in (each for each in families.values() if len(each) >= RANDOM_NAMES_MIN):
        columns = list(zip(*family, strict=True))
        pattern = "".join(each[0] if len(set(each)) == 1 else "?" for each in columns)
        varying = [set(each) for each in columns if len(set(each)) > 1]
        letters = [each.lower() for column in varying for each in column if each.isalpha()]
        rare = sum(each in RARE_LETTERS for each in letters)
        if len(letters) >= SAMPLE_LETTERS_MIN and rare >= RARE_SHARE_MIN * len(letters):
            yield from ((path, pattern) for path in family)


def _without_number(word: re.Match[str]) -> str:
    if counted := COUNTED.fullmatch(word[0]):
        return f"{counted[1]}#"
    return "#" if any(each.isdigit() for each in word[0]) else word[0]


def _as_temporary(path: str) -> str:
    """The path without the random letters of a temporary file; "" if it seems to have none."""
    for word in reversed(list(WORD.finditer(path, path.rfind("/") + 1))):
        end = word[0][-RANDOM_LETTERS_MAX:]
        if len(end) < RANDOM_LETTERS_MIN or end[-RANDOM_LETTERS_MIN:].isdigit():
            continue  # Go and Java use a number, whose length varies
        if NO_WORD.search(end) or word[0] == f"tmp{end}":
            return path[: word.end() - len(end)] + "?" * len(end) + path[word.end() :]
    return ""


def short_name(pattern: str) -> str:
    """The last part of a pattern as a sentence shows it, with `*` for all that varies."""
    parts = re.sub(r"[#?]+", "*", pattern).split("/")
    has_letters = any(each.isalpha() for each in parts[-1])
    return parts[-1] if has_letters else "/".join(parts[-2:])
