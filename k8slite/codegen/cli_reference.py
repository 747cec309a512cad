"""Generates the Markdown reference for `k8slite` and `raftkv` from their parsers (pure)."""

from __future__ import annotations

import argparse
import re
from collections import Counter
from collections.abc import Iterable, Iterator

__all__ = ["reference"]

INTRODUCTION = """\
# Command reference

Every command and flag of `k8slite` and `raftkv`. `make docs` writes this page from the parsers.
`--help` shows the same for one command, with examples.
Options that many commands share are explained once, at the top of their program's section.
"""
SHARED_COMMANDS_MIN = 5


def reference(*programs: argparse.ArgumentParser) -> str:
    """The page: for each program its commands, their shared options, and a section for each."""
    parts = [INTRODUCTION]
    for program in programs:
        commands = list(_commands(program, program.prog))
        shared = _shared_rows(parser for _, _, parser in commands)
        parts += [f"## {program.prog}\n", _index(name for name, _, _ in commands)]
        parts.append("\n".join(["| Shared option | Meaning |", "|---|---|", *shared, ""]))
        parts += [_section(*command, shared) for command in commands]
    return "\n".join(parts)


def _index(names: Iterable[str]) -> str:
    """Links to the commands, with a line for each group such as `k8slite chaos`."""
    groups: dict[str, list[str]] = {}
    for name in names:
        group, _, word = name.rpartition(" ")
        groups.setdefault(group, []).append(f"[{word}](#{name.replace(' ', '-')})")
    return "".join(f"- `{group}` {', '.join(links)}\n" for group, links in groups.items())


def _shared_rows(parsers: Iterable[argparse.ArgumentParser]) -> list[str]:
    """Find the option rows that many commands share, keeping the commonest row for each flag."""
    options = [each for parser in parsers for each in _arguments(parser) if each.option_strings]
    shared: dict[str, str] = {}
    for (spelling, row), count in Counter((_spelling(o), _row(o)) for o in options).most_common():
        if count >= SHARED_COMMANDS_MIN:
            shared.setdefault(spelling, row)
    return list(shared.values())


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


def _section(name: str, purpose: str, parser: argparse.ArgumentParser, shared: list[str]) -> str:
    summary, _, rest = (parser.description or purpose).strip().partition("\n\n")
    parts = [f"### {name}", _cell(summary)]
    arguments = _arguments(parser)
    if rest and (not summary.endswith(".") or any(each.help == "see above" for each in arguments)):
        parts.append(f"```text\n{rest}\n```")
    if rows := [_row(each) for each in arguments if _row(each) not in shared]:
        parts.append("\n".join(["| Argument | Meaning |", "|---|---|", *rows]))
    if flags := [_spelling(each).split(", ")[-1] for each in arguments if _row(each) in shared]:
        links = ", ".join(f"`{flag}`" for flag in flags)
        parts.append(f"[Shared options](#{name.split()[0]}): {links}")
    return "\n\n".join(parts) + "\n"


def _arguments(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    shown = (action for action in parser._actions if action.help != argparse.SUPPRESS)
    return [action for action in shown if not isinstance(action, argparse._HelpAction)]


def _row(action: argparse.Action) -> str:
    return f"| `{_cell(_spelling(action), code=True)}` | {_cell(_help(action))} |"


def _spelling(action: argparse.Action) -> str:
    value = action.metavar or ("|".join(map(str, action.choices or ())) or action.dest.upper())
    shown = value if isinstance(value, str) else " ".join(value)
    forms: dict[object, str] = {0: "", "?": f"[{shown}]", "*": f"[{shown}...]", "+": f"{shown}..."}
    return f"{', '.join(action.option_strings)} {forms.get(action.nargs, shown)}".strip()


def _help(action: argparse.Action) -> str:
    choices = ", ".join(map(str, action.choices or ()))
    text = (action.help or "") % {**vars(action), "choices": choices}
    if action.dest == "output":  # The commands word this option in three ways.
        return re.sub(r"^(?:format \()?(default: \w+)\)?$", r"output format (\1)", text)
    return text


def _cell(text: str, *, code: bool = False) -> str:
    line = " ".join(text.split()).replace("|", "\\|")
    return line if code else re.sub(r"(`[^`]*`)|([<*])", lambda m: m[1] or f"\\{m[2]}", line)
