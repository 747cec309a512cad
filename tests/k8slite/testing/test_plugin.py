"""The fixture `k8slite`, in runs of pytest as a user starts them."""

import os
import re
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

FAILING = """
import os
import pytest

P = "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: a, image: b}]}}"

@pytest.mark.k8slite(zones=2)
def test_options(k8slite):
    assert (k8slite.spec.nodes, k8slite.spec.zones) == (2, 2)
    assert os.environ["KUBECONFIG"] == str(k8slite.kubeconfig)

@pytest.mark.k8slite(nodez=2)
def test_typo(k8slite):
    pass

def test_failure(k8slite):
    k8slite.wait_for(k8slite.apply(P)[0], "Ready")
    k8slite.advance("1s")
    k8slite.run_operator("echo starting up; kubectl get secret missing").wait()
    k8slite.kubectl("get", "pod", "nope")
"""


def run(tmp_path, *arguments):
    environment = {**os.environ, "K8SLITE_HOME": str(tmp_path / "home")}
    environment.pop("PYTEST_XDIST_WORKER", None)
    command = [sys.executable, "-m", *arguments]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    return done.stdout + done.stderr


@pytest.mark.long
def test_a_failure_explains_itself_and_its_cluster_can_be_kept(tmp_path):
    (tmp_path / "test_mine.py").write_text(FAILING)
    (tmp_path / "pytest.ini").write_text("[pytest]\nk8slite_up = --nodes 3\n")
    output = run(tmp_path, "pytest", "--strict-markers", "--k8slite-keep", "--k8slite-up=--nodes 2")
    kept = re.findall(r"k8slite down --name (\S+)", output)
    try:
        assert "1 failed, 1 passed, 1 error" in output, output
        assert "'nodez' is no option of `k8slite up`: did you mean 'nodes'?" in output
        assert 'Error from server (NotFound): pods "nope" not found' in output
        assert "pod/web Scheduled: Successfully assigned" in output
        assert "\nstarting up\n" in output
        assert "404 get /api/v1/namespaces/default/secrets/missing" in output
        assert os.listdir(tmp_path / "home") == kept
        assert "healthy" in run(tmp_path, "k8slite.cli.main", "status", "--name", *kept)
    finally:
        for name in kept:
            run(tmp_path, "k8slite.cli.main", "down", "--name", name)
    assert not list(tmp_path.glob("home/*"))
