"""Aliases mean the same as their flags."""

import pytest

from k8slite.cli.command import parser
from raftkv.cli.command import build_parser
from tests.parsers import parsers_below


@pytest.fixture(scope="module")
def commands():
    return {each.prog: each for top in (parser(), build_parser()) for each in parsers_below(top)}


@pytest.mark.parametrize(
    ("name", "line", "flag", "alias"),
    [
        ("k8slite chaos leader", "{} true", "--setup", "--setup-command"),
        ("k8slite chaos operator", "--run x --workload a {} b", "--setup", "--setup-files"),
        ("k8slite chaos operator", "--run x {} a b", "--workload", "--workload-files"),
        ("k8slite chaos run", "a {}", "--keep", "--keep-cluster"),
        ("k8slite chaos run", "a {} 7", "--repeat", "--runs"),
        ("k8slite chaos run", "a {} out", "--report", "--report-dir"),
        ("k8slite chaos power-loss", "node-1 {} 7", "--keep", "--keep-unsynced"),
        ("k8slite image prune", "{} 7G", "--keep", "--keep-size"),
        ("k8slite bench startup", "{} 7", "--runs", "--rounds"),
        ("k8slite bench pods", "{} 7", "--repeats", "--samples"),
        ("k8slite bench pods", "{} 7", "--repeats", "--repeat"),
        ("raftkv bench quorum", "{} 7", "--rounds", "--repeat"),
        ("raftkv bench quorum", "{} kubernetes", "--workload", "--request-mix"),
        ("raftkv bench quorum", "{} a.html", "--report", "--report-file"),
        ("raftkv plan", "{} a.html", "--report", "--report-file"),
    ],
)
def test_an_alias_means_the_same_as_its_flag(commands, name, line, flag, alias):
    parse = commands[name].parse_args
    assert parse(line.format(alias).split()) == parse(line.format(flag).split())
