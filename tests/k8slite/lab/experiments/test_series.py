"""Runs that share a real cluster each get a fresh application, and leave the user's alone."""

import io
import json
import re
import sys
import threading

import pytest

from k8slite.cli.main import main
from k8slite.cluster.state.layout import find
from k8slite.lab.experiments import progress
from k8slite.testing import open_processes
from tests.ports import free_port

real = [pytest.mark.machine, pytest.mark.slow, pytest.mark.long, pytest.mark.tool("kubectl")]

SCENARIO = """\
apiVersion: k8slite.io/v1
kind: Scenario
spec:
  parameters: {mode: a}
  cluster: {controlPlanes: 1, nodes: 1, fast: true}
  load: [{api: {rate: 50}}]
  setup:
  - run: kubectl create secret generic made --from-literal=k=$(echo b3Blbi1zZXNhbWU= | base64 -d)
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      selector: {matchLabels: {app: db}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
      template:
        metadata: {labels: {app: db}}
        spec:
          containers:
          - name: c
            image: busybox
            volumeMounts: [{name: data, mountPath: /data}]
            command: [sleep, "999"]
  steps:
  - run: |
      found=$(kubectl exec db-0 -- sh -c 'ls /data; touch /data/$(params.mode)')
      echo $(params.mode) $K8SLITE_CLUSTER $found >> seen
      echo said $(kubectl get secret made -o 'jsonpath={.data.k}' | base64 -d)
      [ $(params.mode) != label ] || kubectl label nodes --all changed=yes
"""


@pytest.fixture
def compare(tmp_path, monkeypatch, capsys):
    """Returns the runs, and for each the mode, the cluster and the files that it has found."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "s.yaml").write_text(SCENARIO)

    def compare(*flags):
        (tmp_path / "seen").write_text("")
        main(["chaos", "run", "s.yaml", "-o", "json", "--report", "out", *flags])
        printed = capsys.readouterr()
        sys.stderr.write(printed.err)  # for a failed test: it says why a cluster was replaced
        result = json.loads(printed.out)
        runs = [run for each in result["configurations"] for run in each["runs"]]
        return runs, [line.split() for line in (tmp_path / "seen").read_text().splitlines()]

    return compare


def on_real_clusters(test):
    for mark in real:
        test = mark(test)
    return test


@on_real_clusters
def test_variants_share_a_cluster_but_no_data_until_one_changes_it(compare, tmp_path):
    runs, seen = compare("--vary", "mode=a,label,c")
    assert "error" not in [run["result"] for run in runs], runs
    (_, first), (_, second), (_, third) = seen  # a third word would be a file of an earlier run
    assert first == second != third
    assert not any(find(name).root.exists() for name in (first, third))
    journal = next(tmp_path.glob("out/mode-a/*/journal.jsonl")).read_text()
    assert ("said [hidden]" in journal, "open-sesame" in journal) == (True, False)


@on_real_clusters
@pytest.mark.campaign
def test_the_users_cluster_keeps_what_it_had_and_no_variant_inherits_its_claim(compare):
    def claim(name):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
        head = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        return {**head, "metadata": {"name": name}, "spec": spec}

    def left():
        kinds = ("pvc", "pv", "pods", "statefulsets", "secrets")
        return [each["metadata"]["name"] for kind in kinds for each in cluster.list(kind)]

    with open_processes(control_planes=1, nodes=1, fast=True) as cluster:
        cluster.apply(claim("data-db-7"))
        _, seen = compare("--name", cluster.name, "--vary", "mode=a,b")
        assert (seen, left()) == ([["a", cluster.name], ["b", cluster.name]], ["data-db-7"])
        cluster.apply(claim("data-db-0"))
        runs, seen = compare("--name", cluster.name, "--vary", "mode=a,b")
        assert (len(seen), runs[1]["result"]) == (1, "error")
        assert "persistentvolumeclaim/data-db-0 was in the cluster" in runs[1]["reason"]
        assert left()[:2] == ["data-db-0", "data-db-7"]


def apply_in_a_run(objects, cluster, directory):
    spec = {"setup": objects, "steps": [{"wait": "1s"}]}
    file = directory / "s.json"
    file.write_text(json.dumps({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}))
    main(["chaos", "run", str(file), "--name", cluster.name, "--report", str(directory / "out")])
    assert '"name":"steps"' in (directory / "out/journal.jsonl").read_text()


@on_real_clusters
def test_a_single_run_removes_only_the_objects_that_it_created(tmp_path):
    def config_map(name):
        return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}

    with open_processes(control_planes=1, nodes=0, fast=True) as cluster:
        cluster.apply(config_map("mine"))
        apply_in_a_run([config_map("mine"), config_map("new")], cluster, tmp_path)
        names = {obj["metadata"]["name"] for obj in cluster.list("configmaps")}
    assert names - {"kube-root-ca.crt"} == {"mine"}


def test_a_run_that_is_silent_says_what_it_does(monkeypatch):
    class Screen(io.StringIO):
        def flush(self):
            written.set()

    written = threading.Event()
    monkeypatch.setattr(progress, "SILENT_SECONDS_MAX", 0.01)
    with progress.RunProgress(screen := Screen(), 0.0, "cleaning up").never_silent():
        assert written.wait(60)
    assert re.match(r" +still cleaning up \(\d+s\)\n", screen.getvalue())


@on_real_clusters
def test_a_kind_that_cannot_be_listed_blocks_no_single_run(tmp_path, capfd):
    schema = {"openAPIV3Schema": {"type": "object"}}
    webhook = {
        "conversionReviewVersions": ["v1"],
        "clientConfig": {"url": f"https://127.0.0.1:{free_port()}"},
    }
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "toys.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"plural": "toys", "kind": "Toy"},
            "versions": [
                {"name": name, "served": True, "storage": name == "v1", "schema": schema}
                for name in ("v1", "v2")
            ],
            "conversion": {"strategy": "Webhook", "webhook": webhook},
        },
    }
    with open_processes(control_planes=1, nodes=0, fast=True) as cluster:
        cluster.apply(definition)
        cluster.apply({"apiVersion": "example.com/v1", "kind": "Toy", "metadata": {"name": "a"}})
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "new"}}
        apply_in_a_run([secret], cluster, tmp_path)
        assert cluster.list("secrets") == []
    assert "note: kept any Toy.example.com objects" in "".join(capfd.readouterr())


@on_real_clusters
def test_repeats_with_jobs_overlap_on_clusters_of_their_own(compare, tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    (tmp_path / "s.yaml").write_text("""\
apiVersion: k8slite.io/v1
kind: Scenario
spec:
  cluster: {controlPlanes: 1, nodes: 0, fast: true}
  steps:
  - run:
      command: echo $K8SLITE_CLUSTER >> seen; until [ $(wc -l < seen) -ge 2 ]; do sleep 0.2; done
      timeout: 3m
""")
    runs, seen = compare("--repeat", "3", "--jobs", "2", "--seed", "5")
    assert [run["seed"] for run in runs] == [5, 6, 7]
    assert len(seen) == 3
    assert seen[0] != seen[1]
    assert not list((tmp_path / "home").glob("chaos-*"))
