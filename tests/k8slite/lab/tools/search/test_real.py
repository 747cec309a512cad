"""Searches on real processes: a program that we did not write, and shards in an Indexed Job."""

import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from k8slite.experiments import search_scenario
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.campaign,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
]

SHARDS = Path(__file__).parents[5] / "examples/shards"


@pytest.fixture
def home(monkeypatch):
    # The paths of pytest's directories are too long for the sockets of a cluster.
    with tempfile.TemporaryDirectory() as directory:
        monkeypatch.setenv("K8SLITE_HOME", directory)
        monkeypatch.setenv("XDG_CACHE_HOME", f"{directory}/cache")
        yield Path(directory)


@pytest.mark.tool("runc")
@pytest.mark.tool("etcd")
def test_it_finds_the_stale_reads_of_etcd(home, tmp_path):
    flags = {"faults": ["partition"], "seed": 1, "shrink_seconds": 0, "report": tmp_path}
    found = search_scenario("etcd-reads", seconds=300, **flags)
    assert found.to_json()["failure"]["cause"] == "stale", found
    assert "etcd serves stale reads" in found.headline
    assert "extends: etcd-reads" in Path(found.file).read_text()


@pytest.mark.tool("runc")
@pytest.mark.tool("kubectl")
def test_an_indexed_job_runs_the_shards_and_collects_them(home):
    job = (SHARDS / "job.yaml").read_text()
    build = re.search(r"#   k8slite (image .*)", job)[1].split()
    with cluster(home, "shards") as made:

        def kubectl(*words, text=None):
            command = ["kubectl", "--kubeconfig", made.layout.kubeconfig, *words]
            return subprocess.run(command, input=text, capture_output=True, text=True).stdout

        made.must("up", "--detach", "--fast", "--control-planes", "1", "--nodes", "1")
        made.must(*build)
        kubectl("create", "configmap", "scenario", f"--from-file={SHARDS / 'scenario.yaml'}")
        kubectl("apply", "-f", "-", text=job.replace('--for "$FOR"', "--trials 1"))
        path = "/apis/batch/v1/namespaces/default/jobs/verdict"
        eventually(lambda: made.get(path)["status"].get("conditions"), seconds=400)
        verdict = kubectl("logs", "job/verdict")
        assert "PASS store: no failure in 3 trials" in verdict, kubectl("logs", "job/shards")
        assert made.get(path)["status"].get("succeeded") == 1
