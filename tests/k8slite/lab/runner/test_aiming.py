"""Targets of applications, the pods that a step has hit, and durations that are drawn."""

import pickle

import jsonschema
import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.runner.aiming import aimed, questions
from k8slite.lab.scenario.format import json_schema, mapping_of, scenario_from
from k8slite.lab.scenario.steps import Wait, expand, planned_seconds
from k8slite.lab.targets.pods import Pods
from k8slite.lab.world import CannotInject
from tests.k8slite.lab.runner.test_leaders import APP, scenario, simulated


def aim(step, count):
    """The fault for pods that are ranked by their numbers."""
    fault, ranked = parse_step(step), Pods(names=tuple(f"default/p{n}" for n in range(count)))
    return aimed(fault, dict.fromkeys(questions(fault, 0), ranked), {})


def numbers(target):
    return "".join(c for c in str(target) if c.isdigit())


@pytest.mark.parametrize(
    ("count", "minority", "majority"), [(3, "0", "12"), (4, "0", "123"), (5, "01", "234")]
)
def test_a_minority_has_the_leader_and_a_majority_the_others(count, minority, majority):
    fault = aim({"partition": {"target": "minority:db", "peers": "majority:db"}}, count).fault
    assert (numbers(fault.target), numbers(fault.peers)) == (minority, majority)


@pytest.mark.parametrize(
    ("shape", "count", "groups"),
    [("majority", 5, ["01", "234"]), ("bridge", 5, ["01", "34"]), ("bridge", 3, ["0", "2"])],
)
def test_a_shape_divides_an_application_by_its_leader(shape, count, groups):
    fault = aim({"partition": {"target": "app:db", "shape": shape, "for": "3s"}}, count).fault
    assert ([*map(numbers, fault.groups)], fault.seconds) == (groups, 3)


@pytest.mark.parametrize(
    "step", [{"kill": "minority:db"}, {"partition": {"target": "app:db", "shape": "bridge"}}]
)
def test_two_pods_have_no_minority_and_no_bridge(step):
    with pytest.raises(CannotInject, match="has 2"):
        aim(step, 2)


@pytest.mark.long
@pytest.mark.slow
def test_a_later_step_hits_the_pods_that_an_earlier_one_drew():
    drawn = [{"kill": {"target": "any:db", "name": "first"}}, {"kill": "hit:first"}]
    steps = [{"kill": "minority:db"}, {"kill": "majority:db"}, *drawn * 3]
    hopeless = {"wait": {"until": {"failover": "db"}, "timeout": "1s", "required": False}}
    outcome = simulated(["replica"] * 4 + ["primary"], hopeless, *steps)
    minority, majority, *hit = (set(span.fault.targets) for span in outcome.journal.faults)
    assert (len(minority), len(majority)) == (2, 3)
    assert "default/db-4" in minority - majority
    assert hit[::2] == hit[1::2]
    assert [len(each) for each in hit] == [1] * 6
    assert outcome.verdict.check("run").result == "pass"


RANGES = [
    {"wait": "2s..5s"},
    {"delay": {"target": "raft-leader", "by": "100ms..1s", "for": "0s..3s", "name": "slow"}},
    {"random": {"from": [{"kill": "raft-leader"}], "every": "0s..1s", "times": 1}},
]


def test_the_seed_draws_each_range_within_its_ends():
    steps = scenario_from(scenario(steps=RANGES)).steps
    seen = set()
    for seed in range(50):
        wait, delay, _, pause = expand(steps, seed)
        assert 2 <= wait.seconds <= 5
        assert 0.1 <= delay.fault.by <= 1
        assert 0 <= delay.fault.seconds <= 3
        assert 0 <= pause.seconds <= 1
        assert type(wait.seconds) is type(delay.fault.by) is float
        assert expand(pickle.loads(pickle.dumps(steps)), seed)[:2] == (wait, delay)
        seen.add((wait, delay, pause))
    assert len(seen) == 50


@pytest.mark.long
def test_ranges_are_written_as_they_were_read_and_fit_the_schema():
    written = mapping_of(scenario_from(scenario(steps=RANGES)))
    assert written["spec"]["steps"][:2] == RANGES[:2]
    jsonschema.validate(written, json_schema())


def test_a_repetition_for_a_time_counts_the_waits_that_were_drawn():
    repeat = {"repeat": {"for": "20s", "steps": [{"wait": "1s..9s"}]}}
    steps = expand(scenario_from(scenario(steps=[repeat])).steps, 1)
    assert all(isinstance(step, Wait) for step in steps)
    assert planned_seconds(steps[:-1]) < 20 <= planned_seconds(steps)


@pytest.mark.parametrize(
    ("steps", "words"),
    [
        ([{"wait": "5s..2s"}], "from the shorter"),
        ([{"wait": "2..5s"}], "wait"),
        ([{"wait": "2s-5s"}], "two dots"),
        ([{"wait": {"min": "2s", "max": "5s"}}], "two dots"),
        ([{"kill": {"target": "node-1", "for": ["2s", "5s"]}}], r"kill\.for: .*two dots"),
        ([{"kill": {"target": "node-1", "for": "2s..inf"}}], "from the shorter"),
        ([{"delay": {"target": "node-1", "by": "1s..2m"}}], "at most 60s"),
        ([{"kill": "hit:cut"}, {"pause": {"target": "any:db", "name": "cut"}}], "earlier step"),
        ([{"pause": {"target": "node-1", "name": "cut"}}, {"kill": "hit:cut"}], "not aimed at"),
        ([{"kill": "minority:dbb"}], "did you mean 'db'"),
    ],
)
def test_mistakes_are_refused(steps, words):
    with pytest.raises(Invalid, match=words):
        scenario_from(scenario(apps=[APP], steps=steps))
