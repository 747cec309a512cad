"""The commands whose exit codes 0, 1 and 3 are verdicts, which a crash must never produce."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

INTERNAL_ERROR: Final = 4
ACTIONS: Final = ("check", "database", "leader", "operator", "report", "run", "search", "service")


def gives_verdict(words: Sequence[str]) -> bool:
    return len(words) > 1 and words[0] == "chaos" and words[1] in ACTIONS


def describe_crash(error: BaseException) -> str:
    """Say in one line what has failed, and where."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, MemoryError):
        return "out of memory, so there is no verdict: use a smaller input, or more memory"
    place = ""
    frame = error.__traceback__
    while frame:
        place = f" in {frame.tb_frame.f_code.co_filename}:{frame.tb_lineno}"
        frame = frame.tb_next
    return f"internal error{place}, so there is no verdict: {type(error).__name__}: {error}"
