"""Aliases mean the same as their flags, and no new flag breaks a released abbreviation."""

from collections import defaultdict
from pathlib import Path

import pytest

from k8slite.cli.command import parser
from raftkv.cli.command import build_parser
from tests.release import record
from tests.release.commands import parsers_below

RECORD = Path(__file__).parents[2] / "released.txt"
FIRST_CHECKED = "1.6.0"


@pytest.fixture(scope="module")
def commands():
    return {each.prog: each for top in (parser(), build_parser()) for each in parsers_below(top)}


def meaning(command, word):
    """Return the action that argparse selects for a flag, or None if there is not just one."""
    matches = [match[0] for match in command._get_option_tuples(word)]
    return command._option_string_actions.get(word, matches[0] if len(matches) == 1 else None)


def abbreviations(flags):
    """Yield each prefix that only one flag has, with that flag."""
    owners = defaultdict(list)
    for flag in flags:
        for length in range(3, len(flag.partition("=")[0]) + 1):
            owners[flag[:length]].append(flag)
    return ((prefix, found[0]) for prefix, found in owners.items() if len(found) == 1)


def test_released_abbreviations_keep_their_meaning(commands):
    flags = defaultdict(lambda: {"--help"})
    promised = set()
    for release, facts in record.read(RECORD.read_text()).items():
        for fact in facts:
            if fact.kind == "command" and fact.name.startswith("--") and fact.group[2:] in commands:
                flags[fact.group[2:]].add(fact.name)
        if promised or release == FIRST_CHECKED:
            promised |= {(name, *pair) for name in flags for pair in abbreviations(flags[name])}
    assert ("k8slite chaos leader", "--up", "--upstream") in promised
    broken = [
        f"{name} {prefix} ({flag})"
        for name, prefix, flag in sorted(promised)
        if meaning(commands[name], prefix) is not meaning(commands[name], flag)
    ]
    assert not broken, f"list the new flags in NEWER_FLAGS, or call keep_abbreviations: {broken}"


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
        ("raftkv bench quorum", "{} a.html", "--rep", "--report-file"),
        ("raftkv plan", "{} a.html", "--repo", "--report-file"),
    ],
)
def test_an_alias_means_the_same_as_its_flag(commands, name, line, flag, alias):
    parse = commands[name].parse_args
    assert parse(line.format(alias).split()) == parse(line.format(flag).split())
