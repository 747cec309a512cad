"""A fault cannot pretend to hit a pod that only represents one of our processes."""

import random
from types import SimpleNamespace

import pytest

from k8slite.kubelet.node.agents import AGENTS, make_pod
from k8slite.lab.faults.effect_values import Deleted, Killed, Paused
from k8slite.lab.faults.pod_faults import PodFault, Shaping
from k8slite.lab.injection.processes.pods.aiming import aim
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.targets.resolution import NoTarget
from k8slite.lab.targets.system_pods import ALTERNATIVES, MIRROR
from tests.k8slite.lab.targets.test_affected_pods import pod


def mirror(name):
    obj = make_pod(name, SimpleNamespace(node_name="node-1", version="v1"), 0.0)
    obj["metadata"]["annotations"][MIRROR] = "x"
    return PodInfo.of([obj])[0]


@pytest.mark.parametrize("effect", [Deleted(0), Killed(), Paused(), Shaping()])
@pytest.mark.parametrize("name", AGENTS)
def test_a_fault_on_a_system_pod_is_refused_with_the_alternative(name, effect):
    fault = PodFault(effect=effect, pods=(Pods(namespaces=("kube-system",)),))
    with pytest.raises(NoTarget, match=ALTERNATIVES[name]):
        aim([fault], [mirror(name), pod("a")], random.Random(0))


def test_a_partition_from_the_dns_pods_is_refused():
    fault = PodFault(effect=Shaping(), pods=(Pods(),), peers=(Pods(labels="k8s-app=kube-dns"),))
    with pytest.raises(NoTarget, match="fail-dns"):
        aim([fault], [mirror("kube-dns"), pod("a")], random.Random(0))


def test_a_random_choice_skips_system_pods_and_says_so():
    fault = PodFault(effect=Deleted(0), pods=(Pods(count=1),))
    aimed = aim([fault], [*map(mirror, AGENTS), pod("a")], random.Random(0))
    assert aimed.pods == ("n/a",)
    assert any("fail-dns" in note for note in aimed.notes)
