"""Keeps the values of HTTP headers out of the errors that quote a scenario's text. Pure.

The text may not be valid YAML, so this goes by its layout.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from k8slite.lab.journal.secrets.passwords import HIDDEN, PUBLIC_HEADER

HEADERS: Final = re.compile(
    r"""^(?P<indent> *)headers:(?P<block>.*(?:\n(?:(?P=indent)[ -].*|\s*$))*)"""
    r"""|\bheaders["']?:\s*(?P<flow>\{[^}]*|\[[^]]*|.*)""",
    re.MULTILINE,
)
ENTRY: Final = re.compile(r"""([\w-]+)["']?[: ]\s*("[^"\n]*|'[^'\n]*|[^,}\n]*)""")
WORD: Final = re.compile(r"""[^\s"',:;{}\[\]]{4,}""")


def hide_headers(message: str, text: str) -> str:
    """Return an error's message without any word of a credential in the `headers` of this text."""
    words = set(_words_in(text))

    def hide(found: re.Match[str]) -> str:
        word = found[0].removesuffix("...")
        # Long values and long lines are cut short.
        is_cut = word != found[0] or message[found.end() :][:1] in ("", "\n")
        is_secret = word in words or (is_cut and any(each.startswith(word) for each in words))
        return HIDDEN if is_secret else found[0]

    return WORD.sub(hide, message)


def _words_in(text: str) -> Iterator[str]:
    for headers in HEADERS.finditer(text):
        for name, value in ENTRY.findall(headers["block"] or headers["flow"] or ""):
            if not PUBLIC_HEADER.fullmatch(name) and "$(" not in value:
                yield from WORD.findall(value)
