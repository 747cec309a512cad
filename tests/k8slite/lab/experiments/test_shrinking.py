"""Shrinking finds the faults that matter, and workers keep the order of their results."""

import random

import pytest

from k8slite.lab.experiments.shrinking import faults_of, shrink
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.scenario.steps import Heal, Wait, planned_seconds, walk


def scenario_of(steps, **spec):
    header = {"apiVersion": "k8slite.io/v1", "kind": "Scenario"}
    return scenario_from({**header, "spec": {"steps": steps, **spec}})


def kill(number, **options):
    return {"kill": {"target": f"node-{number}", **options}}


def numbers_in(scenario):
    return {step.fault.target.number for step in faults_of(scenario.steps)}


def failing_if(fails):
    return lambda candidates: next(filter(fails, candidates), None)


@pytest.mark.parametrize("seed", range(12))
def test_exactly_the_faults_that_cause_a_failure_remain(seed):
    rng = random.Random(seed)
    count = rng.randint(3, 9)
    causes = set(rng.sample(range(1, count + 1), rng.randint(0, 3)))
    steps = []
    for number in range(1, count + 1):
        pair = [kill(number), {"wait": "1s"}]
        steps += rng.choice((pair, [{"parallel": pair}], [{"repeat": {"times": 2, "steps": pair}}]))
    found = shrink(scenario_of(steps), seed, failing_if(lambda each: causes <= numbers_in(each)))
    assert numbers_in(found) == causes
    assert len(faults_of(found.steps)) == len(causes)
    assert found.seed == seed


def test_needed_waits_stay_and_heals_go_with_their_fault():
    steps = [{"wait": "1s"}, kill(1), {"wait": "2s"}, kill(2, name="other"), {"wait": "3s"}]
    steps += [{"heal": "other"}, kill(3), {"wait": "4s"}]

    def fails(each):
        return {1, 3} <= numbers_in(each) and planned_seconds(each.steps) >= 5

    found = shrink(scenario_of(steps), 0, failing_if(fails))
    assert [step for step in found.steps if isinstance(step, Wait)] == [Wait(5.0)]
    assert not any(isinstance(step, Heal) for _, step in walk(found.steps))


def test_a_fault_that_a_window_names_stays():
    expect = [{"errors": {"max": "1%", "window": {"fault": "this"}}}]
    scenario = scenario_of([kill(1), kill(2, name="this")], expect=expect)
    assert numbers_in(shrink(scenario, 0, failing_if(lambda _: True))) == {2}
