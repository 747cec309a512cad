"""A runbook is printed by the loop that carries it out, in an order that an operator can follow."""

import argparse
import os
import re
import subprocess
import sys

import pytest

from k8slite.cli import operate
from k8slite.cluster.runbooks import procedures, steps
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec, Component
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import runbook
from k8slite.cluster.upstream.etcd_start import starts_with_data
from k8slite.cluster.upstream.programs import upgrade_warning
from k8slite.cluster.upstream.while_stopped import print_change
from tests.k8slite.cluster.test_upstream import UPSTREAM, install
from tests.waiting import eventually


@pytest.fixture
def layout(tmp_path):
    layout = Layout(tmp_path / "cluster")
    layout.claim("local")
    return layout


def planes(*numbers):
    return [Component(role, number) for number in numbers for role in CONTROL_ROLES]


def headings(procedure):
    return [line for step in procedure for line in runbook.lines_of(step) if line[0] == "#"]


def test_exactly_the_steps_that_were_made_are_printed(layout):
    def carry_out(step):
        if step == steps.MoveIntoPlace(2):
            raise OSError("disk full")
        made.append(step)

    runbook.Runbook(layout).follow([steps.SaveSnapshot(1)], lambda step: None)
    made = []
    reader = runbook.Reader(layout)
    with pytest.raises(OSError, match="disk full"):
        runbook.Runbook(layout).follow(procedures.exchange([1, 2, 3]), carry_out)
    assert len(made) == 3
    expected = [line for step in made for line in runbook.lines_of(step)]
    assert reader.new_lines() == [*steps.PREAMBLE, *expected]
    assert (reader.new_lines(), reader.current_step()) == ([], "")


def test_after_a_forced_quorum_the_survivor_serves_before_others_join_one_at_a_time():
    survivor = steps.StartEtcd(2, "3.7.1", ())
    procedure = procedures.startup([*planes(1, 2, 3), Component("kubelet", 1)], {2: survivor}, [3])
    own = [step for step in procedure if not isinstance(step, steps.Start)]
    assert own == [
        *(survivor, steps.WaitForEtcd(2, False), steps.WaitForApiserver(2)),
        *(steps.Join(1), steps.WaitForEtcd(1, False), steps.WaitForApiserver(1)),
        steps.Join(3),
    ]
    assert headings(procedure)[2:6] == [
        "# on control-plane-2: start kube-apiserver",
        "# on control-plane-2: wait until kube-apiserver passes /readyz",
        "# on control-plane-2: start kube-scheduler and kube-controller-manager",
        "# on node-1: start kubelet",
    ]


def test_the_steps_of_kubeadm_are_marked_as_not_rehearsed():
    machine = planes(2)
    procedure = [
        *procedures.retirement(machine),
        *procedures.new_machines(machine),
        *procedures.upgrade_by_kubeadm(2, is_first=False),
    ]
    marked = "\n".join(line for line in headings(procedure) if "(not rehearsed)" in line)
    for command in ("kubeadm reset", "kubectl delete node", "kubeadm join", "kubeadm upgrade"):
        assert command in marked


def test_the_printed_etcd_has_its_addresses_and_settings_but_no_path_of_the_rehearsal(layout):
    programs = install(layout.logs / "programs")
    spec = ClusterSpec(**UPSTREAM, upstream_dir=programs, quota_backend_bytes=2**25)
    heading, command = runbook.lines_of(starts_with_data(layout, spec, planes(2))[2])
    assert heading.startswith("# on control-plane-2: start etcd 3.5.16")
    for flag in ("listen-peer-urls", "advertise-client-urls"):
        assert f"--{flag}=https://192.0.2.20:" in command
    assert "--listen-client-urls=https://127.0.0.1:2379,https://192.0.2.20:2379" in command
    assert "--listen-metrics-urls=http://127.0.0.1:2381" in command
    assert f"--quota-backend-bytes={2**25}" in command
    assert str(layout.root) not in command


