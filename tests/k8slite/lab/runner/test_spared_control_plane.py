"""A run without load on the control plane still sees its outages and its recovery."""

from itertools import pairwise

import pytest

from k8slite.experiments import run_scenario
from k8slite.lab.checkers.control_plane.healthy import Healthy
from k8slite.lab.checkers.run.baseline import Baseline
from k8slite.lab.checkers.starvation import was_starved
from k8slite.lab.journal import End, FaultStarted, Health, Journal, Phase, ProcessorTime, Run
from k8slite.lab.journal.cluster_records import ApiOutage
from k8slite.lab.kits.leader.causes import api_outages
from k8slite.lab.scenario.format import dump, mapping_of, scenario_from
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.tools.search.run import plan_search
from tests.k8slite.lab.kits.leader.suite import test_command as leader


def run(*steps, **fields):
    spec = {
        "cluster": {"controlPlanes": 1, "nodes": 1, "fast": True},
        "backgroundLoad": False,
        **fields,
    }
    return run_scenario({**spec, "steps": list(steps)}, simulate=True)


@pytest.mark.simulated
def test_a_run_without_background_load_passes_and_claims_nothing_about_writes():
    outcome = run({"kill": {"target": "scheduler-1,controller-manager-1", "for": "9s"}})
    assert outcome.verdict.result == "pass"
    assert (outcome.journal.ops, list(outcome.journal.of(ApiOutage))) == ({}, [])
    for name in ("load", "writes", "linearizable", "watches"):
        assert outcome.verdict.check(name).result == "skipped"


@pytest.mark.simulated
def test_a_listed_api_load_is_checked_without_background_load():
    verdict = run({"wait": "2s"}, load=[{"api": {"rate": 10}}]).verdict
    assert verdict.check("writes").result == "pass"


@pytest.mark.simulated
@pytest.mark.parametrize(
    ("fault", "options"),
    [
        ("kill", {"target": "apiserver-1"}),
        ("pause", {"target": "raftkv-1"}),
        ("slow-disk", {"target": "raftkv-1", "by": "7s"}),
    ],
)
@pytest.mark.mostly_long(1)
def test_an_api_outage_is_seen_without_load(fault, options):
    journal = run({fault: {**options, "for": "7s"}}, {"wait": "12s"}).journal
    (span,) = journal.faults
    (outage,) = api_outages(journal)
    assert span.start <= outage.start <= span.start + 2.3
    assert span.end - 0.1 <= outage.stop <= span.end + 2
    assert not any(record.is_ongoing for record in journal.of(ApiOutage))
    recovered = [now.t for was, now in pairwise(journal.of(Health)) if was.problems]
    assert all(t <= span.end + 3 for t in recovered)


@pytest.mark.parametrize(("is_ongoing", "result"), [(True, "fail"), (False, "pass")])
def test_a_cluster_that_accepts_no_writes_at_the_end_is_unhealthy(is_ongoing, result):
    records = [Phase(10, "recovery"), Health(11), ApiOutage(8, 20, is_ongoing), End(20)]
    assert Healthy().check(Journal(records)).result == result


@pytest.mark.parametrize(("start", "result"), [(3, "inconclusive"), (8, "pass")])
def test_the_api_must_mostly_work_before_the_first_fault(start, result):
    fault = FaultStarted(10, 1, "kill", "kill node-1")
    records = [Health(0), Phase(1, "steps"), ApiOutage(start, 12), fault, End(20)]
    assert Baseline().check(Journal(records)).result == result


@pytest.mark.parametrize(
    ("has_load", "waited", "is_starved"),
    [(False, 0.3, True), (True, 0.3, False), (False, 0.1, False)],
)
def test_a_busy_machine_is_noticed_although_the_cluster_does_little(has_load, waited, is_starved):
    header = Run(scenario={"spec": {"backgroundLoad": has_load}})
    journal = Journal([header, ProcessorTime(0, 1, "cluster", 0.05, waited, 0.1), End(1)])
    assert was_starved(journal) == is_starved


def test_only_the_control_plane_test_of_the_leader_suite_loads_the_api():
    tests = leader.plan_tests(leader.CONTROLLER, leader.Options(), list(leader.QUESTIONS))
    saved = [mapping_of(leader.scenario_of(test.name, test.spec)) for test in tests]
    loaded = [scenario.name for scenario in map(scenario_from, saved) if scenario.loads]
    assert loaded == ["control-plane"]


def test_a_search_never_runs_without_any_load(tmp_path):
    file = tmp_path / "scenario.yaml"
    file.write_text(dump(mapping_of(Scenario(background_load=False))))
    search = plan_search(file, simulate=True, report=tmp_path / "search")
    assert [load.kind for load in search.experiment.scenario.loads] == ["api"]
