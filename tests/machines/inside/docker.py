"""examples/container, with the commands of docs/start/install.md. The guest is Docker's host."""

import re
from pathlib import Path

import pytest

from tests.machines.inside.shell import NEEDS_CONTAINERS, lacks_in, sh
from tests.waiting import eventually

RUN = "docker run --rm --env K8SLITE_OFFLINE=1"


@pytest.fixture(scope="module", autouse=True)
def _image():
    sh("docker image inspect k8slite || docker load --input /shared/image.tar")


@pytest.fixture
def example(monkeypatch):
    monkeypatch.chdir("examples/container")
    monkeypatch.setenv("KUBECONFIG", "kubeconfig")
    yield
    sh("docker compose down --volumes")


def start():
    """Start the example, and return the address of its dashboard."""

    def log():
        return sh("docker logs k8slite")

    sh("docker compose up --detach")
    return eventually(lambda: re.search(r"http://\S+token=\S+", log()), seconds=120, explain=log)[0]


def test_everything_works_in_a_privileged_container():
    options = "--privileged --volume /lib/modules:/lib/modules:ro"
    assert not lacks_in(sh(f"{RUN} {options} k8slite k8slite doctor --full -o json"))


def test_an_unprivileged_container_lacks_only_what_needs_privileges():
    lacks = lacks_in(sh(f"{RUN} k8slite k8slite doctor --full -o json"))
    assert lacks == NEEDS_CONTAINERS | {"disks", "firewall", "points", "resets", "skew"}


def test_the_host_reaches_the_cluster_whose_data_outlives_its_container(example):
    assert "<html" in sh(f"curl --fail --silent '{start()}'")
    sh("kubectl create configmap kept --from-literal=answer=42")
    listening = re.findall(r"(\S+):(?:6443|8001) ", sh("ss --listening --tcp --numeric"))
    assert listening == ["127.0.0.1", "127.0.0.1"]

    sh("docker stop k8slite")
    assert sh("docker inspect --type container --format '{{.State.ExitCode}}' k8slite") == "0\n"
    assert "is stopped" in sh("docker logs k8slite")
    sh("docker compose down")
    start()
    assert sh("kubectl get configmap kept -o jsonpath={.data.answer}") == "42"

    said = sh("docker exec k8slite k8slite demo --report out")
    print(*said.splitlines()[-3:], sep="\n")
    assert "plain processes" not in said
    assert Path("out/report.html").stat().st_mode & 0o004
