"""`doctor` says ok only for what had its effect. tests/machines runs it on other machines."""

import contextlib
import json
import os
import subprocess
import sys

import pytest

from k8slite.cloud import disks
from k8slite.cluster.host.doctor import Finding, Report
from k8slite.lab.injection.processes.pods import connections
from k8slite.lab.tools.doctor import full, pods, tracing, trials
from k8slite.lab.tools.doctor.faults import examine_faults
from k8slite.lab.worlds.processes.fixture import ProcessCluster

pytestmark = [pytest.mark.slow, pytest.mark.machine]
FAULTS = ("pause", "partition", "fail_dns", "stress", "skew", "io_error", "prepare_disks")


def test_mechanisms_that_do_nothing_are_missing(tmp_path, monkeypatch):
    idle = tmp_path / "tracer.py"
    idle.write_text("""input(); print('{"refused": {}}')""")
    monkeypatch.setattr(tracing.clock_tracer, "__file__", str(idle))
    monkeypatch.setattr(disks.Disk, "power_cycle", lambda _: 0)
    assert [each.status for each in examine_faults(tmp_path, "process")] == ["missing"] * 3
    assert list(tmp_path.iterdir()) == [idle]


def test_resets_are_not_tried_where_sockets_cannot_be_copied(tmp_path, monkeypatch):
    def resets():
        found = full.try_everything(Report("process", []), tmp_path, print)
        return next(each.status for each in found if each.check == "resets")

    def succeed(possible, _):
        return [Finding(each.check, "ok", "") for each in possible]

    monkeypatch.setattr(os, "environ", dict(os.environ))
    monkeypatch.setattr(full, "_on_cluster", succeed)
    assert resets() == "ok"
    monkeypatch.setattr(connections, "SYS_PIDFD_GETFD", 9999)  # an unknown syscall
    assert resets() == "missing"


@pytest.mark.long
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("busybox")
class TestFull:
    def test_no_trial_fails_and_no_file_is_left(self, tmp_path):
        command = [sys.executable, "-m", "k8slite.cli.main", "doctor", "--full", "-o", "json"]
        done = subprocess.run([*command, "--dir", tmp_path], capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        report = json.loads(done.stdout)
        details = {each["check"]: each["detail"] for each in report["checks"]}
        assert {each.check: each.success for each in trials.TRIALS}.items() <= details.items()
        assert os.uname().release in report["machine"]["kernel"]
        assert list(tmp_path.iterdir()) == []

    def test_a_fault_without_an_effect_is_an_error(self, tmp_path, monkeypatch):
        def do_nothing(*_, **__):
            monkeypatch.setattr(pods, "PATIENCE_SECONDS", 0.5)
            return contextlib.nullcontext()

        for method in FAULTS:
            monkeypatch.setattr(ProcessCluster, method, do_nothing)
        monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))
        others = ("resource-limits", "container-users", "network-policies", "resets")
        faults = [each for each in trials.TRIALS if each.check not in others]
        service, *found = full._on_cluster([trials.SERVICES[0], *faults], print)
        assert service.status == "ok"
        assert [each.status for each in found] == ["error"] * len(faults), found
