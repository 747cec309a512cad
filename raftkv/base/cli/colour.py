"""Colours for terminals. NO_COLOR turns them off: https://no-color.org"""

from __future__ import annotations

import os
import sys
from typing import Final, TextIO

CODES: Final = {"red": "31", "green": "32", "yellow": "33", "dim": "2", "bold": "1"}


def colour(text: str, name: str, stream: TextIO = sys.stdout) -> str:
    """The text in a colour if the stream is a terminal that shows colours."""
    if not stream.isatty() or os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb":
        return text
    return f"\x1b[{CODES[name]}m{text}\x1b[0m"
