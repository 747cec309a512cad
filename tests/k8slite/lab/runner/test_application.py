"""What the observers see of an application, on simulated clusters."""

import pytest

from k8slite.experiments import Invalid, run_scenario
from k8slite.lab.journal import FaultStarted, PodEvent, Probe, WorkloadState
from k8slite.lab.runner.observers.application import ApplicationObserver
from k8slite.lab.runner.observers.pods import PodObserver
from tests.k8slite.lab.journals import troubles

pytestmark = [pytest.mark.slow, pytest.mark.simulated]

PODS = "pods:default/app=a"
MESH = {
    "apiVersion": "chaos-mesh.org/v1alpha1",
    "kind": "PodChaos",
    "metadata": {"name": "x"},
    "spec": {"action": "pod-kill", "mode": "all", "selector": {"labelSelectors": {"app": "a"}}},
}
NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "later"}}


def pod(restart="Always", **notes):
    annotations = {f"fake.k8slite.io/{k.replace('_', '-')}": v for k, v in notes.items()}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "a", "labels": {"app": "a"}, "annotations": annotations},
        "spec": {"restartPolicy": restart, "containers": [{"name": "c", "image": "x"}]},
    }


def restarts(pod):
    return sum(status["restartCount"] for status in pod["status"].get("containerStatuses", ()))


def job():
    template = {"metadata": {"labels": {"app": "a"}}, "spec": pod("Never")["spec"]}
    spec = {"backoffLimit": 0, "template": template}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a"}, "spec": spec}


def run(*steps, setup=(), expect=()):
    spec = {
        "cluster": {"controlPlanes": 1, "nodes": 1, "fast": True},
        "load": [{"api": {"rate": 6}}],
    }
    spec |= {"setup": list(setup), "expect": list(expect), "recoveryTimeout": "15s"}
    return run_scenario({**spec, "steps": [*steps, {"wait": "2s"}]}, simulate=True)


def test_a_pod_that_comes_back_passes_and_its_restart_and_events_are_recorded():
    outcome = run(
        {"kill": PODS}, setup=[pod()], expect=[{"object": {"ref": "pod/a", "once": True}}]
    )
    assert (troubles(outcome.verdict), outcome.verdict.check("appReady").result) == ({}, "pass")
    events = outcome.journal.of(PodEvent)
    assert {"Restarted", "Started"} <= {each.reason for each in events}
    (probe,) = outcome.journal.of(Probe)
    assert probe.t > max(each.t for each in events)


@pytest.mark.long
@pytest.mark.parametrize(
    ("step", "setup", "words"),
    [
        ({"kill": PODS}, pod("Never"), "is not ready"),
        (MESH, pod(), "it is gone"),
        ({"wait": "22s"}, pod(run_seconds="4", exit_code="1"), "pod/a"),
        ({"wait": "27s"}, pod(run_seconds="8", exit_code="137"), "pod/a"),
        ({"kill": PODS}, job(), "job/a is not ready"),
    ],
    ids=["is dead", "is gone", "crashes soon", "is killed after a while", "fails its Job"],
)
def test_no_pass_if_a_pod_of_the_setup(step, setup, words):
    verdict = run(step, setup=[setup]).verdict
    assert troubles(verdict) == {"appReady": "fail"}
    assert (words in verdict.headline, "of the application" in verdict.headline) == (True, True)


@pytest.mark.long
def test_a_crash_loop_fails_even_if_a_list_shows_a_restart_before_the_watch_does(monkeypatch):
    saw_pod = PodObserver.saw_pod
    withheld = []

    def lagging(self, old, new, deleted):
        is_restart = old and restarts(new) > restarts(old) > 0
        if is_restart:
            withheld.append(new)
        else:
            saw_pod(self, old, new, deleted)

    monkeypatch.setattr(PodObserver, "saw_pod", lagging)
    verdict = run({"wait": "5s"}, setup=[pod(run_seconds="2", exit_code="1")]).verdict
    assert withheld
    assert troubles(verdict) == {"appReady": "fail"}


