"""A check with its own observation needs one file, and one line in a list."""

import pytest

from k8slite.experiments import Invalid, Observer, run_scenario
from k8slite.lab.base import kits
from k8slite.lab.checkers import CHECKERS
from k8slite.lab.scenario.observer import OBSERVERS
from tests.k8slite.lab.kits import cordons

CORDON = {
    "apiVersion": "v1",
    "kind": "Node",
    "metadata": {"name": "node-1"},
    "spec": {"unschedulable": True},
}
SPEC = {
    "cluster": {"controlPlanes": 1, "nodes": 1},
    "steps": [{"wait": "2s"}],
    "expect": [{"noCordons": {}}],
}


def simulated(spec, **classes):
    return run_scenario(spec, simulate=True, seed=1, **classes)


@pytest.mark.simulated
def test_a_plugin_file_brings_a_check_with_its_own_observation():
    steps = [{"wait": "2s"}, {"apply": CORDON}, {"wait": "2s"}]
    outcome = simulated({**SPEC, "plugins": [cordons.__file__], "steps": steps})
    check = outcome.verdict.check("noCordons")
    assert (check.result, check.text) == ("fail", "node-1 was cordoned")
    assert check.violation.t > outcome.journal.phase("steps") + 2


@pytest.mark.simulated
def test_one_line_in_the_list_of_kits_makes_the_same_file_built_in(monkeypatch):
    assert "noCordons" not in CHECKERS
    assert "cordons" not in OBSERVERS
    monkeypatch.setattr(kits, "KITS", [*kits.KITS, cordons.__name__])
    for table in (CHECKERS, OBSERVERS):
        monkeypatch.delattr(table, "_built_in")  # so that it reads the list again
    assert simulated(SPEC).verdict.check("noCordons").result == "pass"


@pytest.mark.simulated
def test_an_exception_in_an_observer_is_an_error_that_names_its_line():
    class Broken(Observer):
        kind = "broken"

        async def prepare(self):
            raise KeyError("oops")

    verdict = simulated({**SPEC, "expect": []}, observers=[Broken]).verdict
    assert verdict.result == "error"
    assert f"KeyError: 'oops' ({__file__}:" in verdict.headline


def test_an_observer_cannot_take_the_kind_of_a_built_in_one():
    with pytest.raises(Invalid, match="'address', which is taken by AddressObserver"):
        simulated(SPEC, observers=[type("Mine", (Observer,), {"kind": "address"})])
