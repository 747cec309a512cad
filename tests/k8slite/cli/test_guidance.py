"""Both programs suggest what a user meant, and open their help with the purpose."""

import re
import shlex

import pytest

from k8slite.cli.chaos_faults import fault_of
from k8slite.cli.command import parser as k8slite_parser
from k8slite.cli.examples import ARGUMENTS as K8SLITE_EXAMPLES
from k8slite.cli.fault_examples import ARGUMENTS
from k8slite.codegen.cli_reference import _commands, _subcommands
from raftkv.bench.__main__ import build_parser as bench_parser
from raftkv.cli.command import build_parser as raftkv_parser
from raftkv.cli.examples import ARGUMENTS as RAFTKV_EXAMPLES


@pytest.fixture(scope="module")
def parsers():
    return {"k8slite": k8slite_parser(), "raftkv": raftkv_parser(), "bench": bench_parser()}


def complaint(parsers, line, capsys):
    program, *words = line.split()
    with pytest.raises(SystemExit) as left:
        parsers[program].parse_args(words)
    assert left.value.code == 2
    return capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "meant", "command"),
    [
        ("k8slite statsu", "status", "k8slite"),
        ("k8slite Up", "up", "k8slite"),
        ("k8slite dash", "dashboard", "k8slite"),
        ("k8slite chaos databse", "database", "k8slite chaos"),
        ("k8slite chaos freeze", "pause", "k8slite chaos"),
        ("k8slite chaos crash raft-leader", "kill", "k8slite chaos"),
        ("k8slite chaos disk-loss", "lose-disk", "k8slite chaos"),
        ("k8slite up --etcd-prefx /a", "--etcd-prefix", "k8slite up"),
        ("k8slite up --nodse 3", "--nodes", "k8slite up"),
        ("k8slite up -detach", "--detach", "k8slite up"),
        ("k8slite chaos database --max-los2=0", "--max-loss", "k8slite chaos database"),
        ("k8slite status -o jsno", "json", "k8slite status"),
        ("raftkv membr list", "member", "raftkv"),
        ("raftkv get key --perfix", "--prefix", "raftkv get"),
        ("bench quorum --falures", "--failures", "raftkv bench quorum"),
    ],
)
def test_a_mistyped_word_gets_a_suggestion(parsers, line, meant, command, capsys):
    told = complaint(parsers, line, capsys)
    assert f"Did you mean `{meant}`?" in told
    assert f"See `{command} --help`" in told


def test_the_name_of_a_test_leads_to_the_suites_that_have_it(parsers, capsys):
    told = complaint(parsers, "k8slite chaos drain", capsys)
    assert "pass `--only drain` to `chaos service` or `chaos database`" in told


@pytest.mark.parametrize("line", ["k8slite zebra", "k8slite up --zzz", "k8slite list stray"])
def test_a_word_that_resembles_nothing_gets_no_suggestion(parsers, line, capsys):
    told = complaint(parsers, line, capsys)
    assert line.split()[-1] in told
    assert "Did you mean" not in told


def test_every_help_has_one_line_of_usage_and_its_examples_before_the_options(parsers):
    for program in ("k8slite", "raftkv"):
        for command in _commands(parsers[program], program):
            text = command.parser.format_help()
            assert text.splitlines()[1] == "", command.name
            assert text.find("\nexamples:") < text.find("\noptions:"), command.name


def test_every_listed_command_shows_its_purpose_and_an_example(parsers):
    without = []
    for program in ("k8slite", "raftkv"):
        for command in _commands(parsers[program], program):
            opening = command.parser.format_help().split("\noptions:")[0]
            has_example = re.search(r"^  .*\b(k8slite|raftkv) ", opening, re.MULTILINE)
            is_runnable = command.purpose and not _subcommands(command.parser)
            if is_runnable and not (command.parser.description and has_example):
                without.append(command.name)
    assert without == []


@pytest.mark.parametrize(
    ("program", "table"), [("k8slite", K8SLITE_EXAMPLES), ("raftkv", RAFTKV_EXAMPLES)]
)
def test_the_examples_are_accepted_by_their_commands(parsers, program, table):
    for command, examples in table.items():
        for words in examples:
            parsers[program].parse_args(shlex.split(f"{command} {re.split('[<>]', words)[0]}"))


@pytest.mark.parametrize("action", sorted(ARGUMENTS.keys() - {"heal", "resume"}))
def test_the_examples_of_a_fault_are_valid(parsers, action):
    for words in ARGUMENTS[action]:
        parsed = parsers["k8slite"].parse_args(["chaos", action, *shlex.split(words)])
        assert fault_of(parsed).kind == action


@pytest.mark.parametrize("program", ["k8slite", "raftkv"])
def test_the_top_of_the_help_shows_how_to_size_a_quorum(parsers, program):
    assert "bench quorum --sizes" in "".join(parsers[program].format_help().splitlines()[:14])
