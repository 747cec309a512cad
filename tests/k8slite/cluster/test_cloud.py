"""The local cloud in a whole cluster: machines that disappear and return, and node groups."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from k8slite.testing import open_processes
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.campaign, pytest.mark.machine, pytest.mark.slow]

ZONE = "topology.kubernetes.io/zone"


def test_a_machine_goes_and_comes_back(tmp_path: Path) -> None:
    with cluster(tmp_path / "home", "clouded") as made:

        def zones() -> dict[str, str]:
            nodes = made.get("/api/v1/nodes")["items"]
            return {n["metadata"]["name"]: n["metadata"]["labels"].get(ZONE, "") for n in nodes}

        flags = ("--control-planes", "1", "--runtime", "process", "--zones", "2", "--fast")
        made.must("up", "--detach", *flags)
        both = {"node-1": "local-a", "node-2": "local-b"}
        assert eventually(lambda: zones() == both)
        assert "leaves the cluster" in made.must("cloud", "delete", "node-2")
        assert eventually(lambda: "node-2" not in zones())
        assert "k8slite cloud restore node-2" in made.run("chaos", "resume", "node-2")[1]
        made.must("stop")
        made.must("start")
        assert "node-2" not in zones()
        assert "deleted" in made.must("cloud", "list")
        made.must("cloud", "restore", "node-2")
        assert eventually(lambda: zones() == both)


@pytest.mark.tool("kubectl")
def test_a_node_has_its_zone_without_the_cloud_controller_and_keeps_an_edited_one():
    def labels():
        return next((node["metadata"]["labels"] for node in made.list("nodes")), {})

    def register_again():
        made.kill("kubelet-1")
        made.resume("kubelet-1")
        assert eventually(lambda: "kubernetes.io/os" in labels())

    with open_processes(control_planes=1, nodes=1, fast=True) as made:
        made.pause("controller-manager-1")
        made.kubectl("delete", "node", "node-1")
        register_again()
        assert labels().get(ZONE) == "local-a"
        made.kubectl("label", "node", "node-1", "--overwrite", f"{ZONE}=own", "kubernetes.io/os-")
        register_again()
        assert labels()[ZONE] == "own"


def test_a_fleet_runs_pods_on_many_nodes(tmp_path: Path) -> None:
    with cluster(tmp_path / "home", "fleet") as made:
        made.must("up", "--detach", "--control-planes", "1", "--runtime", "fake", "--nodes", "40")
        assert [*made.status()["components"]].count("fleet-1") == 1
        pods = "/api/v1/namespaces/default/pods"
        for number in range(80):
            container = {"name": "main", "image": "fake"}
            spec = {"containers": [container], "terminationGracePeriodSeconds": 0}
            made.get(pods, {"metadata": {"name": f"p{number}"}, "spec": spec})

        def running() -> list[dict[str, Any]]:
            return [p for p in made.get(pods)["items"] if p["status"].get("phase") == "Running"]

        assert eventually(lambda: len(running()) == 80)
        assert len({pod["spec"]["nodeName"] for pod in running()}) > 20
        assert len({pod["status"]["podIP"] for pod in running()}) == 80
        made.get(f"{pods}/p0", method="DELETE")
        assert eventually(lambda: len(running()) == 79)
        assert made.row("fleet-1")["status"] == {"nodes": 40, "pods": 79}
