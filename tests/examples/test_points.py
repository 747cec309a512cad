"""The scenarios of real programs can be read, also where those programs are missing."""

import pytest

from bench.search import POINTS, ROWS
from k8slite.lab.scenario.files import read_scenarios


@pytest.mark.parametrize("name", ROWS)
def test_each_row_of_the_benchmark_has_an_application_under_load(name):
    ((scenario, _),) = read_scenarios(ROWS[name].scenario, settings=ROWS[name].parameters)
    assert scenario.apps[0].name in [getattr(load, "app", None) for load in scenario.loads]


@pytest.mark.parametrize("file", sorted(POINTS.glob("*.yaml")), ids=lambda file: file.stem)
def test_each_example_can_be_read(file):
    ((scenario, _),) = read_scenarios(file)
    assert scenario.apps


@pytest.mark.parametrize("task", ["defrag", "upgrade"])
def test_the_examples_of_maintenance_declare_their_tasks(task):
    ((scenario, _),) = read_scenarios(POINTS / f"etcd-{task}.yaml")
    assert scenario.apps[0].task(task)
