"""`k8slite envtest`, driven as controller-runtime drives it, with kubectl as the Go client."""

import json
import textwrap

import pytest

from k8slite.cli.main import main
from k8slite.testing.envtest.controllers import read_choice
from tests.k8slite.testing.envtest.control_plane import ControlPlane
from tests.k8slite.testing.manifests import WIDGETS, obj
from tests.waiting import eventually


@pytest.fixture
def plane(tmp_path, capsys):
    assets = tmp_path / "my assets"
    assert main(["envtest", str(assets)]) == 0
    assert capsys.readouterr().out == f"{assets}\n"
    plane = ControlPlane(assets, tmp_path)
    yield plane
    for name in list(plane.processes):
        plane.stop(name)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.tool("kubectl")
def test_only_the_api_runs_until_the_variable_switches_controllers_on(plane):
    plane.start_etcd()
    plane.start_apiserver(
        "--disable-admission-plugins=LimitRanger", "--feature-gates=New=true", "--v=4"
    )
    assert "ignores --v=4" in plane.output("kube-apiserver")
    kubectl = plane.kubectl
    assert "created" in kubectl("create -f -", stdin=textwrap.dedent(WIDGETS))
    widget = json.dumps(obj("Widget", "w", "example.com/v1"))
    uid = kubectl("create -f - -o jsonpath={.metadata.uid}", stdin=widget)
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "w", "uid": uid}
    child = obj("ConfigMap", "child", metadata={"ownerReferences": [owner]})
    kubectl("create -f -", stdin=json.dumps(child))
    kubectl("create namespace old")
    assert kubectl("delete --wait=false widget/w namespace/old").count("deleted") == 2
    assert kubectl("run web --image=web --privileged") == "pod/web created"  # with no account
    assert 'User "guest" cannot list' in kubectl("get pods", "guest")
    kubectl("create serviceaccount robot")
    assert kubectl("create token robot").count(".") == 2
    left = "get cm/child ns/old --ignore-not-found -o name"
    assert kubectl(left).split() == ["configmap/child", "namespace/old"]
    assert kubectl("get service kubernetes -o jsonpath={.spec.clusterIP}") == "10.0.0.1"

    assert plane.stop("kube-apiserver") == 0
    plane.start_apiserver(K8SLITE_ENVTEST_CONTROLLERS="all")
    assert "condition met" in kubectl("wait pod/web --for=condition=Ready --timeout=60s")
    eventually(lambda: kubectl(left) == "")
    assert plane.output("kube-apiserver") == ""
    assert (plane.stop("kube-apiserver"), plane.stop("etcd")) == (0, 0)


def test_other_programs_are_not_overwritten(tmp_path, capsys):
    assert main(["envtest", str(tmp_path)]) == main(["envtest", str(tmp_path)]) == 0
    (tmp_path / "etcd").write_bytes(b"\x7fELF")
    assert main(["envtest", str(tmp_path)]) == 1
    assert "etcd exists, and is not from k8slite" in capsys.readouterr().err
    assert (tmp_path / "etcd").read_bytes() == b"\x7fELF"
    assert main(["envtest", "--force", str(tmp_path)]) == 0
    assert (tmp_path / "etcd").read_text().startswith("#!/bin/sh")


def test_the_variables_choose_controllers_and_nodes():
    assert read_choice("all", "") == read_choice("1", "") == (("*",), 1)
    assert read_choice("namespace-controller", "") == (("namespace-controller",), 0)
    assert read_choice("*, -job-controller", "3") == (("*", "-job-controller"), 3)
    with pytest.raises(ValueError, match="no controller is called gc"):
        read_choice("gc", "")
    with pytest.raises(ValueError, match="must be a number"):
        read_choice("all", "two")
