"""When a run is judged, and what its journal alone then shows. Time is virtual."""

import contextlib
import json
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from k8slite.lab import journal as j
from k8slite.lab.checkers import judge
from k8slite.lab.kits.operator.explorer import trial as trials
from k8slite.lab.kits.operator.explorer.campaign import _Controls
from k8slite.lab.kits.operator.explorer.comparing import Comparer
from k8slite.lab.kits.operator.explorer.findings import (
    NOT_FIRED,
    PlanResult,
    bugs_of,
    findings_of,
    result_of,
)
from k8slite.lab.kits.operator.explorer.plan_files import read_plan
from k8slite.lab.kits.operator.explorer.plans import select_plans
from k8slite.lab.kits.operator.explorer.scenarios import PlanSteps
from k8slite.lab.kits.operator.explorer.subject import OperatorPlan
from k8slite.lab.report.sequence import card
from k8slite.lab.scenario.steps import StopSteps
from k8slite.lab.worlds.light.world import _hide_values
from tests.k8slite.lab.kits.operator.runs import MAPS, Run, reference_of

PLAN = OperatorPlan(perturbation="crash-after-write", text="it crashed", step=1)


@pytest.fixture(autouse=True)
def idle_machine(monkeypatch):
    monkeypatch.setattr(trials, "SLOWNESS_MAX", 1.0)


class Played(Run):
    """A run on trio's clock, with a comparer. Each reading of the clock differs from the last."""

    def __init__(self):
        self.readings = 0
        super().__init__(4, self.clock)
        replica = SimpleNamespace(output=lambda: "its last line")
        world = SimpleNamespace(
            history=self.history, poll=trio.lowlevel.checkpoint, replicas=[replica]
        )
        reference = reference_of()
        trial = trials.Trial(reference.spec, {}, world, self.journal, self.content)
        self.comparer = Comparer(trial, reference)

    def clock(self):
        self.readings += 1
        return trio.current_time() + self.readings * 2e-6

    async def settle(self, *changes, step=1):
        """Make each change at its time while the step settles. Returns how long that took."""

        async def change(seconds, make):
            await trio.sleep(seconds)
            make()

        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            for each in changes:
                nursery.start_soon(change, *each)
            with contextlib.suppress(StopSteps):
                await self.comparer.settle(step)
            nursery.cancel_scope.cancel()
        return trio.current_time() - began

    def verdict(self):
        self.add(j.End)
        return judge(j.read_journal(self.content.getvalue().splitlines(keepends=True)))

    def results(self):
        return {check.name: check.result.value for check in self.verdict().checks}


async def test_a_right_run_passes_at_once_and_only_the_oracles_that_were_applied(autojump_clock):
    run = Played()
    run.fault("refusal")
    assert await run.settle() < 1
    results = run.results()
    assert (results["same-end"], results["clean-deletion"]) == ("pass", "skipped")
    assert results["idempotent"] == "skipped"


@pytest.mark.parametrize(("repaired_at", "result"), [(60, "pass"), (80, "fail")])
async def test_a_wrong_run_has_its_patience_to_get_right(repaired_at, result, autojump_clock):
    run = Played()
    run.fault("refusal")
    run.report(phase="Failed")
    assert 60 <= await run.settle((repaired_at, run.report)) < 72
    assert run.results()["same-end"] == result


async def test_a_run_is_not_wrong_before_a_control_run_has_waited(autojump_clock):
    run, began = Played(), trio.current_time()
    run.comparer.has_control_waited = lambda step, seconds: trio.current_time() - began > 100
    run.report(phase="Failed")
    assert await run.settle() > 100


async def test_what_a_control_run_shows_too_is_no_bug_but_is_named(autojump_clock):
    run, control = Played(), Played()
    control.comparer.reference = reference = run.comparer.reference
    run.fault("refusal")
    run.report(phase="Old")
    control.report(phase="Old")
    await run.settle((30, lambda: _Controls(None, reference, None)._add_noise(control.comparer, 1)))
    assert run.results()["same-end"] == "pass"
    assert "status.phase of widgets default/web" in reference.describe_noise()[0]


async def test_a_control_run_that_is_stuck_excuses_nothing(autojump_clock):
    control = Played()
    reference, known = control.comparer.reference, set(control.comparer.reference.noise)
    control.write(MAPS, control.child, "DELETED", ours=False)
    control.comparer.trial.activity.begun = control.journal.now()
    with pytest.raises(StopSteps):
        await _Controls(None, reference, None)._settle(control.comparer, 1)
    assert reference.noise == known


