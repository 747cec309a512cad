"""Faults at points and maintenance on real pods, with a small service and its planted mistakes."""

import os
from pathlib import Path

import pytest
import yaml

from k8slite.experiments import run_scenario, search_scenario
from k8slite.lab.journal import LogLine
from k8slite.lab.journal.fault_records import EmptyDirLost
from k8slite.lab.journal.verdict import Result
from tests.k8slite.lab.tools.search.test_real import home  # noqa: F401

pytestmark = [
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.tool("runc"),
    pytest.mark.usefixtures("home"),
]

SERVICE = str(Path(__file__).with_name("log_service.yaml"))
BASE = {"extends": SERVICE, "crashBackOff": False}
SERVED = {"wait": {"until": {"serving": "db"}}}


def run(bug, *steps, **more):
    return run_scenario({**BASE, "parameters": {"bug": bug}, "steps": steps, **more})


@pytest.mark.long
@pytest.mark.campaign
def test_the_search_finds_the_point_and_its_file_passes_after_the_fix(tmp_path):
    flags = {"faults": ["kill"], "jobs": 2, "shrink_seconds": 0}
    for seed in (1, 2, 3):  # A kill at a random time can meet the gap first, which ends a search.
        more = {"seed": seed, "report": tmp_path / str(seed)}
        found = search_scenario(SERVICE, parameters={"bug": "deletes-first"}, **flags, **more)
        assert found.headline.startswith("db loses writes"), found
        faults = found.to_json()["failure"]["faults"]
        if any(each.point for each in found.findings[0].failure.best.schedule.faults):
            break
    assert any("before rename /data/log.new" in e or "after delete" in e for e in faults)
    volumes, logs = map(Path, found.findings[0].private_files)
    left = [{each.name for each in copy.iterdir()} for copy in volumes.glob("*/default/db-0/data")]
    assert {"id", "log.new"} in left
    assert "starting as 1" in (logs / "default_db-0_db.log").read_text()
    assert not any(each.stat().st_mode & 0o077 for each in (volumes, logs, *volumes.rglob("*")))
    fixed = run_scenario(found.file, parameters={"bug": "none"})
    assert {check.name: check.result for check in fixed.verdict.checks}["set"] is Result.PASS
    if not fixed:  # the fix has removed a point
        assert "similar points that were seen" in fixed.verdict.reason


@pytest.mark.long
def test_a_crash_at_the_first_start_fails_with_the_programs_own_error():
    kill = {"target": "app:db", "at": {"before": "write", "path": "id", "start": "first"}}
    outcome = run("writes-its-id-in-place", {"kill": kill}, recoveryTimeout="15s")
    assert outcome.verdict.result is Result.FAIL, outcome
    assert "ValueError: invalid literal" in outcome.verdict.reason


@pytest.mark.long
@pytest.mark.skipif(not os.path.exists("/dev/fuse"), reason="needs disks")
def test_a_failed_sync_loses_its_data_although_the_next_one_succeeds():
    at = {"before": "sync", "path": "log"}
    step = {"io-error": {"target": "app:db", "at": at, "for": "2s", "then": "power-loss"}}
    parameters = {"bug": "repeats-syncs", "every": 10**6}
    outcome = run_scenario({**BASE, "parameters": parameters, "steps": [step]})
    assert "db lost" in outcome.verdict.reason


@pytest.mark.long
def test_a_sound_service_survives_failed_calls_and_what_kubernetes_does():
    def io_chaos(**spec):
        selection = {"mode": "all", "selector": {"labelSelectors": {"app": "db"}}}
        spec |= {**selection, "volumePath": "/data", "path": "/data/**/*", "duration": "2s"}
        return {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": "IOChaos", "spec": spec}

    short = {"target": "app:db", "at": "before=write", "error": "short-write", "name": "short"}
    outcome = run(
        "none",
        {"kill": {"target": "app:db", "at": "before=rename,start=first,hold=0.1s,stall=true"}},
        io_chaos(action="latency", delay="20ms"),
        io_chaos(action="fault", errno=5, methods=["WRITE"]),
        {"wait": "2s"},
        SERVED,
        {"io-error": short},
        {"wait": {"until": {"ended": "short"}}},
        *({"maintenance": task} for task in ("reschedule", "evict", "rolling-restart")),
    )
    assert outcome
    assert len(outcome.journal.faults) == 7
    assert any("Errno 5" in each.text for each in outcome.journal.of(LogLine))


BUDGETED = """
cluster: {controlPlanes: 1, nodes: 1, fast: true}
setup:
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: db}
  spec: {minAvailable: 1, selector: &own {matchLabels: {app: db}}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: db}
  spec:
    selector: *own
    template:
      metadata: {labels: {app: db}}
      spec:
        terminationGracePeriodSeconds: 0
        volumes: [{name: data, emptyDir: {}}]
        containers: [{name: db, image: "busybox:1.36", command: [sleep, "9999"]}]
apps:
- {name: db, pods: default/app=db, maintenance: [{name: compact, exec: echo no space; exit 3}]}
"""


@pytest.mark.long
def test_an_eviction_respects_the_budget_and_a_lost_empty_dir_is_recorded():
    steps = [{"maintenance": task} for task in ("evict", "rolling-restart", "compact")]
    outcome = run_scenario({**yaml.safe_load(BUDGETED), "steps": steps})
    assert outcome.verdict.result is Result.INCONCLUSIVE
    assert "a disruption budget forbids" in outcome.verdict.check("faults").text
    _, restart, compact = outcome.journal.faults
    lost = [(each.id, each.volumes) for each in outcome.journal.of(EmptyDirLost)]
    assert lost == [(restart.fault.id, ("data",))]
    assert compact.evidence[0].text == "exit code 3: no space"


@pytest.mark.long
def test_a_task_that_fails_without_a_fault_fails_the_run_with_its_output():
    outcome = run_scenario({**yaml.safe_load(BUDGETED), "steps": [{"maintenance": "compact"}]})
    assert outcome.verdict.result is Result.FAIL
    assert "`maintenance compact` failed: exit code 3: no space" in outcome.verdict.reason


@pytest.mark.long
def test_an_eviction_that_the_api_refuses_is_no_pass():
    scenario = yaml.safe_load(BUDGETED)
    scenario["setup"].append({**scenario["setup"][0], "metadata": {"name": "second"}})
    outcome = run_scenario({**scenario, "steps": [{"maintenance": "evict"}]})
    assert outcome.verdict.result is Result.INCONCLUSIVE
    assert "no pod was replaced" in outcome.verdict.check("faults").text
