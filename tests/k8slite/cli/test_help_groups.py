"""Grouped help lists every command once, and its examples are valid."""

import argparse
import re

import pytest

from k8slite.cli import command
from k8slite.cli.help_groups import group_commands


def subcommands(parser):
    return next(a.choices for a in parser._actions if isinstance(a, argparse._SubParsersAction))


@pytest.mark.parametrize(("name", "first"), [("", "demo"), ("chaos", "service")])
def test_help_lists_each_command_once_and_has_valid_examples(name, first):
    program = command.parser()
    parser = subcommands(program)[name] if name else program
    text = parser.format_full_help()
    listed = re.findall(r"^ {2,4}([a-z][a-z-]+)  ", text, re.MULTILINE)
    assert listed[0] == first
    assert sorted(listed) == sorted(
        {each.prog.split()[-1] for each in subcommands(parser).values()}
    )
    examples = re.findall(r"^  k8slite (.*?)  ", text, re.MULTILINE)
    assert examples
    assert all(program.parse_args(each.split()).run for each in examples)


@pytest.mark.parametrize(
    ("words", "usual", "rare"),
    [
        ([], "dashboard", "cloud"),
        ([], "version", "proxy"),
        (["chaos"], "schema", "matrix"),
        (["up"], "--nodes", "--etcd-prefix"),
    ],
)
def test_only_the_full_help_lists_rare_commands_and_flags(words, usual, rare, capsys):
    def listed(flag):
        with pytest.raises(SystemExit, match="0"):
            command.main([*words, flag])
        return set(re.findall(r"^  ([a-z-]+) ", capsys.readouterr().out, re.MULTILINE))

    assert listed("--help") & {usual, rare, "--help-all"} == {usual, "--help-all"}
    assert {usual, rare} <= listed("--help-all")


def test_a_command_without_a_group_is_still_listed():
    parser = argparse.ArgumentParser(formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(metavar="COMMAND")
    commands.add_parser("mine", aliases=["m"], help="drop 5%% of requests")
    group_commands(parser, commands, {}, rest="other")
    assert "other:\n  mine  drop 5% of requests (alias: m)\n" in parser.format_help()
