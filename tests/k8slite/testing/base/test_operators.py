"""Operators as processes, with identities of their own."""

import pytest

from k8slite.testing import CommandError, WaitFailed
from tests.k8slite.testing.light.test_cluster import runs
from tests.waiting import eventually

pytestmark = pytest.mark.slow


def test_a_service_account_has_only_its_rights_and_its_requests_are_known(k8slite):
    k8slite.kubectl(
        "create",
        "clusterrolebinding",
        "robot",
        "--clusterrole=view",
        "--serviceaccount=kube-public:robot",
    )
    script = "kubectl get pods; kubectl create configmap mine"
    operator = k8slite.run_operator(script, service_account="kube-public/robot")
    assert operator.wait() == 1
    assert "No resources found in kube-public" in operator.output()
    seen = [(r.verb, r.resource, r.code) for r in operator.requests() if r.resource]
    assert seen == [("list", "pods", 200), ("create", "configmaps", 403)]
    alice = k8slite.kubeconfig_for(user="alice", groups=["guests"])
    assert "guests" in k8slite.kubectl("--kubeconfig", alice, "auth", "whoami")
    with pytest.raises(CommandError, match='User "alice" cannot list'):
        k8slite.kubectl("--kubeconfig", alice, "get", "pods")


def test_signals_reach_all_processes_of_an_operator(k8slite):
    operator = k8slite.run_operator("trap 'exit 4' TERM; sleep 1000 & echo $!; wait")
    operator.wait_for_output("\n")
    operator.restart()
    k8slite.eventually(lambda: operator.output().count("\n") == 2)
    first, second = operator.output().split()
    eventually(lambda: not runs(first))
    assert runs(second)
    operator.pause()
    assert operator.stop() == 4
    eventually(lambda: not runs(second))
    k8slite.wait_for("namespace/default")  # an exit that the test has caused is no failure


def test_a_wait_ends_when_the_operator_fails(k8slite):
    k8slite.run_operator("echo no such flag >&2; exit 2")
    with pytest.raises(WaitFailed, match="has ended with exit code 2: no such flag"):
        k8slite.wait_for("configmap/never", timeout="1h")
    with pytest.raises(FileNotFoundError, match="no-such-operator was not found"):
        k8slite.run_operator("no-such-operator --verbose")
