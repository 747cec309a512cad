"""`--vary` and `--repeat`: the figures, their spread, and the command on simulated clusters."""

import json
import math
import os
import re
import shlex
import signal
from xml.etree import ElementTree

import attrs
import pytest

from k8slite.cli.command import main
from k8slite.lab import journal as j
from k8slite.lab.experiments.comparison.figures import Figure, figures_of
from k8slite.lab.experiments.comparison.page import comparison_page
from k8slite.lab.experiments.comparison.results import Configuration, Results, Run
from k8slite.lab.experiments.comparison.table import show_results
from k8slite.lab.experiments.experiment import Experiment, Outcome
from k8slite.lab.journal.verdict import Check, Failover, Measurement, Result, Subject, Verdict
from k8slite.lab.world import WorldError

SCENARIO = """\
apiVersion: k8slite.io/v1
kind: Scenario
spec:
  parameters: {pause: 100ms}
  cluster: {controlPlanes: 1, nodes: 0, fast: true}
  steps: [{pause: {target: raftkv-1, for: $(params.pause)}}, {wait: 2s}]
  expect: [{writeGap: 1s}]
"""
LOST = Figure("lostWrites", "set", "set", Subject.APPLICATION)
AVAILABLE = Figure("availability", "set", "set", Subject.APPLICATION)


def verdict(result="pass", lost=0, seed=0):
    measured = [Measurement("acknowledged", 9), Measurement("lost", lost)]
    return Verdict("my", [Check("set", Result(result), "<why>", measured)], seed=seed)


def figures(judged, ops=(), end="completed"):
    records = [j.LoadStarted(0, "set", "set", app="db"), j.Phase(1, "steps"), j.End(30, end)]
    found = figures_of(j.Journal([*records, *ops]), judged)
    return {figure.title: value for figure, value in found.items()}


def test_the_page_labels_the_scenarios_description():
    page = comparison_page(attrs.evolve(compared(off=[3]), description="No write is lost."))
    assert "description: No write is lost." in page


def compared(**lost):
    def run(seed, count):
        judged = verdict("fail" if count else "pass", seed=seed)
        return Run(judged, {LOST: count, AVAILABLE: 0.99996}, f"a b/seed-{seed}/report.html")

    configurations = [
        Configuration({"sync": name}, range(2), [run(*each) for each in enumerate(counts)])
        for name, counts in lost.items()
    ]
    return Results(name="my", configurations=configurations)


@pytest.mark.parametrize(
    ("result", "lost", "shown"),
    [("pass", 0, 0), ("fail", 4, 4), ("inconclusive", 0, None), ("fail", 0, None)],
)
def test_no_loss_is_shown_only_if_the_check_could_look(result, lost, shown):
    assert figures(verdict(result, lost))["lost writes of set"] == shown


def test_requests_and_failovers_are_measured():
    ops = [j.Op(t, t, t + 0.25, "set", "put", "ok") for t in range(1, 17)]
    ops += [j.Op(t, t, t + 0.25, "set", "put", "fail") for t in range(17, 20)]
    ops += [j.Op(20, 20, 22, "set", "put", "ok"), j.LoadEnded(22, "set")]
    changes = [Failover("db", 5, "a", "b", 0, "", 1, each, None, None) for each in (3, 1)]
    assert figures(attrs.evolve(verdict(), failovers=changes), ops) == {
        "lost writes of set": 0,
        "failover of db": 4,
        "availability of set": 0.85,
        "success in 1s of set": 0.8,
        "longest gap of set": 5.75,
        "latency p50 of set": 0.25,
        "latency p99 of set": 2,
    }


def test_what_was_not_measured_has_no_value():
    assert set(figures(verdict("inconclusive")).values()) == {None}
    refused = [j.Op(t, t, t + 0.001, "set", "put", "fail") for t in range(1, 21)]
    assert figures(verdict(), refused)["latency p50 of set"] is None
    assert figures(verdict(), refused, end="error") == {}


def test_the_table_has_the_worse_median_the_range_and_dashes():
    results = compared(off=[0, 1200], on=[0, 0], half=[None, 0], none=[None, None])
    text = show_results(results, math.inf)
    rows = [re.split(r"\s{3,}", line) for line in text.splitlines()[:4]]
    assert rows == [
        ["sync", "off", "on", "half", "none"],
        ["verdict", "1 fail, 1 pass", "2 pass", "2 pass", "2 pass"],
        ["lost writes of set", "1,200 (0 to 1,200)", "0", "0 (in 1 of 2 runs)", "unknown"],
        ["availability of set", "99.9%", "99.9%", "99.9%", "99.9%"],
    ]
    assert "sync=off, seed 1: fail: set: <why>" in text
    assert show_results(results, 55).count("lost writes of set") == 2
    assert results.to_json()["configurations"][3]["figures"][0]["median"] is None


