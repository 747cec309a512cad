"""Typical pods, with the checks that Kubernetes' own tests make.

One cluster runs them all at once. A row is a pod's specification, the expected output of its first
container, and further expectations about its status.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple
from urllib.request import urlopen

import pytest

from tests.k8slite.cluster.real import Cluster, cluster
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.tool("runc"),
    pytest.mark.tool("iptables-restore"),
]

Obj = dict[str, Any]
CORE = "/api/v1/namespaces/default"


class Case(NamedTuple):
    spec: Obj
    prints: str = ""
    phase: str = "Succeeded"
    holds: Callable[[Obj], Any] = lambda status: True


def sh(script: str, name: str = "c", **fields: Any) -> Obj:
    return {"name": name, "image": "busybox", "command": ["sh", "-c", script], **fields}


def of(*containers: Obj, **spec: Any) -> Obj:
    return {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 0,
        "containers": list(containers),
        **spec,
    }


def at(path: str, **fields: Any) -> Obj:
    return {"volumeMounts": [{"name": "v", "mountPath": path, **fields}]}


def holding(**source: Any) -> Obj:
    return {"volumes": [{"name": "v", **source}]}


def variable(name: str, **source: Any) -> Obj:
    return {"name": name, "valueFrom": source}


def waits(reason: str) -> Callable[[Obj], bool]:
    def holds(status: Obj) -> bool:
        found = status["containerStatuses"][0]["state"].get("waiting") or {}
        return bool(found.get("reason") == reason)

    return holds


def restarted(status: Obj) -> bool:
    return bool(status["containerStatuses"][0]["restartCount"])


def all_restarted(status: Obj) -> bool:
    every = [*status["initContainerStatuses"], *status["containerStatuses"]]
    running = [each for each in status["containerStatuses"] if "running" in each["state"]]
    return len(running) == 2 and all(each["restartCount"] == 1 for each in every)


SCRATCH = holding(emptyDir={})
TOKEN = holding(projected={"sources": [{"serviceAccountToken": {"path": "t"}}]})
OWNER = "stat -Lc '%a %u %g' /v/t"


def on_exit(code: int, action: str) -> Obj:
    rule = {"action": action, "exitCodes": {"operator": "In", "values": [code]}}
    return {"restartPolicy": "Never", "restartPolicyRules": [rule]}


CASES = {
    "empty-dir-in-memory": Case(
        of(sh("stat -c %a /v; grep ' /v ' /proc/mounts", **at("/v")),
           **holding(emptyDir={"medium": "Memory"})), "777\ntmpfs"),
    "empty-dir-of-a-group": Case(
        of(sh("stat -c '%a %g' /v; touch /v/f; stat -c %g /v/f", **at("/v")),
           securityContext={"runAsUser": 1000, "fsGroup": 123}, **SCRATCH), "2777 123\n123"),
    "token-of-a-user": Case(
        of(sh(OWNER, **at("/v")), securityContext={"runAsUser": 1000}, **TOKEN), "600 1000 0"),
    "token-of-a-group": Case(
        of(sh(OWNER, **at("/v")), securityContext={"fsGroup": 10000}, **TOKEN), "640 0 10000"),
    "token-of-all": Case(of(sh(OWNER, **at("/v")), **TOKEN), "644 0 0"),
    "sub-path-by-name": Case(
        of(sh("touch /v/f; ls -d /v", env=[variable("P", fieldRef={"fieldPath": "metadata.name"})],
              **at("/v", subPathExpr="a/$(P)")), **SCRATCH), "/v"),
    "sub-path-of-nobody": Case(
        of(sh("true", **at("/v", subPathExpr="$(NOBODY)")), **SCRATCH),
        phase="Pending", holds=waits("CreateContainerConfigError")),
    "image-volume": Case(
        of(sh("ls /v | grep -w sh; touch /v/x || echo refused", **at("/v", subPath="bin")),
           **holding(image={"reference": "busybox"})), "refused"),
    "variables-in-a-file": Case(
        of(sh("echo $A", env=[variable("A", fileKeyRef={
            "volumeName": "v", "path": "vars", "key": "A"})]),
           initContainers=[sh("echo \"A='one two'\" > /v/vars", "i", **at("/v"))], **SCRATCH),
        "one two"),
    "restarts-by-a-rule": Case(
        of(sh("exit 42", **on_exit(42, "Restart"))), phase="Running", holds=restarted),
    "ends-by-no-rule": Case(of(sh("exit 1", **on_exit(42, "Restart"))), phase="Failed"),
    "ends-by-its-own-policy": Case(
        of(sh("exit 1", restartPolicy="Never"), restartPolicy="Always"), phase="Failed"),
    "restarts-all": Case(
        of(sh("[ -f /v/x ] && exec sleep 1000; touch /v/x; exit 42",
              **on_exit(42, "RestartAllContainers"), **at("/v")), sh("exec sleep 1000", "d"),
           initContainers=[sh("true", "i"), sh("exec sleep 1000", "s", restartPolicy="Always")],
           **SCRATCH), phase="Running", holds=all_restarted),
    "shared-processes": Case(
        of(sh("until ps | grep -q '[s]leep 7777'; do sleep 0.1; done; killall sleep; echo seen"),
           sh("exec sleep 7777", "d"), shareProcessNamespace=True), "seen", phase="Failed"),
    "shared-memory": Case(
        of(sh("until cat /dev/shm/x; do sleep 0.1; done 2>/dev/null"),
           sh("echo seen > /dev/shm/x", "d")), "seen"),
    "seccomp": Case(
        of(sh("grep Seccomp: /proc/self/status; unshare -m true 2>/dev/null || echo refused"),
           securityContext={"seccompProfile": {"type": "RuntimeDefault"}}), "Seccomp:\t2\nrefused"),
    "privileged": Case(
        of(sh("ip link add x type bridge && ls /dev/fuse",
              securityContext={"privileged": True})), "/dev/fuse"),
    "groups-as-told": Case(
        of(sh("id -G"), securityContext={"runAsUser": 1000, "runAsGroup": 1000,
           "supplementalGroups": [60000], "supplementalGroupsPolicy": "Strict"}), "1000 60000",
        holds=lambda status: status["containerStatuses"][0]["user"]["linux"]
        == {"uid": 1000, "gid": 1000, "supplementalGroups": [1000, 60000]}),
    "port-80-for-everybody": Case(
        of(sh("httpd -p 80 && echo serves"), securityContext={"runAsUser": 1000}), "serves"),
    "safe-sysctl": Case(
        of(sh("cat /proc/sys/kernel/shm_rmid_forced"), securityContext={
            "sysctls": [{"name": "kernel.shm_rmid_forced", "value": "1"}]}), "1"),
    "unsafe-sysctl": Case(
        of(sh("true"), securityContext={"sysctls": [{"name": "kernel.msgmax", "value": "1000"}]}),
        phase="Failed", holds=lambda status: status["reason"] == "SysctlForbidden"),
    "full-hostname": Case(
        of(sh("hostname"), hostname="h", subdomain="s", setHostnameAsFQDN=True),
        "h.s.default.svc.cluster.local"),
    "own-hostname": Case(of(sh("hostname"), hostnameOverride="my.own.name"), "my.own.name"),
    "hosts-of-the-node": Case(
        of(sh("head -1 /etc/hosts"), hostNetwork=True),
        "# Kubernetes-managed hosts file (host network)."),
    "limits-of-the-pod": Case(
        of(sh("tail /dev/zero"), resources={"limits": {"memory": "24Mi"}}), phase="Failed",
        holds=lambda status: status["containerStatuses"][0]["state"]["terminated"]["reason"]
        == "OOMKilled"),
    "port-of-the-node": Case(
        of(sh("cd /tmp && echo here > index.html && exec httpd -f -p 8080",
              ports=[{"containerPort": 8080, "hostPort": 9090}])), phase="Running"),
    "names-by-hand": Case(
        of(sh("grep -w foo /etc/hosts; grep -v nameserver /etc/resolv.conf"), dnsPolicy="None",
           hostAliases=[{"ip": "1.2.3.4", "hostnames": ["foo", "bar"]}], dnsConfig={
               "nameservers": ["1.1.1.1"], "searches": ["my.zone"],
               "options": [{"name": "edns0"}]}),
        "1.2.3.4\tfoo\tbar\nsearch my.zone\noptions edns0"),
    "hosts-of-its-own": Case(
        of(sh("cat /etc/hosts", **at("/etc/hosts", subPath="mine")),
           initContainers=[sh("echo none > /v/mine", "i", **at("/v"))], **SCRATCH), "none"),
    "last-words-of-the-log": Case(
        of(sh("echo one; echo two; exit 1", terminationMessagePolicy="FallbackToLogsOnError")),
        phase="Failed", holds=lambda status:
        status["containerStatuses"][0]["state"]["terminated"]["message"] == "one\ntwo\n"),
    "link-out-of-a-volume": Case(
        of(sh("true", **at("/v", subPath="out/etc")),
           initContainers=[sh("ln -s / /v/out", "i", **at("/v"))], **SCRATCH),
        phase="Pending", holds=waits("CreateContainerConfigError")),
    "directory-to-work-in": Case(of(sh("pwd", workingDir="/made/for/it")), "/made/for/it"),
    "another-system": Case(
        of(sh("true"), os={"name": "windows"}, nodeName="node-1"), phase="Failed",
        holds=lambda status: status["reason"] == "PodOSNotSupported"),
    "no-such-program": Case(
        of({"name": "c", "image": "busybox", "command": ["/no/such"]}), phase="Failed",
        holds=lambda status:
        status["containerStatuses"][0]["state"]["terminated"]["reason"] == "StartError"),
    "room-of-a-volume": Case(
        of(sh("dd if=/dev/zero of=/v/f bs=1M count=20; exec sleep 1000", **at("/v")),
           **holding(emptyDir={"sizeLimit": "5Mi"})), phase="Failed",
        holds=lambda status: status["reason"] == "Evicted"),
    "unknown-runtime": Case(of(sh("true"), runtimeClassName="odd"), phase="Pending"),
}  # fmt: skip


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("home"), "workloads") as made:
        made.must(
            "up", "--detach", "--fast", "--runtime", "oci", "--control-planes", "1", "--nodes", "1"
        )
        odd = {"metadata": {"name": "odd"}, "handler": "odd-handler"}
        made.get("/apis/node.k8s.io/v1/runtimeclasses", odd)
        for name, case in CASES.items():
            made.get(f"{CORE}/pods", {"metadata": {"name": name}, "spec": case.spec})
        yield made


@pytest.mark.parametrize("name", CASES)
def test_a_pod_does_what_it_says(made: Cluster, name: str) -> None:
    case = CASES[name]

    def status() -> Obj:
        found: Obj = made.get(f"{CORE}/pods/{name}")["status"]
        return found

    def is_so() -> bool:
        found = status()
        if "containerStatuses" not in found:  # the kubelet has not processed it yet, or refuses it
            return found.get("phase") == case.phase == "Failed" and case.holds(found)
        return found.get("phase") == case.phase and case.holds(found)

    eventually(is_so, explain=status)
    if case.prints:
        assert case.prints in made.text(f"{CORE}/pods/{name}/log?container=c")


def test_a_port_of_the_node_leads_to_its_pod(made: Cluster) -> None:
    def answers() -> bool:
        node = made.get(f"{CORE}/pods/port-of-the-node")["status"].get("hostIP")
        with contextlib.suppress(OSError), urlopen(f"http://{node}:9090/", timeout=5) as answer:
            return bool(answer.read() == b"here\n")
        return False

    assert eventually(answers)


def test_an_unknown_runtime_is_named(made: Cluster) -> None:
    def told() -> bool:
        events = made.get(f"{CORE}/events")["items"]
        return any('no runtime for "odd-handler"' in event["message"] for event in events)

    assert eventually(told)
