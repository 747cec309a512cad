"""The documented results of examples/*.yaml, tested with kubectl in a single cluster."""

from __future__ import annotations

import os
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import attrs
import pytest

from tests.k8slite.cluster.real import Cluster, cluster
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.campaign,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.tool("runc"),
    pytest.mark.tool("iptables-restore"),
    pytest.mark.tool("nft"),
    pytest.mark.tool("busybox"),
    pytest.mark.tool("kubectl"),
]

EXAMPLES: Final = sorted((Path(__file__).parents[3] / "examples").glob("*.yaml"))


@attrs.frozen
class Kubectl:
    made: Cluster

    def run(self, *words: str) -> tuple[int, str]:
        environment = {**os.environ, "KUBECONFIG": str(self.made.layout.kubeconfig)}
        done = subprocess.run(
            ["kubectl", *words],
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
            check=False,
        )
        return done.returncode, done.stdout

    def must(self, *words: str) -> str:
        code, output = self.run(*words)
        assert code == 0, f"kubectl {' '.join(words)}: {output}{self.run('get', 'pods')[1]}"
        return output

    def logged(self, wanted: str, *words: str) -> bool:
        """Whether `kubectl logs` eventually shows these lines, in any order.

        A pod that is ready may not have written them yet.
        """
        lines = sorted(wanted.splitlines())
        return eventually(lambda: sorted(self.run("logs", *words)[1].splitlines()) == lines)

    def rolled_out(self, *names: str) -> None:
        for name in names:
            self.must("rollout", "status", name, "--timeout=90s")

    def ready(self, *pods: str) -> None:
        self.must("wait", "--for=condition=Ready", "--timeout=90s", *(f"pod/{p}" for p in pods))

    def says(self, pod: str, url: str) -> str:
        """The response to a pod; empty if none. (Debian's busybox crashes at wget's own -T.)"""
        code, output = self.run("exec", pod, "--", "timeout", "2", "wget", "-q", "-O", "-", url)
        return output if code == 0 else ""


@pytest.fixture(scope="module")
def kubectl(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubectl]:
    with cluster(tmp_path_factory.mktemp("home"), "examples") as made:
        made.must("up", "--detach", "--fast", "--runtime", "oci", "--control-planes", "1")
        works = Kubectl(made)
        works.must("apply", *(f"--filename={path}" for path in EXAMPLES))
        yield works


def test_a_guestbook_keeps_its_entries(kubectl: Kubectl) -> None:
    kubectl.rolled_out("deploy/guestbook", "deploy/guestbook-db")
    kubectl.ready("friend")
    site = "http://guestbook:8080/cgi-bin"
    assert eventually(lambda: kubectl.says("friend", f"{site}/sign?hello") == "thank you\n")
    kubectl.must("delete", "pod", "-l", "app=guestbook,tier=db")
    kubectl.rolled_out("deploy/guestbook-db")
    assert eventually(lambda: kubectl.says("friend", f"{site}/read") == "hello\n")


def test_jobs_are_done(kubectl: Kubectl) -> None:
    kubectl.must("create", "job", "now", "--from=cronjob/report")
    for job in ("count", "parts", "now"):
        kubectl.must("wait", "--for=condition=Complete", "--timeout=90s", f"job/{job}")
    parts = "\n".join(f"part {n} of 6 is done" for n in range(6))
    assert kubectl.logged(parts, "-l", "job-name=parts", "--tail=-1")
    assert eventually(lambda: "report of" in kubectl.must("logs", "job/now"))


def test_settings_and_secrets_arrive(kubectl: Kubectl) -> None:
    kubectl.ready("greeter", "login")
    assert kubectl.logged("hello\nhello from a file", "greeter", "-c", "greeter")
    assert kubectl.logged("jane has a password of 13 letters\nmode 440, group 2000", "login")


def test_a_volume_outlives_its_pod_and_is_restored_from_a_snapshot(kubectl: Kubectl) -> None:
    kubectl.ready("counter")
    assert eventually(lambda: "start number 1" in kubectl.must("logs", "counter"))
    kubectl.must("delete", "pod", "counter")
    kubectl.must("apply", "-f", str(next(path for path in EXAMPLES if path.stem == "volume")))
    kubectl.ready("counter")
    assert eventually(lambda: "start number 2" in kubectl.must("logs", "counter"))

    snapshots = EXAMPLES[0].with_name("snapshots")
    kubectl.must("apply", "-f", str(snapshots / "definitions.yaml"))
    kubectl.must("wait", "--for=condition=Established", "crd", "--all")
    kubectl.must("apply", "-f", str(snapshots / "restore.yaml"))
    assert kubectl.logged("2", "restored")
    assert kubectl.must("get", "vs", "--no-headers").split()[:4] == [
        "count",
        "true",
        "count",
        "1Gi",
    ]
    kubectl.must("delete", "-f", str(snapshots / "restore.yaml"))
    assert eventually(lambda: not list(kubectl.made.layout.volumes.glob("*snapshot-*")))


def test_members_keep_name_and_volume(kubectl: Kubectl) -> None:
    kubectl.rolled_out("statefulset/member")
    other = "http://member-2.members:8080/"
    assert eventually(lambda: kubectl.says("member-0", other) == "member-2, life 1\n")
    kubectl.must("delete", "pod", "member-1")
    assert kubectl.logged("member-1, life 2", "member-1")


def test_an_agent_is_on_every_node(kubectl: Kubectl) -> None:
    kubectl.rolled_out("daemonset/agent")
    assert kubectl.logged("watching node-1\nwatching node-2", "-l", "app=agent")


def test_a_policy_lets_friends_in_and_nobody_else(kubectl: Kubectl) -> None:
    kubectl.ready("vault", "friend", "stranger")
    assert eventually(lambda: kubectl.says("friend", "http://vault:8080/") == "gold\n")
    assert eventually(lambda: not kubectl.says("stranger", "http://vault:8080/"))


def test_a_site_answers_at_an_address_of_its_own(kubectl: Kubectl) -> None:
    kubectl.rolled_out("deploy/site", "deploy/web")
    path = "jsonpath={.status.loadBalancer.ingress[0].ip}"
    address = eventually(lambda: kubectl.must("get", "service", "site", "-o", path))

    def answers() -> bool:
        try:
            with urllib.request.urlopen(f"http://{address}:8080/", timeout=2) as answer:
                return answer.read().startswith(b"site-")
        except OSError:
            return False

    assert eventually(answers)


def test_work_makes_a_deployment_grow(kubectl: Kubectl) -> None:
    kubectl.rolled_out("deploy/worker")
    path = "jsonpath={.status.replicas}"
    assert eventually(lambda: kubectl.must("get", "deploy", "worker", "-o", path) == "3")
