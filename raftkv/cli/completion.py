"""Implements `raftkv completion` and shell tab completion."""

from __future__ import annotations

import argparse
from typing import Any

from raftkv.base.cli import completion
from raftkv.cli import plan


def add_command(commands: Any) -> None:
    completion.add_command(commands, "raftkv")


def answer_if_asked(parser: argparse.ArgumentParser) -> None:
    """Send completions to the shell and exit, if it ran this command for tab completion."""
    if not completion.is_asked():
        return
    # `plan` and `bench` import their own parsers only when they run.
    commands: Any = next(each.choices for each in parser._actions if each.choices)
    if (called := completion.typed_command()) == "plan":
        commands["plan"] = plan.build_parser()
    elif called == "bench":
        from raftkv.bench.__main__ import build_parser

        commands["bench"] = build_parser()
    completion.answer(parser, _values)


def _values(command: str, action: argparse.Action, word: str, _: object) -> list[str] | None:
    return completion.paths(word) if command == "snapshot export" else None
