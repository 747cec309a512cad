"""The distribution of failovers: simulated trials, their check, the plot and the raw rows."""

import csv
import io
import json
import logging
import random
from statistics import median
from xml.etree import ElementTree

import pytest

import netsim
from bench.compare.simulated_failover import Case, fail_over
from raftkv.bench.__main__ import main
from raftkv.bench.report.outages import median_interval
from raftkv.bench.scenarios import outages
from raftkv.bench.scenarios.simulated_outages import Model, simulate
from tests.raftkv.bench.test_plot import SVG, overlapping, words


def run(capsys, flags, *more):
    assert main(["failover", *flags.split(), *map(str, more)]) == 0
    return capsys.readouterr().out


def test_a_seed_gives_the_same_trials_whatever_else_is_swept(capsys):
    def trials(flags):
        output = run(capsys, f"--simulate --trials 8 -o csv {flags}")
        rows = csv.DictReader(io.StringIO(output))
        return [row for row in rows if (row["members"], row["fault"]) == ("3", "freeze")]

    first = trials("--seed 7")
    assert first == trials("--seed 7 --sizes 5,3")
    assert [row["outage_ms"] for row in first] != [row["outage_ms"] for row in trials("--seed 8")]
    assert [(row["trial"], row["simulated"]) for row in first] == [(n, "True") for n in "12345678"]


@pytest.mark.parametrize("sizes", ["3", "3,5,7"])
def test_the_plot_has_a_labelled_line_for_each_setting(sizes, tmp_path, capsys):
    flags = f"--simulate --trials 6 --sizes {sizes} --election-timeout 100ms,300ms,2s --svg"
    table = run(capsys, flags, tmp_path / "a.svg")
    root = ElementTree.parse(tmp_path / "a.svg").getroot()
    lines = {each.get("data-series") for each in root.iter(f"{SVG}g")} - {None}
    assert len(lines) == table.count("(simulated)") == 2 * 3 * len(sizes.split(","))
    assert ("SIMULATED" in " ".join(words(root)), overlapping(root)) == (True, [])
    assert "P90" not in table  # Six trials are too few.


@pytest.mark.long
@pytest.mark.simulated
@pytest.mark.parametrize(
    "case",
    [
        Case("kill", fsync=0.001),
        Case("freeze", fsync=0.001),
        Case("freeze", size=5, round_trip=0.04, fsync=0.001),
    ],
    ids=str,
)
def test_the_model_gives_the_outages_of_whole_servers(case, caplog):
    caplog.set_level(logging.CRITICAL)
    whole = [netsim.run(seed, fail_over, case).result.outage_seconds for seed in range(15)]
    model = Model(
        members=case.size,
        election_seconds=1,
        latency=case.round_trip / 2,
        hop_seconds=0.00075,  # as on the links of netsim
        exit_seconds=0,
    )
    low, high = median_interval(whole)
    # There, the client is as far from most members as they are from each other.
    assert low - 1.5 * case.round_trip <= median(simulate(model, case.fault, 100, 1)) <= high


def test_the_interval_of_the_median_holds_in_95_of_100_samples():
    rng = random.Random(1)
    for size in (6, 10, 30):
        found = [median_interval([rng.random() for _ in range(size)]) for _ in range(1000)]
        assert 940 <= sum(low <= 0.5 <= high for low, high in found) <= 990


@pytest.mark.parametrize(
    ("real_ms", "verdict"),
    [
        (range(1070, 1076), "Agrees for"),
        (range(1600, 1606), "simulation disagrees"),
        (range(500, 506), "simulation disagrees"),
        (range(1000, 2200, 200), "check is undecided"),
    ],
)
def test_a_simulated_median_agrees_only_if_the_real_median_is_near(
    real_ms, verdict, monkeypatch, capsys
):
    async def measure(self, line, store):
        row = outages._row(line, store, "1", real_ms)
        return row | {"simulated": False, "acknowledged": 9, "lost": 0, "duplicated": 0}

    monkeypatch.setattr(outages.SweepMeasurement, "_measure", measure)
    text = run(capsys, "--simulate --trials 20 --faults freeze --check 6")
    verdicts = ("Agrees for", "simulation disagrees", "check is undecided")
    assert [each for each in verdicts if each in text] == [verdict]


def test_a_timeout_that_elects_nobody_is_an_error(capsys):
    flags = "failover --simulate --election-timeout 50ms --latency 5000"
    assert main(flags.split()) == 1
    assert "raise --election-timeout" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        ("--simulate --compare etcd", "cannot run etcd"),
        ("--seed 3", "need --simulate"),
        ("--simulate --check 2", "at least 6"),
        ("--simulate --trials 0", "at least 1"),
        ("--sizes 1,3", "at least 3"),
        ("--sizes 3,x", "list of numbers"),
        ("--latency far", "not a latency"),
        ("--svg /nowhere/a.svg", "/nowhere"),
    ],
)
def test_flags_that_do_not_fit_are_refused(flags, problem, capsys):
    assert main(["failover", *flags.split()]) == 2
    assert problem in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.long
def test_real_kills_are_measured_for_each_simulated_line(tmp_path, capsys):
    flags = "--simulate --trials 50 --faults kill --check 6 -o json --dir"
    found = json.loads(run(capsys, flags, tmp_path))
    simulated, real = found["results"]
    assert (simulated["trials"], real["trials"], real["lost"]) == (50, 6, 0)
    (check,) = found["checks"]
    assert (check["simulated_ms"], check["real_ms"]) == (simulated["median_ms"], real["median_ms"])
