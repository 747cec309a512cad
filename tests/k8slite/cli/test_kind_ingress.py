"""A script for kind, with its recipe for Ingress and a real controller, as root and without."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.k8slite.cluster.real import cluster
from tests.k8slite.kubelet.archives import docker_archive, member, tar
from tests.ordinary import PROJECT, UID, as_user, make_home
from tests.ports import free_port

pytestmark = [
    pytest.mark.long,
    pytest.mark.campaign,
    pytest.mark.machine,
    pytest.mark.slow,
    *(pytest.mark.tool(name) for name in ("traefik", "kubectl", "curl", "busybox", "runc")),
]

SCRIPT = str(PROJECT / "examples/kind/e2e.sh")
KUBECONFIG = """\
# mine
apiVersion: v1
kind: Config
clusters:
- {name: work, cluster: {server: "https://work.example.com"}}  # do not delete
contexts:
- {name: work, context: {cluster: work, user: work}}
users:
- {name: work, user: {token: secret}}
current-context: ""
"""
ASK = (
    "import pathlib, k8slite.cluster.host.capabilities as c;"
    "print(c.why_no_containers(pathlib.Path({!r})))"
)


def write_image(path, tag, program, *arguments):
    """An image of a program that needs no library, but perhaps its loader."""
    content = Path(shutil.which(program)).read_bytes()
    files = {program: content, "www/hello": b"through all\n"}
    for loader in re.findall(rb"/lib[\w/]*/ld-[-\w.]+", content[:8192]):
        files[loader.decode()[1:]] = Path(loader.decode()).read_bytes()
    layer = tar(*(member(name, data, mode=0o755) for name, data in files.items()))
    docker_archive(path, [layer], tag, Entrypoint=[f"/{program}", *arguments]).chmod(0o644)


def write_docker(directory):
    """A stand-in that has the script's two images."""
    write_image(directory / "app:dev", "app:dev", "busybox", "httpd", "-f", "-p8000", "-h/www")
    write_image(directory / "traefik:v3", "traefik:v3", "traefik")
    docker = directory / "docker"
    docker.write_text(f'#!/bin/sh\n[ "$1 $2" = "save -o" ] && ln -s "{directory}/$4" "$3"\n')
    docker.chmod(0o755)


@pytest.fixture(scope="module")
def docker():
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        write_docker(Path(directory))
        yield directory


@pytest.mark.parametrize("user", [pytest.param("root", marks=pytest.mark.root), "ordinary"])
def test_the_script_reaches_its_ingress_and_leaves_nothing(user, docker):
    prefix, home = (as_user(), make_home()) if user == "ordinary" else ((), make_home(0))
    environment = {
        **{name: value for name, value in os.environ.items() if name != "KUBECONFIG"},
        "HOME": str(home),
        "K8SLITE_HOME": str(home / "clusters"),
        "PATH": f"{home}/bin:{docker}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "HTTP_PORT": str(free_port()),
    }

    def run(*command):
        done = subprocess.run(
            [*prefix, *command], env=environment, cwd=home, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    try:
        if missing := run(sys.executable, "-c", ASK.format(str(home))).strip():
            pytest.skip(missing)
        run("mkdir", ".kube")
        kubeconfig = home / ".kube/config"
        kubeconfig.write_text(KUBECONFIG)
        if prefix:
            os.chown(kubeconfig, UID, UID)
        run(sys.executable, "-m", "k8slite.cli.main", "kind", "bin")
        with cluster(home / "clusters", "e2e", prefix) as made:
            lines = [" ".join(line.split()) for line in run(SCRIPT).splitlines()]
            assert not made.layout.root.exists()
        assert lines[1:3] == ["e2e-control-plane", "e2e-worker"]
        assert {"app e2e-worker", "traefik e2e-control-plane", "through all"} <= set(lines)
        assert (home / "e2e-logs/logs/kubelet-2.log").is_file()
        assert kubeconfig.read_text() == KUBECONFIG
        assert not list(kubeconfig.parent.glob("*.lock"))
    finally:
        shutil.rmtree(home)
