"""The command reference explains shared options once, and loses no argument by it."""

from __future__ import annotations

import argparse
import re

from k8slite.cli.command import parser
from k8slite.codegen.cli_reference import SHARED_COMMANDS_MIN, reference
from raftkv.cli.command import build_parser
from tests.parsers import parsers_below


def test_a_shared_option_is_explained_once_and_named_by_each_of_its_commands() -> None:
    program = argparse.ArgumentParser(prog="tool")
    commands = program.add_subparsers()
    for number in range(SHARED_COMMANDS_MIN):
        commands.add_parser(f"c{number}", help="Do it.").add_argument("--name", help="the usual")
    commands.add_parser("odd", help="Differ.").add_argument("--name", help="another meaning")
    commands.add_parser("bare", help="Take nothing.")

    top, *usual, odd, bare = reference(program).split("\n### ")

    assert "| `--name NAME` | the usual |" in top
    assert len(usual) == SHARED_COMMANDS_MIN
    assert all("`--name NAME`" in each and "the usual" not in each for each in usual)
    assert "| `--name NAME` | another meaning |" in odd
    assert "Shared options" not in odd + bare


def letters(text):
    return re.sub(r"\W", "", text or "")


def test_the_reference_has_every_command_flag_group_and_paragraph_of_the_help() -> None:
    programs = (parser(), build_parser())
    page = reference(*programs)
    sections = dict(part.split("\n", 1) for part in re.split(r"\n###? ", page)[1:])
    for command in (each for program in programs for each in parsers_below(program)):
        text = sections[command.prog]
        text += "".join(sections[name] for name in re.findall(r"same as (?:for )?\[`(.*?)`", text))
        for paragraph in f"{command.description or ''}\n\n{command.epilog or ''}".split("\n\n"):
            assert letters(paragraph) in letters(text), command.prog
        actions = (each for each in command._actions if not isinstance(each, argparse._HelpAction))
        shown = [each for each in actions if each.help != argparse.SUPPRESS]
        for flag in (flag for action in shown for flag in action.option_strings):
            assert flag in text or not flag.startswith("--"), command.prog
    assert "**Members on other machines**" in sections["raftkv bench quorum"]
