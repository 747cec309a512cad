"""Pod faults are typed values, and ledgers that store them with `action` can be read."""

import inspect

import pytest

from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.lab.faults import effect_values as effects
from k8slite.lab.faults.methods import FaultMethods
from k8slite.lab.faults.options import options_of
from k8slite.lab.faults.pod_faults import Chance, PodFault, Pressure, Shaping
from k8slite.lab.faults.pods import why_not
from k8slite.lab.faults.vocabulary import BUILT_IN, parse_step
from k8slite.lab.targets.pods import Pods

WEB = (Pods(labels="app=web"),)
CUT = Shaping(loss=Chance(1.0))
ACTIONS = [
    ({"action": "kill"}, effects.KilledOnce()),
    ({"action": "fail"}, effects.Killed()),
    ({"action": "pause"}, effects.Paused()),
    ({"action": "delete", "grace_seconds": 3}, effects.Deleted(3)),
    ({"action": "network", "shaping": CUT}, CUT),
    (
        {"action": "dns", "answer": "random", "patterns": ("a",)},
        effects.DnsFailure("random", ("a",)),
    ),
    ({"action": "stress", "stress": Pressure(workers=2)}, Pressure(workers=2)),
    ({"action": "power-loss"}, effects.Killed(power=True)),
    ({"action": "lose-disk"}, effects.DiskLoss()),
    ({"action": "prepare-disks"}, effects.DiskPreparation()),
    ({"action": "slow-disk", "sync_delay": 0.5}, effects.DiskState(delay=0.5)),
    ({"action": "hang-disk"}, effects.DiskState(hangs=True)),
    ({"action": "fill"}, effects.DiskState(full=True)),
]


@pytest.mark.parametrize(("former", "effect"), ACTIONS)
def test_each_action_stands_for_an_effect(former, effect):
    fault = PodFault(effect=effect, pods=WEB, incoming=True)
    assert from_json(PodFault, to_json(fault)) == fault
    assert from_json(PodFault, to_json({**former, "pods": WEB, "incoming": True})) == fault


@pytest.mark.parametrize("cls", BUILT_IN, ids=lambda cls: cls.kind)
def test_every_fault_has_a_typed_method_with_all_its_options(cls):
    name = "api_fault" if cls.kind == "api" else cls.kind.replace("-", "_")
    parameters = dict(inspect.signature(getattr(FaultMethods, name)).parameters)
    del parameters["self"]
    assert all(each.annotation is not each.empty for each in parameters.values())
    if cls.kind != "api":  # it passes its many options on
        assert set(parameters) == {each.attribute for each in options_of(cls)}


def test_a_refusal_has_the_whole_name_of_a_manifest():
    manifest = {
        "apiVersion": "chaos-mesh.org/v1alpha1",
        "kind": "DNSChaos",
        "metadata": {"name": "bad for you"},
        "spec": {"action": "error", "mode": "all", "selector": {}, "duration": "5s"},
    }
    reason = why_not(parse_step({"chaosMesh": manifest}), "fake")
    assert reason.startswith("DNSChaos default/bad for you is not possible")


def test_a_title_has_only_a_duration_that_ends():
    titles = [parse_step({"kill": {"target": "node-1", "for": t}}).title() for t in ("inf", "5s")]
    assert titles == ["kill node-1", "kill node-1 for 5s"]
