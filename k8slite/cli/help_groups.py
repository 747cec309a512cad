"""Lists subcommands under headings in `--help`, which argparse cannot do by itself."""

from __future__ import annotations

import argparse
import textwrap
from collections.abc import Mapping
from typing import Any, Final

WIDTH: Final = 80


def group_commands(
    parser: argparse.ArgumentParser, commands: Any, groups: Mapping[str, str], rest: str
) -> None:
    """Replace the flat list of `commands` in the parser's help with one section per group.

    `groups` maps each heading to space-separated command names, in display order. Commands that
    are in no group, such as faults from plugins, are listed under the heading `rest`.
    """
    unlisted = {choice.dest: choice for choice in commands._choices_actions}
    column = max(map(len, unlisted)) + 4
    sections = {
        heading: [unlisted.pop(name) for name in names.split()] for heading, names in groups.items()
    }
    sections.setdefault(rest, []).extend(unlisted.values())
    paragraphs = [parser.description or ""]
    for heading, choices in sections.items():
        if choices:
            rows = (_row(choice, commands.choices, column) for choice in choices)
            paragraphs.append("\n".join([f"{heading}:", *rows]))
    parser.description = "\n\n".join(paragraphs)
    # Suppressing the flat list also removes the command from the generated usage line.
    commands.help = argparse.SUPPRESS
    parser.usage = f"%(prog)s {commands.metavar} [options]"


def _row(
    choice: argparse.Action, parsers: Mapping[str, argparse.ArgumentParser], column: int
) -> str:
    name, *aliases = (word for word, each in parsers.items() if each is parsers[choice.dest])
    text = (choice.help or "").replace("%%", "%")
    if aliases:
        text += f" (alias: {', '.join(aliases)})"
    return textwrap.fill(
        f"  {name}".ljust(column) + text,
        WIDTH,
        subsequent_indent=" " * column,
        break_on_hyphens=False,
    )
