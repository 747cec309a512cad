"""A pass keeps its conditions in the summaries of many runs, and in pytest."""

import subprocess
import sys

import attrs
import pytest

from k8slite.lab.base.fast_help import FAST_CLUSTER, VERDICTS
from k8slite.lab.experiments.comparison.results import Configuration, Results, Run
from k8slite.lab.experiments.comparison.table import show_results
from k8slite.lab.experiments.experiment import Outcome
from k8slite.lab.experiments.sweep import Sweep
from tests.k8slite.lab.checkers.test_dropped_evidence import OVERLAP
from tests.k8slite.lab.checkers.test_leniencies import FAST, NODE_LOST, settings
from tests.k8slite.lab.journals import judged

FIGURES = "pod eviction 5s instead of 5m): a realistic cluster, without --fast,"
TESTS = f"""
import logging, pytest

@pytest.fixture(scope="module")
def kubeconfig():
    from k8slite.testing import open_light

    with open_light(fast=True, api_only=True) as cluster:
        yield cluster.kubeconfig

def test_opens(kubeconfig):
    pass

def test_shares(kubeconfig):
    pass

def test_helped():
    logging.getLogger({VERDICTS.name!r}).warning("PASS a: with help")

def test_plain():
    pass
"""


@pytest.fixture(scope="module")
def verdicts():
    return [judged(), judged(*settings(FAST), NODE_LOST, *OVERLAP)]


def test_repeated_runs_say_how_many_had_help(verdicts):
    runs = Configuration({}, [0, 1], [Run(each) for each in verdicts])
    results = Results(name="a", configurations=[runs])
    for text in (show_results(results, 200).splitlines()[-1], str(results.to_json()["caveats"])):
        assert "in 1 of 2 runs, timeouts were shortened" in text
        assert FIGURES in text


@pytest.mark.parametrize("printing", [Sweep._print, Sweep._print_json])
def test_a_sweep_keeps_the_caveats_of_any_seed(printing, verdicts, capsys):
    printing(Sweep(None, range(2)), verdicts, verdicts[0], None)
    printed = capsys.readouterr().out
    assert FIGURES in printed
    assert "db had two leaders at once" in printed


def test_a_sweep_keeps_the_flaws_of_any_seed(verdicts, capsys):
    flawed = attrs.evolve(verdicts[1], flaws=["web-1 was killed"])
    Sweep(None, range(2))._print([verdicts[0], flawed], verdicts[0], None)
    assert "web-1 was killed" in capsys.readouterr().out


def test_an_outcome_shows_its_help(verdicts):
    assert [FIGURES in repr(Outcome(each, None, None)) for each in verdicts] == [False, True]


@pytest.mark.slow
@pytest.mark.long
def test_the_summary_of_pytest_names_the_tests_that_had_help(tmp_path):
    (tmp_path / "test_mine.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-q"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    lines = [each for each in done.stdout.splitlines() if "test_mine" in each]
    assert lines == [
        f"test_mine.py (2 tests): {FAST_CLUSTER}",
        "test_mine.py::test_helped: PASS a: with help",
    ]
