"""The commands of `kind`, on the files of clusters that never start."""

import base64
import json
import subprocess

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from k8slite.cli.kind.clusters import own_name
from k8slite.cli.kind.program import main, parse
from k8slite.cli.main import main as k8slite
from k8slite.cluster.identity.pki import Authority
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, check_name
from k8slite.cluster.state.layout import find
from tests.k8slite.kubelet.archives import docker_archive


@pytest.fixture
def kind(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("KIND_CLUSTER_NAME", raising=False)

    def run(line):
        code = main(line.split())
        return code, *capsys.readouterr()

    return run


def make(name, *, by_kind=True):
    layout = find(own := own_name(name))
    layout.claim(own)
    spec = ClusterSpec(name=own, nodes=1, node_settings=(NodeSettings(name=f"{name}-worker"),))
    layout.write(spec, Place(port=1, slot=0, first_port=2))
    if by_kind:
        layout.data("kind-name").write_text(name)


def test_flags_stand_anywhere_and_override_the_variable(monkeypatch):
    monkeypatch.setenv("KIND_CLUSTER_NAME", "variable")
    found = parse(["-v", "3", "load", "-n=a", "docker-image", "x", "--nodes", "n", "y", "-q"])[1]
    assert (found.name, found.images, found.nodes, found.quiet) == ("a", ["x", "y"], ["n"], True)
    found = parse(["create", "cluster", "--retain=true", "--wait=1m30s", "--config", "-"])[1]
    assert (found.name, found.retain, found.config) == ("variable", True, "-")
    assert not parse(["get", "kubeconfig", "--internal=false"])[1].internal


def test_without_a_cluster_codes_and_streams_are_kinds(kind, tmp_path):
    assert kind("get clusters") == (0, "", "No kind clusters found.\n")
    assert kind("get nodes -q") == (0, "", "")
    assert kind("delete cluster") == (0, "", 'Deleting cluster "kind" ...\n')
    for line in (
        "get kubeconfig",
        "export kubeconfig",
        "export logs",
        "load docker-image a",
        "get",
        "build node-image",
        "create cluster --wait soon",
        "create cluster --name Big",
        "create cluster --config none.yaml",
        "delete clusters",
    ):
        code, out, err = kind(line)
        assert (code, out, err[:7]) == (1, "", "ERROR: "), line
    assert not list(tmp_path.iterdir())


def test_only_its_own_clusters_are_listed_and_deleted(kind):
    long = "v1.29-" + "x" * 40
    check_name(own_name(long))
    make(long)
    make("other", by_kind=False)
    assert kind("get clusters")[1] == f"{long}\n"
    assert kind("get nodes -A")[1] == f"{long}-worker\n"
    assert "already exist" in kind("create cluster -n other")[2]
    assert kind("delete cluster -n other")[0] == 1
    assert kind("delete clusters --all")[0] == 0
    assert (kind("get clusters")[1], find("other").exists()) == ("", True)


def test_every_command_says_how_to_start_a_stopped_cluster(kind, tmp_path, capsys):
    make("a")
    layout = find("a")
    entries = {key: [{"name": "a", key[:-1]: {}}] for key in ("clusters", "users", "contexts")}
    layout.kubeconfig.write_text(json.dumps(entries))
    layout.log("apiserver-1").touch()
    for line in (
        "get clusters",
        "get nodes",
        "get kubeconfig",
        "export kubeconfig",
        "create cluster",
        f"export logs {tmp_path}/out",
        "load image-archive none.tar",
    ):
        _, out, err = kind(f"{line} --name a")
        assert ("k8slite start --name a" in err, "k8slite start" in out) == (True, False), line
    for line in (
        "status",
        "wait --timeout 1ms",
        "describe",
        "kubeconfig",
        "logs all",
        "logs raft-leader",
        f"logs --export {tmp_path}/out",
        "cloud list",
        "image list",
        "proxy cleanup",
        "dashboard",
        "scale --nodes 2",
        "restart kubelet",
        f"backup {tmp_path}/b",
        "chaos list",
        "chaos heal",
        "chaos kill raft-leader",
        "chaos run leader-kill",
        "stop",
    ):
        k8slite([*line.split(), "--name", "a"])
        assert "k8slite start --name a" in "".join(capsys.readouterr()), line
    k8slite(["list"])
    assert "k8slite start --name a" in capsys.readouterr().err


@pytest.mark.parametrize(("title", "stays"), [("kubernetes", True), ("k8slite", False)])
def test_the_context_of_a_real_kind_is_not_deleted(kind, tmp_path, title, stays):
    pem = Authority.make(title).certificate.public_bytes(Encoding.PEM)
    cluster = {"certificate-authority-data": base64.b64encode(pem).decode()}
    config = tmp_path / "kubeconfig"
    config.write_text(json.dumps({"clusters": [{"name": "kind-kind", "cluster": cluster}]}))
    assert kind("delete cluster")[0] == 0
    assert ("kind-kind" in config.read_text()) == stays


def test_an_image_comes_from_the_first_program_that_has_it(kind, tmp_path, capsys):
    make("kind")
    assert "docker or podman is needed" in kind("load docker-image app:1")[2]
    archive = docker_archive(tmp_path / "app.tar", [b"\0" * 1024], "localhost/app:1")
    for name, script in (
        ("docker", "echo no daemon >&2; exit 1"),
        ("podman", f'[ "$4" = app:1 ] && /bin/cp {archive} "$3"'),
    ):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    assert 'image: "b" not present locally\n  docker: no daemon' in kind("load docker-image b")[2]
    assert 'unknown node: "n"' in kind("load docker-image app:1 --nodes kind-worker,n")[2]
    assert kind("load docker-image app:1 --nodes kind-worker")[:2] == (0, "")
    assert kind(f"load image-archive {archive}")[:2] == (0, "")
    k8slite(["image", "list", "--name", "kind", "-o", "json"])
    (image,) = json.loads(capsys.readouterr().out)
    assert sorted(image["names"]) == ["docker.io/library/app:1", "localhost/app:1"]


@pytest.mark.slow
def test_the_launcher_runs_and_replaces_no_real_kind(tmp_path):
    (tmp_path / "kind").write_text("the real one")
    assert k8slite(["kind", str(tmp_path)]) == 1
    assert k8slite(["kind", str(tmp_path), "--force"]) == k8slite(["kind", str(tmp_path)]) == 0
    assert subprocess.check_output([tmp_path / "kind", "version"]).startswith(b"kind v0.")
