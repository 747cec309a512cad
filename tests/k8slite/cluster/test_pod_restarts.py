"""Restarts of pods, resets of their connections and damage to their files, on real clusters."""

from __future__ import annotations

import socket

import pytest

from k8slite.cluster.control_socket import control
from tests.k8slite.cluster.test_pod_faults import CLIENT, PODS, PROCESSES, ROOTLESS, WEB, on
from tests.k8slite.cluster.test_pod_faults import lab as lab
from tests.k8slite.cluster.test_pod_faults import shared as shared
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

LOG = "$K8SLITE_ROOT/data/log"


def start(lab, name, script, *, lifecycle=None, **spec):
    container = {
        "name": "main",
        "image": "busybox",
        "command": ["sh", "-c", f"{script}; echo started >>{LOG}; while :; do sleep 0.1; done"],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        "lifecycle": lifecycle,
    }
    spec |= {"containers": [container], "volumes": [{"name": "data", "emptyDir": {}}]}
    lab.cluster.get(PODS, {"metadata": {"name": name}, "spec": spec})
    assert eventually(lambda: lab.container(name).get("ready") and log_of(lab, name) == ["started"])


def log_of(lab, name):
    uid = lab.cluster.get(f"{PODS}/{name}")["metadata"]["uid"]
    files = lab.cluster.layout.nodes.glob(f"*/pods/{uid}/*/*/data/log")
    return [word for file in files for word in file.read_text().split()]


@on(ROOTLESS, PROCESSES)
def test_a_restart_runs_the_hook_sends_the_signal_and_ignores_the_restart_policy(lab):
    hook = {"preStop": {"exec": {"command": ["sh", "-c", f"echo hook >>{LOG}"]}}}
    script = f"trap 'echo signal >>{LOG}; exit 0' TERM"
    start(lab, "polite", script, lifecycle=hook, restartPolicy="Never")

    with lab.faults.restart("pod:default/polite", seconds=600) as fault:
        assert "main of default/polite exited with 0 after" in fault.evidence.text
        assert eventually(lambda: fault.evidence.counters.get("starts held back"))
        assert log_of(lab, "polite") == ["started", "hook", "signal"]

    assert eventually(lambda: log_of(lab, "polite")[3:] == ["started"])
    assert fault.evidence.took_effect


@on(ROOTLESS)
def test_a_restart_kills_what_does_not_end_and_needs_a_pod_and_its_kubelet(lab):
    start(lab, "deaf", "trap '' TERM", terminationGracePeriodSeconds=1, nodeName="node-1")
    with lab.faults.pause("kubelet-1"), pytest.raises(control.Refused, match="kubelet of node-1"):
        lab.faults.restart("pod:default/deaf")
    with pytest.raises(control.Refused, match="no running pod matches pods:default/app=none"):
        lab.faults.restart("pods:default/app=none")

    code, words = lab.cluster.run("chaos", "restart", "pod:default/deaf")

    assert code == 0
    assert "main of default/deaf was killed at the end of its grace period of 1 s" in words


@on(f"{ROOTLESS} --fast")
def test_a_fast_cluster_has_no_back_off_for_a_pod_that_is_killed_again_and_again(lab):
    start(lab, "again", "true", terminationGracePeriodSeconds=0)
    for starts in range(2, 7):  # with a back-off, the last would come too late for `eventually`
        lab.faults.kill("pod:default/again")
        assert eventually(lambda n=starts: len(log_of(lab, "again")) == n)


def connect(lab):
    """A connection from the machine to the Service, which its pod has accepted."""
    port = lab.service["ports"][0]["nodePort"]
    sock = socket.create_connection((lab.place.outer_address(1), port), timeout=30)
    assert lab.from_machine()  # the server accepts connections in their order
    return sock


def has_ended(sock):
    """A relay on the way may turn the reset into an ordinary end."""
    try:
        return sock.recv(1) == b""
    except ConnectionResetError:
        return True


@on(ROOTLESS, PROCESSES)
def test_a_reset_ends_connections_once_or_again_and_again_and_spares_the_listener(lab):
    assert not lab.faults.reset(CLIENT).evidence.took_effect
    with connect(lab) as sock:
        assert lab.faults.reset(WEB).evidence.counters["connections reset"] >= 1
        assert has_ended(sock)

    with lab.faults.reset(WEB, every="100ms", seconds=600):
        port = lab.service["ports"][0]["nodePort"]
        with socket.create_connection((lab.place.outer_address(1), port), timeout=30) as sock:
            assert has_ended(sock)
    assert lab.from_machine()


@on(ROOTLESS)
def test_a_reset_between_pods_finds_a_connection_through_a_service_and_spares_others(lab):
    script = f"sleep 600 | nc {lab.service['clusterIP']} {lab.port} 2>&1 | cat; sleep 600"
    lab.create("caller", script, "node-1")
    with connect(lab) as sock:
        caller = "pod:default/caller"
        assert eventually(lambda: lab.faults.reset(caller, WEB).evidence.took_effect)
        assert not lab.faults.reset(caller, WEB).evidence.took_effect

        sock.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert sock.recv(4) == b"HTTP"


@on(ROOTLESS, PROCESSES)
def test_a_file_is_corrupted_while_its_pod_is_down(lab):
    start(lab, "store", "true", terminationGracePeriodSeconds=0)
    with pytest.raises(control.Refused, match=r"matches 'wal': there are, .*'/data/log'"):
        lab.faults.corrupt("pod:default/store", files="wal")

    with lab.faults.corrupt("pod:default/store", files="log", truncate=1, seconds=600) as fault:
        assert "/data/log of default/store: cut from 8 to 7 bytes" in fault.evidence.text

    assert eventually(lambda: log_of(lab, "store") == ["startedstarted"])