def test_text_from_etcd_stays_text_in_the_shell(tmp_path):
    hostile = "http://a'; touch made; '\ntouch made"
    lines = runbook.lines_of(steps.RemoveMember(1, hostile, hostile), hostile)
    script = "\n".join(['etcdctl() { echo "1f, touch made"; }', *lines])
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "step",
    [
        steps.RestoreData(1, "false", "s.db", ()),
        steps.MoveIntoPlace(1),
        steps.MoveLeader(1, 2, (1, 2)),
        steps.RemoveMember(1, "raftkv-2", "https://192.0.2.20:2380"),
        steps.AddLearner(1, 2),
    ],
    ids=lambda step: type(step).__name__,
)
def test_a_script_ends_at_a_step_that_fails(step, tmp_path):
    programs = ['etcdctl() { case "$*" in *add*) return 1;; esac; }', "sleep() { :; }"]
    script = "\n".join([*programs, *steps.PREAMBLE, *runbook.lines_of(step), "touch next"])
    environment = {**os.environ, "DATA_DIR": str(tmp_path)}
    done = subprocess.run(["sh", "-c", script], cwd=tmp_path, env=environment, timeout=60)
    assert done.returncode
    assert not (tmp_path / "next").exists()


def test_an_upgrade_of_a_stopped_cluster_names_kubeadm_before_any_stop(layout):
    directories = (install(layout.logs / name) for name in ("old", "new"))
    print_change(layout, *(ClusterSpec(**UPSTREAM, upstream_dir=each) for each in directories))
    before, _, after = runbook.path_of(layout).read_text().partition(": stop ")
    assert re.findall(r"kubeadm upgrade (\w+)", before) == ["apply", "node", "node"]
    assert "kubeadm upgrade" not in after


def test_a_long_step_shows_what_it_waits_for(layout, monkeypatch):
    monkeypatch.setattr(operate, "PROGRESS_SECONDS", 0)
    monkeypatch.setattr(operate, "POLL_SECONDS", 0.01)
    told = []
    monkeypatch.setattr(operate.Report, "tell", staticmethod(told.append))
    report = operate.Report(argparse.Namespace())

    def stop_slowly(step):
        eventually(lambda: any("in progress: stop etcd (control-plane-3)" in line for line in told))

    with report.showing_runbook(layout):
        report.step("stopping control plane 3")
        runbook.Runbook(layout).follow([steps.Stop(planes(3)[:1], True)], stop_slowly)
    assert "# on control-plane-3: stop etcd" in map(str.strip, told)


@pytest.mark.parametrize(
    ("running", "new", "needed"),
    [
        (["3.6.5"], "3.7.1", "3.6.11"),
        (["3.6.12", "3.6.10"], "3.7.1", "3.6.11"),
        (["3.5.21"], "3.6.5", "3.5.32"),
        (["3.6.11"], "3.7.1", ""),
        (["3.6.5"], "3.6.8", ""),
        (["3.4.23"], "3.5.16", ""),
        (["3.7.1", "3.6.5"], "3.6.5", ""),  # a rollback
    ],
)
def test_an_upgrade_from_too_old_a_patch_release_gets_a_warning(tmp_path, running, new, needed):
    directory = install(tmp_path, {"etcd": f"etcd Version: {new}"})
    warning = upgrade_warning(directory, [f"etcd/{version}" for version in running])
    assert f"to {needed} or" in warning if needed else warning == ""


@pytest.mark.slow
def test_a_flag_of_etcdctl_overrides_its_variable_also_in_a_script(layout):
    programs = install(layout.logs / "bin", {"etcdctl": "$ETCDCTL_ENDPOINTS $ETCDCTL_KEY"})
    code = (
        "import os, sys, pathlib; from k8slite.cli import store; program = sys.argv[2:]\n"
        "store._let_flags_override(store.Layout(pathlib.Path(sys.argv[1])), program)\n"
        "os.execvp(program[0], program)"
    )
    variables = {"ETCDCTL_ENDPOINTS": "all", "ETCDCTL_KEY": "key"}
    environment = {**os.environ, **variables, "PATH": f"{programs}:{os.environ['PATH']}"}

    def seen(*program):
        command = [sys.executable, "-c", code, str(layout.root), *program]
        return subprocess.check_output(command, env=environment, text=True).splitlines()

    assert seen("etcdctl", "--endpoints", "one") == ["key"]
    assert seen("sh", "-c", "etcdctl --endpoints=one; etcdctl") == ["key", "all key"]
