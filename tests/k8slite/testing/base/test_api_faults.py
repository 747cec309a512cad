"""Faults of the API from Python, the command line and scenario files."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from k8slite.cluster.control_socket.control import Refused
from k8slite.testing import open_light, open_processes
from tests.campaign.operators.cases import HERE, PLANTED

pytestmark = [pytest.mark.machine, pytest.mark.slow]

K8SLITE = Path(sys.executable).with_name("k8slite")
ROBOT = "default/robot"
ADMIN = """
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: robot}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
    subjects: [{kind: ServiceAccount, namespace: default, name: robot}]
"""


@pytest.mark.long
def test_a_fault_of_an_operator_includes_its_process():
    with open_light() as cluster:
        cluster.apply(ADMIN, HERE / "crd.yaml")
        command = PLANTED["generated-name"].mistaken
        operator = cluster.run_operator(command, service_account=ROBOT, cwd=HERE)
        first = operator.pid
        with cluster.api_fault("crash-after-write", operator, verb="create") as crash:
            cluster.apply(HERE / "create.yaml")
            cluster.wait_for_all("configmaps", count=2, selector="widget=web")
        assert operator.pid != first
        assert "fired at create configmaps default/web-*" in crash.evidence.text
        (hit, *_) = (each for each in cluster.api_requests(operator) if each.faults)
        assert (hit.status, hit.effect) == (0, "created")
        assert "no answer, created [crash-after-write]" in "".join(cluster.diagnose().values())

        with cluster.api_fault("absence", operator):
            assert operator.returncode == -9
        assert operator.returncode is None

        with pytest.raises(ValueError, match="did you mean 'resource'"):
            cluster.api_fault("refusal", operator, resources="pods")
        refusal = cluster.api_fault("refusal", operator, lasts="1h")
        cluster.heal()
        assert not cluster.inspect_fault(refusal.injection.id).active


def test_a_light_cluster_lists_faults_of_the_api_and_ends_them_in_its_own_time():
    with open_light() as cluster:
        kill = cluster.kill("scheduler-1", seconds="1m")
        refusal = cluster.api_fault("refusal", "robot", seconds="2m")
        assert [each["id"] for each in cluster.status()["faults"]] == [1, 2]
        cluster.advance("10m")
        assert not any(cluster.inspect_fault(f.injection.id).active for f in (kill, refusal))
        assert cluster.request("GET", "/k8slite/faults") == {"faults": []}
        assert "partition" not in dir(cluster)
        with pytest.raises(Refused, match="ask for real processes"):
            cluster.partition("node-1")


@pytest.mark.long
def test_the_command_aims_a_fault_through_all_api_servers():
    with open_processes(api_only=True, fast=True) as cluster:

        def chaos(*arguments):
            command = [K8SLITE, "chaos", *arguments, "--name", cluster.name]
            return subprocess.check_output(command, text=True)

        def create(name):
            kubeconfig = cluster.kubeconfig_for(user="robot", groups=["system:masters"])
            cluster.kubectl("--kubeconfig", kubeconfig, "create", "configmap", name)

        chaos("api", "lost-reply", "robot", "--resource", "configmaps", "--nth", "2")
        create("a")
        with pytest.raises(subprocess.CalledProcessError, match="Timeout"):
            create("b")
        create("c")
        assert cluster.get("configmap/b")
        assert "fired at create configmaps default/b; hit 1 request" in chaos("list")
        writes = [each for each in cluster.api_requests("robot") if each.effect]
        assert [(each.name, each.status) for each in writes] == [("a", 201), ("b", 504), ("c", 201)]
        chaos("heal")
        assert cluster.request("GET", "/k8slite/faults") == {"faults": []}


@pytest.mark.long
def test_a_scenario_aims_a_fault_in_simulation(tmp_path):
    (tmp_path / "s.yaml").write_text("""
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: refusals}
spec:
  cluster: {controlPlanes: 1, nodes: 1, fast: true}
  load: [{api: {rate: 20}}]
  steps:
  - wait: 1s
  - api: {fault: refusal, identity: "system:kube-scheduler", resource: leases, for: 5s}
  - wait: 6s
""")
    command = [K8SLITE, "chaos", "run", "s.yaml", "--simulate", "-o", "json", "--report", "out"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert json.loads(done.stdout)["result"] == "pass", done.stdout
    assert (
        "kube-system/kube-scheduler; hit 1 request" in (tmp_path / "out/journal.jsonl").read_text()
    )
