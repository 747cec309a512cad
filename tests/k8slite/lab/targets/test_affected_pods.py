"""Which pods a lasting fault applies to, while labels change and pods are replaced."""

import random
from collections import Counter

import attrs
import pytest

from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.pod_faults import PodFault, Shaping
from k8slite.lab.faults.vocabulary import make_fault
from k8slite.lab.injection.processes.pods import aiming
from k8slite.lab.runner.nemesis import evidence_record
from k8slite.lab.targets.affected import AffectedPods
from k8slite.lab.targets.pods import PodInfo, Pods

PRIMARY = Pods(labels="role=primary")


def pod(name, role="", *, uid="", node="node-1", phase="Running", host_network=False):
    labels = {"role": role}
    metadata = {"namespace": "n", "name": name, "uid": uid or name}
    obj = {
        "metadata": {**metadata, "labels": labels, "annotations": labels},
        "spec": {"nodeName": node, "hostNetwork": host_network},
        "status": {"phase": phase},
    }
    return PodInfo.of([obj])[0]


def names(pods):
    return [each.name for each in pods]


@pytest.mark.parametrize(
    "targets",
    [
        [PRIMARY],
        [Pods(annotations="role=primary")],
        [Pods(labels="role!=replica")],
        [Pods(nodes=("node-9",)), PRIMARY],
    ],
)
def test_a_fault_stays_with_its_pod_when_the_label_moves(targets):
    affected = AffectedPods.at_start(targets, [pod("a", "primary"), pod("b", "replica")])
    assert names(affected.among([pod("a", "replica"), pod("b", "primary")])) == ["a"]
    assert not affected.later


def test_a_later_pod_is_hit_only_if_it_was_created_with_the_label():
    affected = AffectedPods.at_start([PRIMARY], [pod("a", "primary")])
    assert not affected.among([pod("born", "primary", node=""), pod("promoted", node="")])
    later = [pod("born", "primary"), pod("promoted", "primary"), pod("a", "replica", uid="a2")]
    assert names(affected.among(later)) == ["born"]
    assert affected.later == ["n/born"]


def test_conditions_on_the_node_and_the_phase_are_met_by_starting():
    target = Pods(labels="role=primary", nodes=("node-1",), phases=("Running",))
    affected = AffectedPods.at_start([target], [pod("a", "primary", node="", phase="Pending")])
    assert not affected.includes(pod("a", "primary", phase="Pending"))
    assert affected.includes(pod("a", "primary"))


def test_a_name_also_stands_for_the_replacement():
    affected = AffectedPods.at_start([Pods(names=("n/a",))], [pod("a")])
    assert affected.includes(pod("a", uid="a2"))
    assert affected.later == ["n/a"]


def test_the_record_lists_later_pods_at_both_ends_also_after_a_restart_of_the_injector():
    fault = PodFault(effect=Shaping(), pods=(PRIMARY,), peers=(Pods(labels="role=replica"),))
    aimed = aiming.aim([fault], [pod("a", "primary"), pod("b", "replica")], random.Random(0))
    aimed = from_json(aiming.AimedFault, to_json(aimed))
    swapped = [pod("a", "replica"), pod("b", "primary"), pod("h", "primary", host_network=True)]
    own, peers = aimed.parts[0].update([*swapped, pod("c", "primary"), pod("d", "replica")])
    assert (names(own), names(peers)) == (["a", "c"], ["b", "d"])

    evidence = aiming.evidence_of(aimed, Counter({"packets dropped": 1}))
    begun = Injection(id=1, fault=make_fault("drop", target=str(PRIMARY)), targets=aimed.pods)
    injection = Injection.from_json(attrs.evolve(begun, evidence=evidence).to_json())
    assert injection.targets == ("n/a", "n/c")
    record = evidence_record(0.0, 1, injection)
    assert (record.pods, record.peers) == (("n/a", "n/c"), ("n/b", "n/d"))
    assert record.text == "packets dropped: 1; later also hit n/c; later peers: n/d"