def test_the_headline_names_the_parameter_that_decides():
    headline = compared(off=[1, 0], on=[0, 0]).headline
    assert headline == "1 of 2 configurations passed every run, that with sync=on"


def test_a_busy_machine_is_named_beside_the_result():
    results = compared(on=[0])
    results.configurations[0].runs.append(Run(verdict(), is_starved=True))
    assert results.caveats == ["in 1 of 2 runs, a busy machine made times longer"]


def test_the_page_links_the_runs_and_keeps_text_as_text():
    page = comparison_page(compared(**{"<b>": [3, 0], "none": [None, None]}))
    assert 'href="a%20b/seed-1/report.html"' in page
    assert "not measured" in page
    assert "&lt;b&gt;" in page
    assert not re.search("<b>|<why>", page)


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    (tmp_path / "my.yaml").write_text(SCENARIO)

    def run(flags):
        try:
            code = main(["chaos", "run", *shlex.split(flags)])
        except SystemExit as stop:
            code = stop.code
        return code, *capsys.readouterr()

    return run


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--vary pause=1s,2", "has no unit(.|\n)*This is with pause=2"),
        ("--vary pausee=1s,2s", "did you mean 'pause'"),
        ("--vary pause", "not a name with values"),
        ("--vary pause=1s,1s", "a value twice"),
        ("--vary pause=1s --set pause=2s", "given twice"),
        ("--repeat 0", "at least 1"),
        ("--repeat 2 --seeds 0:2", "leave out --repeat"),
        ("--vary pause=1s --seeds 0:99999999999", "too many"),
    ],
)
def test_a_mistake_in_any_combination_keeps_all_from_starting(run, tmp_path, flags, message):
    code, _, errors = run(f"my.yaml --simulate --report out {flags}")
    assert code == 2
    assert re.search(message, errors)
    assert not (tmp_path / "out").exists()


@pytest.mark.long
@pytest.mark.slow
def test_each_combination_runs_with_each_seed(run, tmp_path):
    code, out, _ = run(
        "my.yaml --simulate --vary pause=100ms,1.5s --seeds 7:9 --report out -o json"
    )
    short, long = json.loads(out)["configurations"]
    assert (code, short["counts"], long["counts"]) == (1, {"pass": 2}, {"fail": 2})
    gaps = [next(f for f in c["figures"] if f["name"] == "longestGap") for c in (short, long)]
    assert gaps[0]["max"] < 1 < 1.5 <= gaps[1]["min"]
    page = (tmp_path / "out/report.html").read_text()
    for each in (*short["runs"], *long["runs"]):
        assert f'href="{each["report"]}"' in page
        assert (tmp_path / "out" / each["report"]).exists()
    suites = ElementTree.parse(tmp_path / "out/junit.xml").getroot()
    assert [each.get("name") for each in suites][1:3] == [
        "my pause=100ms seed 8",
        "my pause=1.5s seed 7",
    ]
    assert long["runs"][1]["command"].endswith("my.yaml --simulate --set pause=1.5s --seed 8")


@pytest.mark.parametrize(
    ("trouble", "exit_code", "counts"),
    [
        ("error", 4, {"error": 1, "pass": 2}),
        ("killed", 4, {"error": 1, "pass": 2}),
        ("interrupted", 130, {"pass": 1, "not run": 2}),
    ],
)
def test_the_other_runs_outlive_one_that_ends_badly(
    run, tmp_path, monkeypatch, trouble, exit_code, counts
):
    def run_in_worker(experiment, report):
        if experiment.seed == 1 and trouble == "error":
            raise WorldError("no cluster")
        if experiment.seed == 1:
            os.kill(os.getpid(), signal.SIGKILL if trouble == "killed" else signal.SIGTERM)
        return Outcome(verdict(seed=experiment.seed), j.Journal([]), None)

    monkeypatch.setattr(Experiment, "run", run_in_worker)
    monkeypatch.setattr("k8slite.lab.worlds.simulation.world.warm_up", lambda: None)
    code, out, _ = run("my.yaml --simulate --repeat 3 --report out -o json")
    found = json.loads(out)
    assert (code, found["exitCode"]) == (exit_code, exit_code)
    assert found["configurations"][0]["counts"] == counts
    assert found["result"] != "pass"
    suites = ElementTree.parse(tmp_path / "out/junit.xml").getroot()
    assert (len(suites), int(suites.get("errors"))) == (3, 3 - counts["pass"])
