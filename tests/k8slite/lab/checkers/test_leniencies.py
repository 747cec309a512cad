"""A pass names the shortened timeouts and protections that helped it, and no others."""

import pytest

from k8slite.cluster.settings.timings import FAST, REALISTIC, with_store_timers
from k8slite.experiments import run_scenario
from k8slite.lab.checkers.leniencies import leniencies
from k8slite.lab.journal import (
    FaultEnded,
    FaultStarted,
    Journal,
    JournalWriter,
    LeaseHeld,
    LoadStarted,
    Op,
    Phase,
    Readiness,
    Run,
    Step,
)
from k8slite.lab.journal.leniency import leniency_caveat, shortened
from k8slite.lab.journal.realism_records import ApiClients, VolumeMoved
from k8slite.lab.report.results.junit import junit_xml
from k8slite.lab.runner.observers.realism import record_settings
from k8slite.lab.tools.search.directory import merge, save_part
from k8slite.lab.tools.search.results import Part
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.trials import Trial, trial_of
from k8slite.testing.verdicts import LOGGER
from tests.k8slite.lab.journals import RECORDS, judged

START = [
    Phase(1.0, "steps"),
    *(Readiness(0.0, "node", f"node-{n}", "ready") for n in (1, 2)),
    Readiness(0.0, "pod", "default/a", "ready", place="node-1"),
    Readiness(0.0, "pod", "kube-system/kube-dns-node-2", "ready", place="node-2"),
]
ROLLOUT = [
    Readiness(5.0, "pod", "default/b", "ready"),
    Readiness(5.1, "pod", "default/a", "unready", "Terminating"),
    Op(5.0, 5.0, 5.1, "http", "request", "ok"),
]
OPERATOR = ApiClients(9.0, ["default/a"])
NODE_LOST = Readiness(5.0, "node", "node-1", "unready")


def settings(timings):
    records, journal = [], JournalWriter(None, lambda: 0.0)
    journal.listeners.append(records.append)
    record_settings(timings, journal)
    return records


def fault(target, kind="kill", t=2):
    return [FaultStarted(t, t, kind, "", [target]), FaultEnded(t + 1, t)]


@pytest.mark.parametrize(
    ("records", "kinds"),
    [
        ([OPERATOR], []),
        ([NODE_LOST], ["timeouts"]),
        ([NODE_LOST._replace(name="node-2")], []),
        ([*fault("raftkv-1"), LoadStarted(0.0, "http", "http")], []),
        ([*fault("raftkv-1"), LoadStarted(0.0, "mine", "command")], ["failover"]),
        ([*fault("raftkv-1"), Step(2.5, 2.6, "", kind="run")], ["failover"]),
        ([*fault("raftkv-1"), Step(1.5, 1.6, "", kind="run")], []),
        ([*fault("apiserver-2", "pause"), OPERATOR], ["failover"]),
        ([*fault("raftkv-1", "delay"), OPERATOR], []),
        (fault("default/a"), []),
        (ROLLOUT, ["timeouts"]),
        (ROLLOUT[1:], []),
        ([*fault("default/a"), *fault("default/a", t=6)], ["backOff"]),
        ([VolumeMoved(5.0, "default/data", "a", "b")], ["volume"]),
    ],
)
def test_only_help_that_reached_the_users_software_is_reported(records, kinds):
    assert [e.kind for e in leniencies(Journal([*settings(FAST), *START, *records]))] == kinds
    assert leniencies(Journal([*settings(REALISTIC), *START, *records])) == []


def test_the_verdict_junit_and_a_saved_search_give_the_figures_and_the_flag(tmp_path):
    verdict = judged(*settings(FAST), NODE_LOST)
    trial = trial_of(Trial.planned(1, 0, Schedule(0.0)), Journal(RECORDS), verdict)
    save_part(Part(name="a", identity="", unit="seed", trials=(trial,)), tmp_path)
    search = merge([tmp_path])
    for text in (verdict.headline, junit_xml([verdict]).decode(), search.headline):
        assert "pod eviction 5s instead of 5m): a realistic cluster, without --fast," in text
    for result in (verdict, search):
        figures = result.to_json()["leniencies"][0]["timeouts"]
        assert {"name": "toleration", "seconds": 5, "kubernetes": 300} in figures


