"""The flags, the scenarios and the outputs of `k8slite chaos leader`."""

import attrs
import pytest

from k8slite.cli.chaos_leader import TESTS
from k8slite.cli.main import main
from k8slite.lab.journal.verdict import Check, Measurement, Result, Verdict
from k8slite.lab.kits.leader.suite.results import LeaderRow
from k8slite.lab.kits.leader.suite.scenarios import (
    QUESTIONS,
    Controller,
    Options,
    Replicas,
    plan_tests,
)
from k8slite.lab.suites.shared.contract import scenario_of
from k8slite.lab.targets.pods import PodInfo

PODS = [PodInfo("x", name, obj={"spec": {}}) for name in "abc"]
REPLICAS = Replicas("x/ctl", "app=ctl,tier in (a,b)", PODS)
CONTROLLER = Controller(
    replicas=REPLICAS, lease="x/lock", lease_seconds=15, nodes=3, control_planes=3
)


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["lock"], "with -f"),
        (["lock", "--upstream", "--name", "a"], "--upstream is for a temporary cluster"),
        (["lock", "-f", "missing.yaml"], "there is no file"),
        (["a/b/c", "--name", "a"], "the Lease: must be"),
        (["lock", "--name", "a", "--work-log", "("], "--work-log: is not a regular expression"),
        (["lock", "--name", "a", "--max-failover", "0s"], "--max-failover must be longer"),
        (["lock", "--name", "a", "--max-work-gap", "0s"], "--max-work-gap must be longer"),
    ],
)
def test_a_mistake_is_refused_before_a_cluster_starts(flags, words, capsys):
    assert main(["chaos", "leader", *flags]) == 2
    assert words in capsys.readouterr().err


@pytest.mark.parametrize(
    ("options", "limits"),
    [
        (Options(), [30]),
        (Options(work="true", logs="x", max_failover=5, max_overlap=0), [5, 0]),
        (Options(max_work_gap=7), [30, 7]),
    ],
)
def test_each_test_is_a_valid_scenario_with_the_limits_of_the_flags(options, limits):
    scenarios = [
        scenario_of(test.name, test.spec) for test in plan_tests(CONTROLLER, options, TESTS)
    ]
    assert tuple(scenario.name for scenario in scenarios) == tuple(QUESTIONS) == TESTS
    *timed, _ = scenarios[TESTS.index("freeze")].expect
    assert [entry.longest for entry in timed] == limits
    needing_work = [each.name for each in scenarios if each.expect[-1].kind == "workSeen"]
    assert needing_work == ["freeze", "partition", "renewal", "control-plane"]


def test_the_limits_reach_the_suite_and_the_command_that_repeats_it(monkeypatch):
    suites = []
    monkeypatch.setattr("k8slite.cli.chaos_suites.run_suite", suites.append)
    limits = ["--max-failover", "1m", "--max-overlap", "0s", "--max-work-gap", "2m"]
    main(["chaos", "leader", "lock", "--name", "a", *limits])
    main(suites[0].words[1:])
    options = Options(max_failover=60, max_overlap=0, max_work_gap=120)
    assert [suite.options for suite in suites] == [options] * 2


def test_a_standby_must_take_over_after_the_faults_of_the_control_plane():
    (test,) = plan_tests(CONTROLLER, Options(), ["control-plane"])
    crash = test.spec["steps"][-2]["kill"]
    assert crash["target"] == "leader:controller"
    assert test.spec["expect"][0]["failover"]["window"] == {"fault": crash["name"]}


def test_a_single_replica_skips_only_the_tests_that_need_a_standby():
    single = attrs.evolve(CONTROLLER, replicas=attrs.evolve(REPLICAS, pods=PODS[:1]))
    skipped = [test.name for test in plan_tests(single, Options(), TESTS) if test.skipped]
    assert skipped == ["freeze", "partition"]


def test_only_the_partition_is_skipped_where_pods_are_plain_processes():
    plain = attrs.evolve(CONTROLLER, runtime="process")
    tests = plan_tests(plain, Options(), ["partition", "rollout"])
    assert [test.name for test in tests if test.skipped] == ["partition"]


def test_the_lease_may_be_left_out(monkeypatch):
    suites = []
    monkeypatch.setattr("k8slite.cli.chaos_suites.run_suite", suites.append)
    main(["chaos", "leader", "--name", "a", "-n", "x", "--work-log", "sent"])
    main(suites[0].words[1:])
    assert [(suite.lease, suite.namespace) for suite in suites] == [("", "x")] * 2


def test_a_leader_with_host_network_is_cut_off_together_with_its_node():
    def partition(*nodes):
        pods = [PodInfo("x", "a", node=node, obj={"spec": {"hostNetwork": True}}) for node in nodes]
        controller = attrs.evolve(CONTROLLER, replicas=attrs.evolve(REPLICAS, pods=pods))
        return next(plan_tests(controller, Options(), ["partition"]))

    assert partition("n1", "n2").spec["steps"][1]["partition"]["target"] == "leader-node:controller"
    assert "hostNetwork" in partition("n1", "n1").skipped


@pytest.mark.parametrize("kind", ["freeze", "partition", "renewal"])
def test_a_fault_lasts_until_the_longest_lease_can_change_hands(kind):
    controller = attrs.evolve(CONTROLLER, other_leases={"x/other": 20})
    assert next(plan_tests(controller, Options(), [kind])).spec["steps"][2] == {"wait": "40s"}


@pytest.mark.parametrize(
    ("kind", "measured", "words"),
    [
        ("partition", [], "visible only with --work-log"),
        ("partition", ["log lines"], "no late work was seen"),
        ("renewal", [], "no late work was seen"),
        ("renewal", ["late actions"], "had an excuse"),
    ],
)
def test_a_finding_states_only_what_could_be_seen(kind, measured, words):
    check = Check("work/controller", Result.PASS, "", [Measurement(name, 3) for name in measured])
    test = next(plan_tests(CONTROLLER, Options(), [kind]))
    assert words in LeaderRow(test, Verdict(kind, [check]), Result.PASS).finding


def test_a_pass_says_that_the_leases_duration_was_assumed():
    (test,) = plan_tests(attrs.evolve(CONTROLLER, has_duration=False), Options(), ["slow-api"])
    assert test.caveats == ("the Lease stated no duration, so this test was planned for 15s",)
