"""`drain` on real containers: what it evicts, what it spares, and which workload it blames."""

import json
import subprocess

import pytest
import yaml

from raftkv.base.python import module_command

pytestmark = [pytest.mark.campaign, pytest.mark.root, pytest.mark.slow, pytest.mark.tool("runc")]
PATH = "/cgi-bin/data"


def workload(name, nodes, *, replicas=1, upstream=""):
    """Yield a server on these nodes, which fails a request if its upstream does."""
    labels = {"app": name}
    call = f"wget -qO /dev/null http://{upstream}{PATH} || echo Status: 500" if upstream else ""
    program = f"#!/bin/sh\n{call}\necho Content-Type: text/plain; echo"
    script = f"cd /tmp; mkdir cgi-bin; echo '{program}' >.{PATH}; chmod +x .{PATH}"
    container = {
        "name": "server",
        "image": "busybox",
        "command": ["sh", "-c", f"trap exit TERM; {script}; httpd -f & wait"],
        "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1},
        "lifecycle": {"preStop": {"sleep": {"seconds": 5}}},
    }
    hosts = {"key": "kubernetes.io/hostname", "operator": "In", "values": nodes}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [hosts]}]}
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    pod = {"containers": [container], "affinity": affinity}
    template = {"metadata": {"labels": labels}, "spec": pod}
    selector = {"matchLabels": labels}

    def obj(version, kind, **spec):
        return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}

    yield obj("v1", "Service", selector=labels, ports=[{"port": 80}])
    yield obj("apps/v1", "Deployment", replicas=replicas, selector=selector, template=template)
    if replicas > 1:
        yield obj("policy/v1", "PodDisruptionBudget", maxUnavailable=1, selector=selector)


@pytest.fixture
def drain(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))

    def run(database):
        objects = [
            *workload("edge", ["node-1"], upstream="web"),
            *workload("web", ["node-1", "node-2"], replicas=2, upstream="db"),
            *workload("unrelated", ["node-3"]),
            *database,
        ]
        (tmp_path / "app.yaml").write_text(yaml.dump_all(objects))
        flags = ["-f", "app.yaml", "--via", "edge", "--depends-on", "db", "--only", "drain"]
        flags += ["--path", PATH, "--rate", "10", "--report", "out", "-o", "json"]
        command = module_command("k8slite.cli.main", "chaos", "service", "default/web", *flags)
        ran = subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE)
        (row,) = json.loads(ran.stdout)["tests"]
        return row

    return run


def test_a_single_database_pod_is_evicted_and_blamed_wherever_it_runs(drain):
    row = drain(workload("db", ["node-3"]))
    assert row["result"] == "fail", row["reason"]
    texts = [diagnosis["text"] for diagnosis in row["diagnoses"]]
    assert texts[0].startswith("default/db had no ready endpoint")
    assert not any("unrelated" in text for text in texts)


def test_a_single_proxy_pod_is_spared_with_a_note(drain):
    row = drain(workload("db", ["node-2", "node-3"], replicas=2))
    assert row["result"] == "pass", row["reason"]
    assert any("spared the proxy" in note for note in row["notes"])
