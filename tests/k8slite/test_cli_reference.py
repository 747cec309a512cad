"""The command reference explains shared options once, and loses no argument by it."""

from __future__ import annotations

import argparse

from k8slite.codegen.cli_reference import SHARED_COMMANDS_MIN, reference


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
