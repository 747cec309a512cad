"""Manifests that assume much of their cluster are deployed and reached, with real containers."""

import subprocess

import pytest
import yaml

from raftkv.base.python import module_command
from tests.k8slite.lab.suites.preflight.samples import (
    MONITOR,
    SERVICE,
    VOLUMES,
    claim,
    deployment,
    policy,
    reading,
)

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.slow, pytest.mark.tool("runc")]


@pytest.mark.tool("kubectl")
@pytest.mark.tool("nft")
def test_the_load_reaches_a_headless_service_behind_a_network_policy(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    container = {
        "command": ["httpd", "-f", "-p", "8080", "-h", "/etc"],
        "resources": {"requests": {"memory": "4Ti"}},
        **reading("url"),
    }
    pods = deployment(
        container=container,
        serviceAccountName="robot",
        priorityClassName="high",
        nodeSelector={"node-role.kubernetes.io/web": "", "kubernetes.io/arch": "s390x"},
        volumes=VOLUMES,
    )
    headless = {**SERVICE, "spec": {**SERVICE["spec"], "clusterIP": "None"}}
    objects = [pods, headless, MONITOR, claim("gp3"), policy({"from": [{"podSelector": {}}]})]
    flags = ["web", "-n", "shop", "-f", "-", "--nodes", "2", "--path", "/hostname", "--save", "out"]
    flags += ["--setup", "kubectl create secret generic db -n shop --from-literal=url=x"]
    command = module_command("k8slite.cli.main", "chaos", "service", *flags)
    # The scenarios are saved only after requests from each node have succeeded.
    subprocess.run(command, cwd=tmp_path, input=yaml.dump_all(objects), text=True, check=True)
    assert "k8slite-load-web" in (tmp_path / "out/crash.yaml").read_text()
