"""After a network fault is healed, ordinary clients in a pod receive events again.

During each fault, some connections stay open, some are opened, and each side closes some.
"""

import json
import re
import time
from pathlib import Path

import pytest

from k8slite.lab.faults.vocabulary import parse_step
from tests.k8slite.cluster.test_pod_faults import PODS, ROOT, ROOTLESS, open_lab
from tests.needs import require_privileges
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

API, SERVER, CLIENT = "apiserver-1", "pod:default/server", "pod:default/client"
FAULT_SECONDS = 2.5
"""Long enough for a stream to end, and for its client to connect again."""
FAULTS = {
    "partition": ("partition", {}),
    "partition-to": ("partition", {"direction": "to"}),
    "partition-from": ("partition", {"direction": "from"}),
    "drop": ("drop", {"percent": 70}),
    "delay": ("delay", {"by": "10s"}),
    "bandwidth": ("bandwidth", {"rate": "1kB/s"}),
    "reset": ("reset", {"for": "1h"}),
}
TARGETS = {
    API: {"target": API, "peers": ["node-1"]},
    "node-1": {"target": "node-1"},
    SERVER: {"target": SERVER},
    CLIENT: {"target": CLIENT},
}


def deploy(lab):
    program = lab.cluster.home / "stream_app.py"  # where a non-root user can read it
    program.write_text(Path(__file__).with_name(program.name).read_text())
    program.chmod(0o644)
    lab.cluster.must("image", "build-python", "streams:1", str(program))
    binding = {
        "metadata": {"name": "streams"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "default"}],
    }
    lab.cluster.get("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
    spec = {"selector": {"app": "server"}, "ports": [{"port": 80, "targetPort": 8080}]}
    service = {"metadata": {"name": "server"}, "spec": spec}
    lab.cluster.get("/api/v1/namespaces/default/services", service)
    for name, node, peer in (("server", "node-2", ""), ("client", "node-1", "server")):
        env = [{"name": "SERVICE", "value": peer}]
        containers = [{"name": "main", "image": "streams:1", "env": env}]
        spec = {"containers": containers, "nodeName": node, "terminationGracePeriodSeconds": 0}
        lab.cluster.get(PODS, {"metadata": {"name": name, "labels": {"app": name}}, "spec": spec})
        assert eventually(lambda name=name: lab.container(name).get("ready"))


def send_event(lab):
    leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
    lab.cluster.get(leases, {"metadata": {"generateName": "event-"}})


def wait_for_all_clients(lab):
    # Data that a fault has held back arrives even on a connection that then hangs, so look twice.
    for _ in range(2):
        wait_for_events(lab, time.time() + 0.3)


def wait_for_events(lab, since):
    heard = {}

    def have_all_heard():
        for report in re.findall(r"\{.*\}", lab.cluster.text(f"{PODS}/client/log?tailLines=1")):
            heard.update(json.loads(report))
        return heard and min(heard.values()) > since

    eventually(have_all_heard, explain=lambda: f"stuck: {[n for n in heard if heard[n] <= since]}")


@pytest.fixture(
    scope="module",
    params=[ROOT, pytest.param(ROOTLESS, marks=pytest.mark.campaign)],
    ids=["privileged", "rootless"],
)
def lab(request):
    user, *flags = request.param.split()
    if user == "root":
        require_privileges()
    with open_lab(*flags, as_root=user == "root") as made:
        deploy(made)
        wait_for_all_clients(made)
        yield made


def inject(lab, fault, target):
    kind, options = FAULTS[fault]
    active = lab.faults.inject(parse_step({kind: TARGETS[target] | options}))
    send_event(lab)  # so that the end of a watch has to queue behind unacknowledged data
    return active


@pytest.mark.parametrize(
    ("fault", "target"),
    [
        pytest.param(
            f, t, marks=() if f == "partition" and t in (API, CLIENT) else pytest.mark.campaign
        )
        for f in FAULTS
        for t in TARGETS
    ],
)
def test_clients_recover(lab, fault, target):
    with inject(lab, fault, target) as active:
        time.sleep(FAULT_SECONDS)
        assert eventually(lambda: active.evidence.took_effect)
    wait_for_all_clients(lab)


@pytest.mark.campaign
@pytest.mark.parametrize("target", [API, SERVER])
def test_clients_recover_if_their_server_dies_during_a_partition(lab, target):
    with inject(lab, "partition", target):
        time.sleep(FAULT_SECONDS)
        lab.faults.kill(target).heal()
    wait_for_all_clients(lab)


@pytest.mark.campaign
@pytest.mark.parametrize("target", [API, CLIENT])
def test_clients_recover_from_a_flapping_link(lab, target):
    for _ in range(4):
        with inject(lab, "partition", target):
            time.sleep(0.7)
        time.sleep(0.1)
    wait_for_all_clients(lab)


@pytest.mark.campaign
def test_clients_recover_from_a_dns_outage(lab):
    with lab.faults.fail_dns(CLIENT, answer="timeout"):
        time.sleep(FAULT_SECONDS)
    wait_for_all_clients(lab)
