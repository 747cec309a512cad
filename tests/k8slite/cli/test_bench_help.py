"""The help lists the benchmarks for users, and bench/README.md lists the rest."""

import re
from pathlib import Path

import pytest

from k8slite.cli import command
from k8slite.cli.bench import CLUSTER
from raftkv.bench.__main__ import build_parser
from raftkv.bench.table import BENCHMARKS

PAGE = Path(__file__).parents[3] / "bench/README.md"


def help_of(parser, words, capsys):
    with pytest.raises(SystemExit) as left:
        parser.parse_args([*words, "--help"])
    assert left.value.code == 0
    return capsys.readouterr().out


@pytest.mark.parametrize(
    ("make_parser", "words", "benchmarks"),
    [(command.parser, ["bench"], BENCHMARKS | CLUSTER), (build_parser, [], BENCHMARKS)],
    ids=["k8slite", "raftkv"],
)
def test_developer_benchmarks_are_unlisted_but_keep_their_own_help(
    make_parser, words, benchmarks, capsys
):
    section = PAGE.read_text().split("### Unlisted benchmarks")[1].split("###")[0]
    for_developers = benchmarks.keys() & re.findall(r"`([a-z-]+)`", section)
    parser = make_parser()
    listed = re.findall(r"^ {4}([a-z-]+)", help_of(parser, words, capsys), re.MULTILINE)
    assert "quorum" in listed
    assert "promises" in for_developers
    assert set(listed) == benchmarks.keys() - for_developers
    for name in for_developers:
        assert f"bench {name} [options]" in help_of(parser, [*words, name], capsys)
