"""Writes the reference of both commands from their parsers, as Markdown. Pure."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator

__all__ = ["reference"]

INTRODUCTION = """\
# Command reference

Every command and flag of `k8slite` and `raftkv`. `make docs` writes this page from the parsers.
`--help` shows the same for one command, with examples.
"""


def reference(*programs: argparse.ArgumentParser) -> str:
    """The page: a table of commands for each program, then a section for each command."""
    parts = [INTRODUCTION]
    for program in programs:
        commands = list(_commands(program, program.prog))
        rows = [f"| [{name}](#{_anchor(name)}) | {_cell(text)} |" for name, text, _ in commands]
        parts.append(f"## {program.prog}\n")
        parts.append("\n".join(["| Command | Purpose |", "|---|---|", *rows, ""]))
        parts += [_section(*command) for command in commands]
    return "\n".join(parts)


def _commands(
    parser: argparse.ArgumentParser, prefix: str
) -> Iterator[tuple[str, str, argparse.ArgumentParser]]:
    """The name, purpose and parser of each command that can be run."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for choice in action._choices_actions:
                child, name = action.choices[choice.dest], f"{prefix} {choice.dest}"
                if deferred := child.get_default("full_parser"):  # Its flags are imported late.
                    child = deferred()
                yield from list(_commands(child, name)) or [(name, choice.help or "", child)]


def _section(name: str, purpose: str, parser: argparse.ArgumentParser) -> str:
    rows = [
        f"| `{_cell(_spelling(action), code=True)}` | {_cell(_help(action))} |"
        for action in parser._actions
        if action.help != argparse.SUPPRESS and not isinstance(action, argparse._HelpAction)
    ]
    summary = (parser.description or purpose).strip().partition("\n\n")[0]
    table = ["| Argument | Meaning |", "|---|---|", *rows, ""] if rows else []
    return "\n".join([f"### {name}", "", _cell(summary), "", *table]).rstrip() + "\n"


def _spelling(action: argparse.Action) -> str:
    value = action.metavar or ("|".join(map(str, action.choices or ())) or action.dest.upper())
    shown = value if isinstance(value, str) else " ".join(value)
    forms: dict[object, str] = {0: "", "?": f"[{shown}]", "*": f"[{shown}...]", "+": f"{shown}..."}
    return f"{', '.join(action.option_strings)} {forms.get(action.nargs, shown)}".strip()


def _help(action: argparse.Action) -> str:
    choices = ", ".join(map(str, action.choices or ()))
    return (action.help or "") % {**vars(action), "choices": choices}


def _cell(text: str, *, code: bool = False) -> str:
    line = " ".join(text.split()).replace("|", "\\|")
    return line if code else re.sub(r"(`[^`]*`)|([<*])", lambda m: m[1] or f"\\{m[2]}", line)


def _anchor(name: str) -> str:
    return name.replace(" ", "-")
