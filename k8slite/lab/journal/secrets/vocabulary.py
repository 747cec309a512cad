"""Knows the words and phrases of k8slite's own messages, and those that its checkers look for.

A Secret may hold a word such as `primary` or `postgresql`. Hiding that word everywhere would garble
our sentences and change verdicts, and the gaps would give the word away. The words are taken from
the string literals of the installed code, because any separate list would fall behind.
"""

from __future__ import annotations

import re
from functools import cache, lru_cache
from pathlib import Path
from typing import Final

PACKAGE: Final = Path(__file__).parents[3]
SOURCES: Final = ("lab/**/*.py", "cli/chaos*.py", "client/*.py", "grammar/*.py")
"""The code whose messages are redacted, because they may quote a program or a user."""
LITERAL: Final = re.compile(
    r'''#.*|\n *"""(?s:.*?)"""|"""((?s:.*?))"""|"([^"\\\n]*(?:\\.[^"\\\n]*)*)"'''
    r"""|'([^'\\\n]*(?:\\.[^'\\\n]*)*)'"""
)
"""Matches comments, docstrings and other strings. Only the other strings are captured."""
CONTINUATION: Final = re.compile(r'"(?<!"")\n *[rf]*"(?!")')
WORDS: Final = re.compile(r"[A-Za-z]+(?:[ _-][A-Za-z]+)*")


@cache
def own_text() -> str:
    """Return all messages in lower case, one in each line. The first call reads the files."""
    paths = sorted(path for pattern in SOURCES for path in PACKAGE.glob(pattern))
    source = CONTINUATION.sub("", "\n\n".join(path.read_text("utf-8") for path in paths))
    literals = "\n".join(filter(None, map("".join, LITERAL.findall(source))))
    return re.sub(r"\\[a-z]|\{\w[^{}\n]*\}", "\n", literals).lower()


@cache
def _own_words() -> frozenset[str]:
    return frozenset(re.findall("[a-z]+", own_text()))


def is_own_word(word: str) -> bool:
    """Whether a message has this word, in any case."""
    return word.isalpha() and word.lower() in _own_words()


@lru_cache(maxsize=4096)
def is_own_phrase(text: str) -> bool:
    """Whether a message contains this text, in any case."""
    return text.lower() in own_text()


def is_own(value: str) -> bool:
    """Whether a value consists of words only, and hiding it would damage a message."""
    if not WORDS.fullmatch(value):
        return False
    return is_own_word(value) or (len(value) >= 8 and is_own_phrase(value))
