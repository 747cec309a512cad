"""`--upstream`: finding the real programs, refusing what they cannot do, and running them."""

import json
import logging
import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from k8slite.bench.realism.experiments import EXPERIMENTS, scenario_of
from k8slite.bench.realism.results import disagreements, summarize
from k8slite.cluster.launcher.cleanup import leftovers
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec, InvalidSpec
from k8slite.cluster.upstream import commands, output
from k8slite.cluster.upstream.programs import PROGRAMS, UnusableProgram, describe
from k8slite.experiments import Invalid
from k8slite.lab.injection.processes.program_delays import delays_in
from k8slite.lab.scenario.files import scenario_in
from k8slite.lab.targets.tasks import CLUSTER_TASKS
from k8slite.lab.worlds.processes.clusters import check
from tests.k8slite.cluster.real import cluster, json_in
from tests.k8slite.cluster.test_realistic import EXAMPLES, kubectl
from tests.ordinary import as_user, make_home
from tests.waiting import eventually

HEADER = {"apiVersion": "k8slite.io/v1", "kind": "Scenario"}
UPSTREAM = {"upstream": True, "runtime": "oci", "proxy": "iptables"}


def install(directory, changes=()):
    """Write programs that only print a version. One whose text is None is left out."""
    texts = dict.fromkeys(PROGRAMS.values(), "Kubernetes v1.34.3")
    directory.mkdir(exist_ok=True)
    for name, text in {**texts, "etcd": "etcd Version: 3.5.16", **dict(changes)}.items():
        if text is not None:
            (directory / name).write_text(f"#!/bin/sh\necho {text}\n")
            (directory / name).chmod(0o755)
    return str(directory)


@pytest.mark.parametrize(
    ("name", "text", "words"),
    [
        ("etcd", "etcd Version: 3.3.25", "3.4 or later.*etcd-server"),
        ("kube-apiserver", "Kubernetes v1.20.1", "1.29 or later.*conda-forge"),
        ("kube-apiserver", "usage: something else", "does not print a version"),
        ("kube-scheduler", "Kubernetes v1.35.0", "but kube-apiserver is 1.34.3"),
        ("kube-scheduler", None, "kube-scheduler is not in .*conda-forge"),
    ],
)
def test_an_unusable_program_is_named_with_its_source(tmp_path, monkeypatch, name, text, words):
    monkeypatch.setenv("PATH", install(tmp_path / "path"))
    with pytest.raises(UnusableProgram, match=words):
        describe(install(tmp_path, {name: text}))