async def test_a_duplicate_needs_no_patience_and_has_a_timeline(autojump_clock):
    run = Played()
    run.fault("crash-after-write")
    run.write(MAPS, run.child, faults=["crash-after-write"])
    run.add(j.OperatorProcess, "killed")
    run.make_child()
    assert await run.settle() < 5
    violation = run.verdict().check("same-effects").violation
    assert [kind for _, kind, _ in violation.timeline][-5:] == [
        "hit",
        "fault",
        "fault",
        "write",
        "violation",
    ]
    assert "the operator is killed" in str(card("same-effects", violation))
    result = result_of(PLAN, run.content.getvalue())
    assert (result.result, result.output) == ("fail", ["its last line"])
    finding = next(findings_of(0, bugs_of([result]), [result]))
    assert finding.timeline == violation.timeline


@pytest.mark.parametrize("allowed", [True, False])
async def test_an_exit_is_a_bug_or_else_a_note(allowed, autojump_clock):
    run = Played()
    run.fault("refusal")
    run.add(j.OperatorProcess, "exited", 1, 3, allowed)
    run.add(j.OperatorProcess, "started")
    await run.settle()
    result = result_of(PLAN, run.content.getvalue())
    assert ("operator exited" in result.note, "exit code 3" in result.reason) == (
        allowed,
        not allowed,
    )


@pytest.mark.parametrize(("credential", "result"), [("old", "fail"), ("new", "pass")])
async def test_a_former_leader_must_not_write(credential, result, autojump_clock):
    run = Played()
    run.write(MAPS, run.child, credential="old")
    run.fault("zombie-leader")
    for event, replica in (("paused", 1), ("started", 2), ("resumed", 1), ("paused", 2)):
        run.add(j.OperatorProcess, event, replica)
    run.write(MAPS, run.child, credential=credential)
    run.add(j.OperatorProcess, "resumed", 2)
    await run.settle()
    assert run.results()["same-effects"] == result


def triggered(*others):
    passed = PlanResult(PLAN, "pass", 1.0, checked=frozenset(["settles"]))
    return list(findings_of(0, [], [*[passed] * 20, *others]))[-1]


def test_skipped_and_untriggered_plans_are_counted_and_named():
    skipped, missed = (
        PlanResult(PLAN, "skipped", 0, "why"),
        PlanResult(PLAN, "untriggered", 0, NOT_FIRED),
    )
    found = triggered(skipped, skipped, missed)
    assert found.result == "pass"
    assert found.text.startswith(
        "20 of 23 plans took effect; 2 skipped, as why; 1 not triggered: it"
    )
    assert triggered(missed, missed, missed).result == "inconclusive"


async def test_a_violation_before_the_fault_is_neither_a_bug_nor_a_pass(autojump_clock):
    run = Played()
    run.make_child()
    await run.settle()
    result = result_of(PLAN, run.content.getvalue())
    assert (result.result, triggered(result).result) == ("untriggered", "inconclusive")
    assert "was created twice" in result.note


async def test_a_plan_whose_operator_does_not_come_back_does_not_pass(autojump_clock):
    run = Played()
    run.fault("absence")
    run.add(j.FaultEvidence, 1, "it was killed")
    run.add(j.OperatorProcess, "started")
    await PlanSteps(run.comparer, PLAN)._recover()
    found = triggered(result_of(PLAN, run.content.getvalue()))
    assert (found.result, "did not read its objects" in found.text) == ("inconclusive", True)


async def test_a_plan_whose_fault_hits_nothing_is_skipped(autojump_clock):
    run = Played()
    run.fault("time-travel")
    run.add(j.FaultEvidence, 1, "no hit", False)
    with pytest.raises(StopSteps):
        await PlanSteps(run.comparer, PLAN)._recover()
    assert result_of(PLAN, run.content.getvalue()).result == "skipped"


def test_an_exploration_says_what_it_does_not_try_or_compare():
    assert "time-travel" in select_plans(reference_of(), ["time-travel", "restart"])[1][0]
    assert "writes have plans" in select_plans(reference_of(), ["restart"])[1][0]
    assert not reference_of().compares_nothing
    assert reference_of(ignore=("*",)).compares_nothing


def test_a_journal_has_no_values_of_secrets():
    copy = {"kubectl.kubernetes.io/last-applied-configuration": '{"data": {"key": "c2VjcmV0"}}'}
    secret = {"metadata": {"annotations": copy}, "data": {"key": "c2VjcmV0", "other": "b3RoZXI="}}
    _hide_values(secret)
    assert "c2VjcmV0" not in json.dumps(secret)
    assert secret["data"]["key"] != secret["data"]["other"]


def test_a_plan_file_of_the_first_release_is_read():
    spec, plan = read_plan(Path(__file__).with_name("released-plan.yaml"))
    assert (spec.workload, plan.faults[0].object) == (
        ("create.yaml", "change.yaml"),
        "default/web-*",
    )
