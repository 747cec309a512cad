"""Shrinking finds the faults that matter, and workers keep the order of their results."""

import os
import random
import signal
import time
from contextlib import closing

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.shrinking import faults_of, shrink
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.scenario.steps import Heal, Wait, planned_seconds, walk
from k8slite.lab.worlds.simulation import workers
from k8slite.lab.worlds.simulation.workers import WorkerFailed, in_parallel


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


def test_results_come_in_order_from_other_processes(monkeypatch):
    monkeypatch.setattr(workers, "cores", lambda: 3)

    def work(number):
        time.sleep(0.05 if number == 0 else 0)
        return number, os.getpid()

    numbers, pids = zip(*in_parallel(work, range(5)), strict=True)
    assert numbers == (0, 1, 2, 3, 4)
    assert len({*pids, os.getpid()}) == 6


def test_closing_ends_the_workers(monkeypatch):
    monkeypatch.setattr(workers, "cores", lambda: 2)
    of_other_tests = set(workers.multiprocessing.active_children())
    with closing(in_parallel(time.sleep, [0, 600])) as results:
        next(results)
        (worker,) = set(workers.multiprocessing.active_children()) - of_other_tests
    assert worker.exitcode == -signal.SIGKILL


def refuse(_):
    raise Invalid("no", "spec", 1)


@pytest.mark.parametrize(
    ("work", "error", "words"),
    [
        (lambda _: os.kill(os.getpid(), signal.SIGKILL), WorkerFailed, "code -9"),
        (lambda _: 1 / 0, WorkerFailed, "ZeroDivisionError"),
        (refuse, Invalid, r"spec\[1\]: no"),
    ],
)
def test_a_worker_that_fails_is_reported(work, error, words):
    with pytest.raises(error, match=words):
        list(in_parallel(work, [0]))
