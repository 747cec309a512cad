"""A run does not pass in silence against evidence that its journal contains."""

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.experiments.comparison.figures import figures_of
from k8slite.lab.journal import AppState, FaultStarted, Journal, Op, Phase, Probe, Readiness, Step
from k8slite.lab.journal.fault_records import StepStarted, TaskFailed
from k8slite.lab.journal.records import UNANSWERED
from tests.k8slite.lab.checkers.test_starved_runs import starved
from tests.k8slite.lab.journals import RECORDS, judged, of, troubles

PODS = ("default/a", "default/b")
OVERLAP = [AppState(t, "db", PODS, PODS[:count]) for t, count in ((0, 1), (12, 2), (18, 1))]


def failing(start, stop, error="status 500", took=0.01):
    def change(r):
        is_hit = isinstance(r, Op) and r.load == "http" and start <= r.t < stop
        return r._replace(outcome="unknown", error=error, end=r.t + took) if is_hit else r

    return change


@pytest.mark.parametrize(
    ("records", "words"),
    [
        (OVERLAP, "db had two leaders at once for 6s"),
        ([Step(1, 20, "run k6", "", "stopped", "run")], "`run k6` was stopped before"),
        ([Step(1, 2, "wait", "", "stopped", "wait")], "the steps after `wait` were skipped"),
        ([TaskFailed(7, 0, "exit code 2")], "failed (exit code 2)"),
        ([StepStarted(1, "run k6")], "`run k6` was cancelled before it had a result"),
    ],
)
def test_the_headline_reports_what_had_no_result(records, words):
    verdict = judged(*records)
    result = "inconclusive" if "`run k6`" in words else "pass"
    assert (verdict.result, words in verdict.headline) == (result, True)


@pytest.mark.parametrize(("window", "result"), [("always", "fail"), ("after", "pass")])
def test_the_overlap_of_leaders_is_limited_within_its_window(window, result):
    expect = [{"twoLeaders": {"of": "db", "max": "4s", "window": window}}]
    assert judged(*OVERLAP, expect=expect).result == result


def test_a_lease_gives_no_figure_for_two_leaders():
    scenario = {"spec": {"apps": [{"name": "db", "leader": {"lease": "db"}}]}}
    verdict = judge(Journal([RECORDS[0]._replace(scenario=scenario), *RECORDS[1:], OVERLAP[0]]))
    assert [each.name for each in verdict.check("leader/db").measurements] == ["changes", "none"]


@pytest.mark.parametrize(("quantile", "result"), [("p99", "inconclusive"), ("p50", "pass")])
def test_a_timeout_below_the_limit_is_not_a_latency(quantile, result):
    expect = [{"latency": {"load": "http", quantile: "2s"}}]
    assert judged(change=failing(3, 6, UNANSWERED, 1), expect=expect).result == result


def test_a_relapse_counts_towards_the_recovery_time():
    expect = [{"recovery": {"load": "http", "max": "2s"}}]
    assert troubles(judged(change=failing(17, 18.5), expect=expect))["recovery"] == "fail"


def test_a_failure_during_a_command_names_the_step():
    drain = Step(2, 9, "run kubectl drain", kind="run")
    evicted = Readiness(3, "pod", "default/web-1", "unready", "Terminating")
    expect = [{"errors": {"load": "http", "max": "1%"}}]
    verdict = judged(drain, evicted, change=failing(3, 6), drop=of(FaultStarted), expect=expect)
    assert verdict.decisive.violation.faults == ["the step `run kubectl drain`, since 2.00s"]
    assert "no fault" not in verdict.headline


def test_a_starved_run_keeps_its_evidence():
    check = judged(*starved(stop=20), expect=[{"writeGap": "100ms"}]).decisive
    assert (check.result, bool(check.violation.faults)) == ("inconclusive", True)


def test_a_busy_machine_is_not_blamed_for_a_mistake_in_the_setup():
    step = Step(0, 1, "not ready", "exit code 2: usage", "broken")
    assert "busy" not in judged(*starved(stop=20), step, drop=of(Phase, name="steps")).headline


def test_two_leaders_are_reported_also_if_an_outage_until_the_end_is_expected():
    states = [*OVERLAP[:2], AppState(18, "db", PODS, ())]
    assert "two leaders" in judged(*states, expect=[{"outage": {"window": "after"}}]).headline


def test_a_pass_says_for_how_long_a_condition_could_not_be_probed():
    probes = [Probe(3, 0, True, began=2.9), Probe(13, 0, False, began=3, blind=True)]
    verdict = judged(*probes, expect=[{"object": {"ref": "pod/a", "window": "always"}}])
    assert (verdict.result, "pod/a could not be probed for 10s" in verdict.headline) == (
        "pass",
        True,
    )


def test_a_comparison_does_not_take_the_timeout_for_a_percentile():
    journal = Journal(map(failing(3, 6, UNANSWERED, 1), RECORDS))
    figures = {(e.of, e.metric): value for e, value in figures_of(journal, judge(journal)).items()}
    assert (figures["http", "p99"], figures["http", "p50"] < 1) == (None, True)