@pytest.mark.long
@pytest.mark.parametrize("is_inherited", [True, False])
def test_a_restart_delay_from_before_the_scenario_is_waited_for(is_inherited, monkeypatch):
    saw_record = ApplicationObserver.saw_record

    def list_again(self, record):
        """Let the first three kills count as those of earlier tests on the same cluster."""
        if is_inherited and isinstance(record, FaultStarted) and record.id == 4:
            self._workloads = [w._replace(pods=self._pods_of(w.obj)) for w in self._workloads]
        saw_record(self, record)

    monkeypatch.setattr(ApplicationObserver, "saw_record", list_again)
    kills = [step for wait in ("5s", "15s", "25s") for step in ({"kill": PODS}, {"wait": wait})]
    outcome = run(*kills, {"kill": PODS}, setup=[pod()])
    assert any("CrashLoopBackOff" in state.problem for state in outcome.journal.of(WorkloadState))
    assert troubles(outcome.verdict) == ({} if is_inherited else {"appReady": "fail"})


@pytest.mark.long
@pytest.mark.parametrize(
    ("step", "expect"),
    [
        (MESH, {"object": {"ref": "pod/a", "absent": True}}),
        (MESH, {"outage": {"window": "after"}}),
        ({"delete": pod()}, {"errors": "1%"}),
    ],
    ids=["absent", "outage", "deleted by a step"],
)
def test_no_blame_for_a_loss_that_the_scenario_expects(step, expect):
    assert troubles(run(step, setup=[pod()], expect=[expect]).verdict) == {}


def test_no_pass_if_the_dead_pod_was_made_by_a_step():
    verdict = run({"apply": pod("Never")}, {"wait": "2s"}, {"kill": PODS}).verdict
    assert troubles(verdict) == {"appReady": "fail"}


def test_no_pass_if_an_entry_about_something_else_names_the_dead_pod():
    failed = {"ref": "pod/a", "jsonPath": ".status.containerStatuses[0].started", "equals": False}
    verdict = run({"kill": PODS}, setup=[pod("Never")], expect=[{"object": failed}]).verdict
    assert troubles(verdict) == {"appReady": "fail"}


@pytest.mark.long
def test_no_pass_if_a_check_that_is_made_once_would_hold_later():
    entry = {"ref": "pod/a", "jsonPath": ".status.phase", "equals": "Succeeded"}
    verdict = run(setup=[pod("Never", run_seconds="12")], expect=[{"object": entry}]).verdict
    assert (troubles(verdict), "became true" in verdict.check("object").remark) == ({}, True)
    once = [{"object": {**entry, "once": True}}]
    verdict = run(setup=[pod("Never", run_seconds="12")], expect=once).verdict
    assert troubles(verdict) == {"object": "fail"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"ref": "pods", "namespace": "defualt"}, r"object.namespace: .* did you mean 'default'"),
        ({"ref": "podz"}, r"object.ref: .* did you mean 'pods'"),
    ],
    ids=["namespace", "kind"],
)
def test_no_pass_if_something_is_absent_from_an_unknown(fields, words):
    entry = {"object": {**fields, "absent": True}}
    with pytest.raises(Invalid, match=rf"expect\[0\].{words}"):
        run(expect=[entry])
    with pytest.raises(Invalid, match=rf"steps\[0\].wait.until.{words}"):
        run({"wait": {"until": entry}})


@pytest.mark.long
def test_no_blame_for_a_namespace_that_a_step_makes():
    entry = {"object": {"ref": "pods", "namespace": "later", "absent": True}}
    assert troubles(run({"apply": NAMESPACE}, expect=[entry]).verdict) == {}


def test_no_pass_if_a_short_fault_falls_between_two_probes():
    probe = {"service": "default/web", "window": "always", "every": "1m", "timeout": "500ms"}
    pause = {"pause": {"target": "pods:default/app=web", "for": "1s"}}
    verdict = run({"wait": "1s"}, pause, setup=["shipped:web"], expect=[{"http": probe}]).verdict
    assert troubles(verdict) == {"http": "fail"}
