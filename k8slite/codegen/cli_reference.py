"""Generates the Markdown reference for `k8slite` and `raftkv` from their parsers (pure)."""

from __future__ import annotations

import argparse
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Any, NamedTuple

INTRODUCTION = """\
# Command reference

Every command and flag of `k8slite` and `raftkv`, except the developers' benchmarks.
`make docs` writes this page from the parsers.
`--help` shows the same for one command, or says that `--help-all` does.
Options that many commands share are explained once, at the top of their program's section.
"""
SHARED_COMMANDS_MIN = 5
REPEATED_LINES_MAX = 3
"""A longer text that several commands have is printed once, and the others link to it."""


class _Command(NamedTuple):
    name: str
    purpose: str
    parser: argparse.ArgumentParser
    aliases: tuple[str, ...] = ()


def reference(*programs: argparse.ArgumentParser) -> str:
    """The page: for each program its commands, their shared options, and a section for each."""
    commands = {program: list(_commands(program, program.prog)) for program in programs}
    # Both programs have the store's benchmarks. The later one documents them.
    homes = {_identity(each): each.name for some in commands.values() for each in some}
    printed: dict[str, str] = {}
    parts = [INTRODUCTION]
    for program, own in commands.items():
        shared = _shared_rows(each.parser for each in own)
        runnable = (each.name for each in own if not _subcommands(each.parser))
        parts += [f"## {program.prog}\n", _index(runnable)]
        parts += _body(_Command(program.prog, "", program), [], printed)
        parts.append("\n".join(["| Shared option | Meaning |", "|---|---|", *shared, ""]))
        for command in own:
            parts.append(f"### {command.name}\n")
            if (home := homes[_identity(command)]) != command.name:
                parts.append(f"The same as {_link(home)}.\n")
            else:
                parts += _body(command, shared, printed)
    return "\n".join(parts)


def _identity(command: _Command) -> tuple[object, ...]:
    """What is equal if two programs offer the same command."""
    parser = command.parser
    rows = map(_row, _arguments(parser))
    words = command.name.partition(" ")[2]
    return words, parser.get_default("run") or command.name, parser.description, *rows


def _link(name: str) -> str:
    return f"[`{name}`](#{name.replace(' ', '-')})"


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


def _subcommands(parser: argparse.ArgumentParser) -> list[argparse._SubParsersAction[Any]]:
    return [each for each in parser._actions if isinstance(each, argparse._SubParsersAction)]


def _commands(parser: argparse.ArgumentParser, prefix: str) -> Iterator[_Command]:
    """Yield all commands and groups of commands, including those that the help does not list."""
    for action in _subcommands(parser):
        purposes = {choice.dest: choice.help or "" for choice in action._choices_actions}
        for child in dict.fromkeys(action.choices.values()):
            word, *aliases = (word for word, each in action.choices.items() if each is child)
            name = f"{prefix} {word}"
            deferred = child.get_default("full_parser")  # Its flags are imported late.
            full = deferred() if deferred else child
            yield _Command(name, purposes.get(word, ""), full, tuple(aliases))
            yield from _commands(full, name)


def _body(command: _Command, shared: list[str], printed: dict[str, str]) -> list[str]:
    """Render a command's whole help. `printed` maps each long text to its first command."""
    name, purpose, parser, aliases = command
    parts = list(_paragraphs(parser.description or purpose))
    if aliases:
        parts.append(f"Also available as {', '.join(f'`{each}`' for each in aliases)}.")
    parts += _tables(parser, shared)
    flags = [
        re.sub(r"^-\w, ", "", _spelling(each))
        for each in _arguments(parser)
        if _row(each) in shared
    ]
    if flags:
        links = ", ".join(f"`{flag}`" for flag in flags)
        parts.append(f"[Shared options](#{name.split()[0]}): {links}")
    epilog = parser.epilog or ""
    if epilog.count("\n") > REPEATED_LINES_MAX and printed.setdefault(epilog, name) != name:
        subject = "targets" if "TARGET" in epilog else "closing notes"
        parts.append(f"The {subject} are the same as for {_link(printed[epilog])}.")
    else:
        parts += _paragraphs(epilog)
    return [f"{part}\n" for part in parts]


def _paragraphs(text: str) -> Iterator[str]:
    """Render help text. Paragraphs with indented lines keep their layout."""
    paragraphs = filter(None, text.strip("\n").split("\n\n"))
    for is_laid_out, run in groupby(paragraphs, lambda each: "\n " in f"\n{each}"):
        if is_laid_out:
            yield "```text\n" + "\n\n".join(run) + "\n```"
        else:
            yield from map(_cell, run)


def _tables(parser: argparse.ArgumentParser, shared: list[str]) -> Iterator[str]:
    """Render a table of the ungrouped arguments, and then one for each titled group."""
    arguments = [each for each in _arguments(parser) if _row(each) not in shared]
    groups = parser._action_groups[2:]  # after argparse's own two
    grouped = [action for group in groups for action in group._group_actions]
    if rows := [_row(each) for each in arguments if each not in grouped]:
        yield _table(rows)
    for group in groups:
        if rows := [_row(each) for each in arguments if each in group._group_actions]:
            title = _cell(group.title or "")
            yield f"**{title[:1].upper()}{title[1:]}**"
            yield from _paragraphs(group.description or "")
            yield _table(rows)


def _table(rows: list[str]) -> str:
    return "\n".join(["| Argument | Meaning |", "|---|---|", *rows])


def _arguments(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    shown = (action for action in parser._actions if action.help != argparse.SUPPRESS)
    structural = (argparse._HelpAction, argparse._SubParsersAction)
    return [action for action in shown if not isinstance(action, structural)]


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
