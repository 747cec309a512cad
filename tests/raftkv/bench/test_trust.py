"""Every output says what was measured and how far to trust it, and contradicts no figure."""

import csv
import io
import json
from pathlib import Path

import attrs
import pytest

from raftkv.base.version import VERSION
from raftkv.bench import command, disturbance
from raftkv.bench.__main__ import main
from raftkv.bench.cells import LoadOptions, figures
from raftkv.bench.disturbance import Sample
from raftkv.bench.latency import histogram
from raftkv.bench.report import decision, decision_page, outages, quorum_table
from raftkv.bench.report.quorum_plot import draw
from raftkv.bench.report.rounds import Round, combine
from raftkv.bench.scenarios import grid
from tests.raftkv.bench.test_caveats import cell, grid_output

BUSY = {"disturbance": {"others": 0.6, "steal": 0.0, "burst": 0.7}}


@pytest.fixture
def machine(monkeypatch):
    """Make up the CPU counters and the cells. The test sets the percentages in the result."""
    percent, samples = {"others": 0, "steal": 0}, []

    def sample():
        n = len(samples)
        samples.append(Sample(100 * n, 0, percent["steal"] * n, percent["others"] * n))
        return samples[-1]

    async def measure(self, setup):
        return attrs.evolve(cell(setup.cluster, clients=setup.clients), version=VERSION)

    monkeypatch.setattr(command, "sample", sample)
    monkeypatch.setattr(disturbance, "sample", sample)
    monkeypatch.setattr(command, "LOOK_SECONDS", 0)
    monkeypatch.setattr(grid.Measurement, "_cell", measure)
    return percent


@pytest.mark.parametrize(("others", "steal"), [(0, 0), (60, 0), (0, 30)])
def test_other_work_is_reported_before_the_run_and_in_every_output(
    machine, others, steal, tmp_path, capsys
):
    machine.update(others=others, steal=steal)
    chart, page = tmp_path / "a.svg", tmp_path / "a.html"
    flags = ["--sizes", "3", "--clients", "1,2", "--rounds", "2", "--svg", chart, "--report", page]
    printed = {}
    for output in ("table", "json", "csv"):
        assert main([*map(str, flags), "-o", output]) == 0
        printed[output], errors = capsys.readouterr()
        assert errors.startswith("warning: this machine is busy") == bool(others or steal)
    for text in (printed["table"], printed["json"], errors, chart.read_text(), page.read_text()):
        assert ("This machine was busy" in text) == bool(others or steal)
    for text in (printed["table"], chart.read_text(), page.read_text()):
        assert f"raftkv {VERSION} over its native protocol" in text
    rows = list(csv.DictReader(io.StringIO(printed["csv"])))
    assert [(row["clients"], row["round"]) for row in rows] == [(c, r) for c in "12" for r in "12"]
    assert {float(row["other_cpu_share"]) for row in rows} == {others / 100}
    assert {float(row["steal_share"]) for row in rows} == {steal / 100}


def test_work_that_a_container_hides_counts_as_other_work():
    samples = [Sample(0, 0, 0, 0, 0), Sample(100, 0, 0, 0, 40)]
    assert disturbance.disturbance(samples).others == 0.4


def test_a_busy_host_is_named():
    assert "Host b was busy" in grid_output(cell(), host_disturbances={"b": BUSY["disturbance"]})


def test_a_busy_machine_is_not_blamed_on_the_load():
    limited = cell(unloaded_ms=20, load_busy_share=0.97)
    assert "Raise --clients" in grid_output(limited)
    assert "load generator" not in grid_output(limited, **BUSY)


@pytest.mark.parametrize(("samples", "known"), [(18, 1), (29, 2), (298, 2), (299, 3), (2995, 4)])
def test_a_percentile_needs_enough_samples(samples, known):
    few = attrs.evolve(cell(), histogram_us=histogram([0.002] * samples))
    names = {"p50_ms": "P50", "p90_ms": "P90", "p99_ms": "P99 ", "p999_ms": "P99.9"}
    expected = [True] * known + [False] * (4 - known)
    assert [figures([few])[field] is not None for field in names] == expected
    assert [heading in grid_output(few) for heading in names.values()] == expected


def test_short_rounds_are_pooled_for_the_p99_of_the_decision_table():
    loads = {"healthy": attrs.evolve(cell(), histogram_us=histogram([0.002] * 200))}
    one, two = (combine([Round(loads, loads)] * n, with_estimate=False) for n in (1, 2))
    assert (one["healthy"]["p99_ms"], two["healthy"]["p99_ms"]) == (None, 2.0)


def test_no_note_contradicts_a_figure():
    disks = [
        {"host": "", "directory": "/d", "file_system": "", "in_memory": False, "fsync_ms": 3.94}
    ]
    assert "3.94" in grid_output(cell(ms=5), disks=disks)
    assert "3.94" not in grid_output(cell(ms=2.2), disks=disks)
    assert "took 3.50 ms" in grid_output(cell(ms=5, round_trip_ms=3.5))
    assert "took 3.50 ms" not in grid_output(cell(ms=2.2, round_trip_ms=3.5))
    beyond_the_ceiling = grid_output(cell(unloaded_ms=40))  # 10,000/s against 6,400/s
    assert "Raise --clients" in beyond_the_ceiling
    assert "cannot exceed" not in beyond_the_ceiling


def test_an_estimate_below_the_measured_throughput_is_left_out():
    loads = {"healthy": attrs.evolve(cell(), cpu_us=[500])}  # It took five CPUs.
    assert (
        "estimated_per_second" not in combine([Round(loads, loads)], with_estimate=True)["healthy"]
    )


def test_a_load_for_all_members_that_reaches_only_some_is_named():
    spread = attrs.evolve(cell(), store="etcd", options=LoadOptions(everywhere=True))
    assert "did not reach all" not in grid_output(spread)
    assert "did not reach all" in grid_output(attrs.evolve(spread, clients=2))


def test_a_comparison_over_different_protocols_says_so():
    theirs = attrs.evolve(cell(), store="etcd", version="3.5.16")
    unfair = grid_output(cell(), theirs)
    assert "etcd 3.5.16 over etcd's gRPC API" in unfair
    assert "The protocols differ" in unfair
    assert "differ" not in grid_output(attrs.evolve(cell(), store="raftkv-grpc"), theirs)


def test_results_of_release_1_6_still_render():
    def read(name):
        return json.loads((Path(__file__).parent / f"{name}-1.6.json").read_text())

    loads, failures = read("grid"), read("failures")
    for text in (quorum_table.show(loads), quorum_table.render(loads), draw(loads)):
        assert "raftkv over its native protocol" in text
    outage = f"{failures['results'][0]['leader_frozen']['outage_ms']:,.0f}"
    assert outage in decision.show(failures)
    assert outage in decision_page.render(failures)
    assert "kill raftkv 3 1 s 5 102 96 75 110" in " ".join(outages.show(read("failover")).split())