@pytest.mark.long
@pytest.mark.slow
def test_a_volume_that_leaves_its_zone_is_reported(caplog):
    def pod(node):
        spec = {
            "nodeSelector": {"kubernetes.io/hostname": node},
            "containers": [{"name": "c", "image": "x"}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        }
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": node}, "spec": spec}

    size, modes = {"storage": "1Mi"}, {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    specs = {
        "PersistentVolume": {"capacity": size, "hostPath": {"path": "/data"}, **modes},
        "PersistentVolumeClaim": {"resources": {"requests": size}, **modes},
    }
    storage = [
        {"apiVersion": "v1", "kind": kind, "metadata": {"name": "data"}, "spec": spec}
        for kind, spec in specs.items()
    ]
    scenario = {
        "cluster": {"controlPlanes": 1, "zones": 2, "fast": True},
        "setup": [*storage, pod("node-1")],
        "steps": [{"delete": pod("node-1")}, {"apply": pod("node-2")}, {"wait": "2s"}],
    }
    assert "a volume followed" in run_scenario(scenario, simulate=True).verdict.headline
    (logged,) = (each.getMessage() for each in caplog.records if each.name == LOGGER)
    assert "a volume followed" in logged


def test_many_runs_give_each_figure_once():
    eviction, updates = ("toleration", 5, 300), ("proxy_sync", 0.1, 1)
    caveat = leniency_caveat([shortened([eviction]), shortened([eviction, updates])])
    assert "(pod eviction 5s instead of 5m, Service updates 100ms instead of 1s):" in caveat
    assert caveat.count("pod eviction") == 1


@pytest.mark.parametrize(
    ("seconds", "figure"),
    [(5.5, "5s instead of 15s"), (9.26, "9.3s instead of 15s"), (16.3, None)],
)
def test_a_note_quotes_the_failover_time_that_the_run_had(seconds, figure):
    lease = "kube-system/kube-scheduler"
    records = [
        LeaseHeld(0.0, lease, "scheduler-1", 1),
        *fault("scheduler-1"),
        LeaseHeld(2 + seconds, lease, "scheduler-2", 2, silence=seconds),
        OPERATOR,
    ]
    caveat = leniency_caveat(leniencies(Journal([*settings(FAST), *START, *records])))
    assert f"failover {figure})" in caveat if figure else not caveat


def test_a_note_quotes_the_time_until_a_node_failure_was_noticed():
    records = [fault("node-1")[0], FaultEnded(20, 2), NODE_LOST._replace(t=14.0)]
    (found,) = leniencies(Journal([*settings(FAST), *START, *records]))
    assert "node failure detection 12s instead of 50s" in found.text


def test_a_note_counts_with_the_election_timeout_that_was_set():
    slow = settings(with_store_timers(FAST, 0.0, 3.0))
    (found,) = leniencies(Journal([*slow, *START, *fault("raftkv-1"), OPERATOR]))
    assert "can fail after 11s with etcd" in found.text


def test_runs_with_different_times_give_a_range():
    runs = [shortened([("leader_lease", seconds, 15)]) for seconds in (9, 5, 8)]
    assert "failover 5s to 9s instead of 15s" in leniency_caveat(runs)


def test_limits_that_held_under_a_fault_on_a_fast_cluster_had_its_help():
    records = [Run(expect=[{"writeGap": {"max": "1s"}}]), *START]
    assert leniencies(Journal([*settings(FAST), *records])) == []
    assert leniencies(Journal([*settings(REALISTIC), *records, *fault("raftkv-1")])) == []
    (found,) = leniencies(Journal([*settings(FAST), *records, *fault("raftkv-1")]))
    assert "without --fast" in leniency_caveat([found])