def test_a_conda_environment_takes_etcd_from_the_path(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", install(tmp_path / "path", {"etcd": "etcd Version: 3.6.1"}))
    install(tmp_path / "bin", {"etcd": None})
    assert describe(str(tmp_path)) == "Kubernetes 1.34.3 with etcd 3.6.1"


@pytest.mark.parametrize(
    "options",
    [{"metrics": True}, {"scheduler_config": "a"}, {"runtime": "process", "proxy": "userspace"}],
)
def test_options_that_need_our_control_plane_are_refused(options):
    with pytest.raises(InvalidSpec, match="--upstream"):
        ClusterSpec(**UPSTREAM | options)


@pytest.mark.parametrize(
    "step",
    [
        {"slow-disk": {"target": "raft-leader"}},
        {"lose-disk": {"target": "raftkv-1"}},
        {"delay": {"target": "control-plane-1"}},
        {"skew": {"target": "scheduler-leader", "by": "1m"}},
        {"bandwidth": {"target": "raft-leader", "rate": "1mbit"}},
        {"kill": {"target": "raft-leader", "at": "learner-catch-up"}},
    ],
    ids=lambda step: next(iter(step)),
)
def test_faults_that_need_our_control_plane_are_refused_before_the_run(step):
    with pytest.raises(Invalid, match="needs k8slite's own control plane"):
        check(scenario_in(Path(), {**HEADER, "spec": {"steps": [step]}}), ClusterSpec(**UPSTREAM))


@pytest.mark.parametrize(
    "step", [{"delay": {"target": "raft-all"}}, *({"maintenance": task} for task in CLUSTER_TASKS)]
)
def test_maintenance_and_delays_of_the_store_are_accepted(step):
    check(scenario_in(Path(), {**HEADER, "spec": {"steps": [step]}}), ClusterSpec(**UPSTREAM))


def test_a_member_delays_what_it_sends_and_what_its_api_server_sends():
    link = {"to": [0.1, 0.0, None, 0.0], "from": [0.2, 0.0, None, 0.0]}
    delays = delays_in({"raftkv-2": link, "apiserver-1": link, "node-1": link, "raftkv-3": {}})
    assert {(socket.inet_ntoa(ip), *delay) for (_, ip), delay in delays.items()} == {
        ("192.0.2.20", "to raftkv-2", 0.1, 0.0),
        ("192.0.2.11", "to apiserver-1", 0.1, 0.0),
        ("192.0.2.11", "from apiserver-1", 0.2, 0.0),
    }


@pytest.mark.parametrize("name", EXPERIMENTS)
def test_the_compared_experiments_are_scenarios_that_upstream_can_run(name):
    scenario = scenario_in(Path(), scenario_of(name, sys.executable))
    check(scenario, ClusterSpec(**UPSTREAM))
    assert scenario.description == EXPERIMENTS[name].title


def test_an_outage_includes_requests_that_hang_and_then_succeed():
    rows = [
        ("request", 1, 0.1, ""),
        ("request", 2, 7, "etcdserver: request timed out"),
        ("request", 9, 11, ""),
        ("lease", 14, 0, "leader election lost"),
    ]
    keys = "kind", "began", "seconds", "error"
    seen = summarize("\n".join(json.dumps(dict(zip(keys, row, strict=True))) for row in rows))
    assert (seen["errors"], seen["leases_lost"]) == ({"etcd timeout": 1}, 1)
    assert seen["outage_seconds"] == 18
    with pytest.raises(ValueError, match="no request"):
        summarize("")


def test_only_realistic_and_upstream_verdicts_must_agree():
    passed, failed = {"verdict": "pass"}, {"verdict": "fail"}
    planes = {"fast": {"a": passed}, "realistic": {"a": failed, "b": passed}}
    assert disagreements(planes | {"upstream": {"a": failed, "b": failed}}) == ["b"]


@pytest.mark.parametrize(("version", "is_experimental"), [((3, 5, 16), True), ((3, 6, 0), False)])
def test_etcd_flags_lose_their_experimental_prefix_in_3_6(version, is_experimental):
    flags = commands.versioned_etcd_flags(version)
    assert {flag.startswith("--experimental-") for flag in flags} == {is_experimental}


def test_elections_and_errors_are_read_from_the_output():
    line = '{"level":"info","logger":"raft","msg":"8e9e05c52164694d became leader at term 12"}'
    assert (output.raft_role_in(line), output.level_of(line)) == (("leader", 12), logging.INFO)
    line = "I1230 14:03:37.1 17 leaderelection.go:271] successfully acquired lease kube-system/a"
    assert output.acquires_lease(line)
    assert not output.acquires_lease(line.replace("successfully acquired", "attempting to acquire"))
    assert output.level_of("Error: unknown flag: --x") == logging.ERROR


@pytest.fixture(params=["root", pytest.param("rootless", marks=pytest.mark.campaign)])
def upstream(request):
    is_root = request.param == "root"
    home = make_home(0) if is_root else make_home()
    try:
        with cluster(home / "clusters", "upstream", () if is_root else as_user()) as made:
            yield made
    finally:
        shutil.rmtree(home)


def real_programs(test):
    for name in ("kube-apiserver", "etcd", "runc", "kubectl"):
        test = pytest.mark.tool(name)(test)
    return pytest.mark.root(test)


def is_running(pid):
    try:
        with open(f"/proc/{pid}/cmdline") as file:
            return bool(file.read())
    except OSError:
        return False


@real_programs
def test_our_nodes_serve_the_real_control_plane_and_its_data_survives_a_crash(upstream):
    upstream.must("up", "--detach", "--upstream", "--control-planes", "1", "--nodes", "1")
    kubectl(upstream, "apply", "-f", EXAMPLES / "volume.yaml")
    lookup = "nslookup", "-type=a", "kubernetes.default.svc.cluster.local"
    kubectl(upstream, "wait", "--for=condition=Ready", "pod/counter", "--timeout=2m")
    eventually(lambda: "Name:" in kubectl(upstream, "exec", "counter", "--", *lookup))
    assert "Forbidden" in kubectl(upstream, "get", "secrets", "--as", "system:kube-proxy")
    assert "No member has lost" in upstream.must("repair")
    assert "snapshot save" in upstream.must("backup", f"{upstream.home}/b")
    upstream.write("kept")

    status = upstream.status()
    pids = [row["pid"] for row in status["components"].values() if row["role"] in CONTROL_ROLES]
    running = {os.path.basename(os.readlink(f"/proc/{pid}/exe")) for pid in pids}
    assert running == set(PROGRAMS.values())
    os.kill(status["own"]["supervisor"]["pid"], signal.SIGKILL)
    eventually(lambda: not any(map(is_running, pids)))
    upstream.must("start")
    assert upstream.has("kept")
    upstream.must("down")
    assert leftovers(upstream.name, upstream.layout) == []


@real_programs
@pytest.mark.campaign
def test_faults_depose_the_real_leaders_and_unobservable_checks_do_not_pass(upstream):
    faults = [
        {"partition": {"target": "raft-leader", "for": "5s"}},
        {"pause": {"target": "raft-leader", "for": "5s"}},
        {"restart": {"target": "control-plane-leader"}},
        {"kill": {"target": "scheduler-leader", "for": "25s"}},
    ]
    healthy = {"wait": {"until": "healthy", "timeout": "2m"}}
    steps = [step for fault in faults for step in (fault, {"wait": "6s"}, healthy)]
    spec = {"load": [{"store": {"rate": 5}}], "steps": steps}
    file = upstream.home.parent / "leaders.yaml"
    file.write_text(json.dumps({**HEADER, "spec": spec}))
    upstream.must("up", "--detach", "--upstream", "--nodes", "1")
    printed = upstream.must("chaos", "run", str(file), "-o", "json")
    verdict = json_in(printed)
    results = {each["name"]: each["result"] for each in verdict["checks"]}
    assert [results[name] for name in ("writes", "linearizable", "watches")] == ["pass"] * 3
    assert (results["checksums"], results["leases"]) == ("pass", "skipped")
    causes = {each["cause"].split(" for ")[0] for each in verdict["failovers"]}
    assert causes >= {"partition raft-leader", "pause raft-leader", "kill scheduler-leader"}


@real_programs
@pytest.mark.campaign
def test_realistic_and_upstream_verdicts_agree():
    words = "bench", "realism", "--planes", "realistic,upstream", "--parallel", "-o", "json"
    command = [sys.executable, "-m", "k8slite.cli.main", *words]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    print(done.stdout)  # An assertion's message would be cut short.
    assert done.returncode == 0
    planes = json.loads(done.stdout)["results"]
    assert planes["realistic"].keys() == planes["upstream"].keys() == EXPERIMENTS.keys()
    assert planes["upstream"]["kill-leader"]["verdict"] == "fail"
