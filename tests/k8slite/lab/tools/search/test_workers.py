"""Workers run trials in processes of their own, as many at once as the machine bears."""

import contextlib
import multiprocessing
import os
import signal
import time

import attrs
import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments import capacity
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.journal.verdict import Result
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.tools.search import workers as module
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.subject import jobs_of
from k8slite.lab.tools.search.trials import Trial, Use
from k8slite.lab.tools.search.workers import TrialWorkers

pytestmark = pytest.mark.slow


def planned(**fields):
    return Trial(
        number=1, seed=1, schedule=Schedule(0), result=Result.ERROR, use=Use.TRIAL, **fields
    )


def perform(series, trial, known):
    """Does what the trial's reason says. Its journal is the worker's pid."""
    if trial.reason == "die":
        os.kill(os.getpid(), signal.SIGKILL)
    if trial.reason == "mistake":
        raise Invalid("no such kind")
    return attrs.evolve(trial, result=Result.PASS), b"%d" % os.getpid()


def one(workers, **fields):
    workers.start(planned(**fields), frozenset())
    return workers.wait(lambda: None)


def test_a_worker_is_kept_for_the_next_trial_and_replaced_if_it_dies():
    with contextlib.closing(TrialWorkers(perform, 1, 1)) as workers:
        pid = one(workers)[1]
        assert one(workers)[1] == pid != b"%d" % os.getpid()
        assert one(workers, reason="die")[0].reason == "the worker was killed"
        assert one(workers)[1] not in (pid, b"")
        with pytest.raises(Invalid, match="no such kind"):
            one(workers, reason="mistake")
    assert not multiprocessing.active_children()


def test_more_run_at_once_while_none_is_starved_and_fewer_when_one_is():
    widths = []
    with contextlib.closing(TrialWorkers(perform, 1, 3)) as workers:
        for starved in (0.0, 0.5):
            for _ in range(3):
                while len(workers.pending) < workers.width:
                    workers.start(planned(starved=starved), frozenset())
                while workers.pending:
                    workers.wait(lambda: None)
            widths.append(workers.width)
    assert widths == [3, 1]


def test_trials_that_were_starved_together_cost_only_one_worker():
    with contextlib.closing(TrialWorkers(perform, 1, 3, width=3)) as workers:
        for _ in range(3):
            workers.start(planned(starved=0.5), frozenset())
        while workers.pending:
            workers.wait(lambda: None)
        assert workers.width == 2


@pytest.mark.parametrize(("idle_share", "width"), [(1.0, 2), (0.0, 1)])
def test_idle_processors_make_room_for_another_trial_before_one_ends(
    idle_share, width, monkeypatch, tmp_path
):
    def until_told(series, trial, known):
        while not (tmp_path / "told").exists():
            time.sleep(0.01)
        return perform(series, trial, known)

    monkeypatch.setattr(module, "IDLE_SECONDS", 0.1)
    idle = idle_share * len(os.sched_getaffinity(0))
    monkeypatch.setattr(capacity, "sample_cpus", lambda: (t := time.monotonic(), idle * t))
    monkeypatch.setattr(capacity, "available_memory", lambda: capacity.CLUSTER_BYTES)
    with contextlib.closing(TrialWorkers(until_told, 1, 3)) as workers:
        workers.start(planned(starved=0.3), frozenset())
        workers.wait((tmp_path / "told").touch)
        assert workers.width == width


def test_sigterm_interrupts_the_trials_and_waits_for_their_cleanup(tmp_path):
    def endless(series, trial, known):
        try:
            (tmp_path / "running").touch()
            time.sleep(600)
        finally:
            (tmp_path / "running").rename(tmp_path / "cleaned")

    workers, handler = TrialWorkers(endless, 1, 1), signal.getsignal(signal.SIGTERM)
    with workers.closing():
        workers.start(planned(), frozenset())
        while not (tmp_path / "running").exists():
            time.sleep(0.01)
        with pytest.raises(KeyboardInterrupt):
            workers.wait(lambda: signal.raise_signal(signal.SIGTERM))
    assert (tmp_path / "cleaned").exists()
    assert signal.getsignal(signal.SIGTERM) is handler


@pytest.mark.parametrize(
    ("volume", "nodes", "is_alone"),
    [
        ("emptyDir: {}", {"isolated_nodes": False}, False),
        ("hostPath: {path: /srv}", {"isolated_nodes": False}, True),
        ("hostPath: {path: /srv}", {"isolated_nodes": True, "mount": "/srv"}, True),
        ("hostPath: {path: /srv}", {"isolated_nodes": True, "mount": "/srv:ro"}, False),
    ],
)
def test_trials_that_share_files_of_the_machine_run_alone(
    volume, nodes, is_alone, tmp_path, monkeypatch, assumed_containers
):
    monkeypatch.setattr(capacity, "available_memory", lambda: 2 * capacity.CLUSTER_BYTES)
    pod = f"{{containers: [{{name: c, image: busybox}}], volumes: [{{name: v, {volume}}}]}}"
    (tmp_path / "s.yaml").write_text(
        "apiVersion: k8slite.io/v1\nkind: Scenario\nspec:\n  setup:\n"
        f"  - {{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {pod}}}\n"
    )
    experiment = plan(read_scenario(tmp_path / "s.yaml"))
    confined = attrs.evolve(
        experiment, spec=attrs.evolve(experiment.spec, runtime="oci", proxy="iptables", **nodes)
    )
    assert (jobs_of(confined) == 1) == is_alone
    assert jobs_of(attrs.evolve(confined, is_new=False)) == 1
