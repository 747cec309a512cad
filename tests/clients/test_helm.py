"""Real Helm, with the chart `helm/chart`: the transcript `helm/release.txt`."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.clients.transcript import check
from tests.cluster.real import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.tool("helm")]

FILES = Path(__file__).parent / "helm"


def test_the_life_of_a_release(running: Cluster, tmp_path: Path) -> None:
    if subprocess.check_output(["helm", "version", "--short"]).startswith(b"v3."):
        pytest.skip("needs Helm 4")
    shell = {
        "HOME": str(tmp_path),
        "KUBECONFIG": str(running.layout.kubeconfig),
        "HELM_NAMESPACE": "shop",
    }
    check(FILES / "release.txt", shell, FILES)
