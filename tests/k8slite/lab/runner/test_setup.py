"""A Job of the setup that still runs is named in the verdict, and can be waited for."""

import pytest

from k8slite.experiments import run_scenario
from k8slite.lab.journal import Note

pytestmark = pytest.mark.slow

WAIT = {"until": {"object": {"ref": "job/init", "condition": "Complete"}}}


def run(*more):
    template = {
        "metadata": {"annotations": {"fake.k8slite.io/run-seconds": "12"}},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "x"}]},
    }
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "init"}}
    spec = {"cluster": {"controlPlanes": 1, "nodes": 1, "fast": True}, "steps": [{"wait": "1s"}]}
    setup = [{**job, "spec": {"template": template}}, *more]
    return run_scenario({**spec, "setup": setup}, simulate=True)


@pytest.mark.long
def test_the_run_goes_on_and_says_so_and_how_to_wait():
    outcome = run()
    assert outcome
    assert "while the Job init from its setup had not finished" in outcome.verdict.headline
    entry = "wait: {until: {object: {ref: job/init, condition: Complete}}}"
    assert any(entry in each.text for each in outcome.journal.of(Note))


@pytest.mark.long
def test_with_a_wait_the_steps_begin_after_the_job():
    outcome = run({"wait": WAIT})
    assert outcome
    assert ("Job" in outcome.verdict.headline, outcome.journal.phase("steps") > 12) == (False, True)


def test_a_wait_that_runs_out_makes_the_run_inconclusive():
    verdict = run({"wait": {**WAIT, "timeout": "3s"}}).verdict
    assert (verdict.result, "not within 3s" in verdict.reason) == ("inconclusive", True)
