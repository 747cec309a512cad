"""Real Helm, with the chart `helm/chart`: the transcript `helm/release.txt`."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.clients.transcript import check
from tests.k8slite.cluster.real import Cluster
from tests.needs import missing_tool
from tests.waiting import eventually

pytestmark = [pytest.mark.machine, pytest.mark.slow, pytest.mark.tool("helm")]

FILES = Path(__file__).parent / "helm"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
OF_CHART = f"{DEFINITIONS}?fieldSelector=metadata.name=shelves.helm.example.org"


def test_the_life_of_a_release(running: Cluster, tmp_path: Path) -> None:
    if subprocess.check_output(["helm", "version", "--short"]).startswith(b"v3."):
        missing_tool("Helm 4")
    shell = {
        "HOME": str(tmp_path),
        "KUBECONFIG": str(running.layout.kubeconfig),
        "HELM_NAMESPACE": "shop",
    }
    try:
        check(FILES / "release.txt", shell, FILES)
    finally:  # Helm never deletes definitions, and other tests list the groups of this cluster
        running.get(OF_CHART, method="DELETE")
        assert eventually(lambda: "helm.example.org" not in running.text("/apis"))
