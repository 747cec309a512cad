"""Lists subcommands under headings in `--help`, which argparse cannot do by itself."""

from __future__ import annotations

import argparse
import textwrap
from collections.abc import Collection, Mapping
from typing import Any, Final

from raftkv.base.cli.parser import Parser

WIDTH: Final = 80


def group_commands(
    parser: Parser, commands: Any, groups: Mapping[str, str], rest: str, rare: Collection[str] = ()
) -> None:
    """Replace the flat list of `commands` in the parser's help with one section per group.

    `groups` maps each heading to space-separated command names, in display order. Commands that
    are in no group, such as faults from plugins, are listed under the heading `rest`. Only
    `--help-all` lists the `rare` commands.
    """
    unlisted = {choice.dest: choice for choice in commands._choices_actions}
    column = max(map(len, unlisted)) + 4
    sections = {
        heading: [unlisted.pop(name) for name in names.split()] for heading, names in groups.items()
    }
    sections.setdefault(rest, []).extend(unlisted.values())

    def description(left_out: Collection[str]) -> str:
        paragraphs = [parser.description or ""]
        for heading, choices in sections.items():
            shown = (choice for choice in choices if choice.dest not in left_out)
            if rows := [_row(choice, commands.choices, column) for choice in shown]:
                paragraphs.append("\n".join([f"{heading}:", *rows]))
        return "\n\n".join(paragraphs)

    if rare:
        parser.shorten_help(description=description(rare))
    parser.description = description(())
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
