"""Faults and targets mean the same as steps, as command lines and as Python calls."""

import argparse
import json
import math
import random
import shlex

import pytest

from k8slite.cli import chaos_faults
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.kinds.dns import FailDns
from k8slite.lab.faults.kinds.leases import StallLeases
from k8slite.lab.faults.kinds.network import NetworkFault, Partition, Reset
from k8slite.lab.faults.methods import FaultMethods
from k8slite.lab.faults.values import TargetedFault
from k8slite.lab.faults.vocabulary import (
    FAULTS,
    command_of,
    describe,
    parse_step,
    type_of,
    write_step,
)
from k8slite.lab.targets.notation import LeaseHolder, Named, Role, Several, parse_target
from k8slite.lab.targets.pods import Pods

HOSTS = [
    "raft-leader", "raftkv-2", "raft-minority", "scheduler-follower", "control-plane-leader",
    "node-any", "zone:local-a", "lease:kube-system/kube-scheduler", ["apiserver-1", "node-2"],
]  # fmt: skip
PODS = [
    "pod:default/web-0", "pods:default/app=web,tier in (a,b)", "pods:*/app.kubernetes.io/name=db:2",
    "pods:shop/:50%", {"pods": {"nodes": ["node-1"], "follow": False}},
    ["pods:default/a=b,c=d", "pod:default/x"],
]  # fmt: skip
TIMES = ["250us", "50ms", "1.5s", "1m"]


def random_step(rng):
    cls = rng.choice([cls for cls in FAULTS.values() if issubclass(cls, TargetedFault)])
    pool = PODS if cls in (FailDns, StallLeases) else HOSTS + PODS if cls.on_pods else HOSTS
    body = {"target": rng.choice(pool)}
    if issubclass(cls, NetworkFault) and rng.random() < 0.5:
        body["peers"] = rng.choice(pool)
    if issubclass(cls, NetworkFault) and cls is not Reset and rng.random() < 0.5:
        body["direction"] = rng.choice(["both", "to", "from"])
    body |= {
        "drop": {"percent": rng.choice([0.5, 20, "100%"])},
        "delay": {"by": rng.choice(TIMES), "jitter": rng.choice(TIMES)},
        "bandwidth": {"rate": rng.choice(["1mbit", "56kbit", "1.5KiB/s", "20B/s"])},
        "reset": {"every": rng.choice(TIMES)},
        "io-error": {"at": {"before": "sync", "path": "a,b *"}, "error": "ENOSPC"},
        "kill": rng.choice([{}, {"at": "after=rename,to=*/db,nth=3,hold=1s"}]),
        "slow-disk": {"by": rng.choice(TIMES)},
        "skew": {"by": rng.choice(["-", "+", ""]) + rng.choice(TIMES)},
        "fail-dns": {"names": rng.sample(["*.example.com", "db"], rng.randint(0, 2))},
    }.get(cls.kind, {})
    if cls is Partition and rng.random() < 0.5:
        body = rng.choice([{"shape": "ring"}, {"groups": rng.sample(HOSTS, 3)}])
    if rng.random() < 0.7:
        body["for"] = rng.choice([*TIMES, "0s", "inf"])
    return {rng.choice([cls.kind, *cls.aliases]): body}


def test_a_fault_survives_being_written_as_a_step_and_as_a_command():
    parser = argparse.ArgumentParser()
    chaos_faults.add_commands(parser.add_subparsers())
    for seed in range(400):
        fault = parse_step(random_step(random.Random(seed)))
        assert parse_step(json.loads(json.dumps(write_step(fault)))) == fault, seed
        words = shlex.split(command_of(fault, "mine"))[2:]
        assert chaos_faults.fault_of(parser.parse_args(words)) == fault, words
        assert describe(fault).startswith(fault.kind)


@pytest.mark.parametrize(
    ("text", "target"),
    [
        ("raft-1", Named("raftkv", 1)),
        ("controller-manager-leader", Role("controller-manager", "leader")),
        ("node-1, node-2", Several((Named("node", 1), Named("node", 2)))),
        ("lease:mine", LeaseHolder("default", "mine")),
        ("pod:web-0", Pods(names=("default/web-0",))),
        ("pods:example.com/app=a", Pods(namespaces=("default",), labels="example.com/app=a")),
        ("pods:*/app=a:50%", Pods(labels="app=a", percent=50)),
    ],
)
def test_short_forms_of_targets(text, target):
    assert parse_target(text) == target


@pytest.mark.parametrize(
    ("step", "path", "words"),
    [
        ({"kil": "node-1"}, (), "did you mean 'kill'"),
        ({"kill": "raft-laeder"}, ("kill", "target"), "did you mean 'raft-leader'"),
        ({"kill": "apiserver-leader"}, ("kill", "target"), "unknown target"),
        ({"kill": "node-0"}, ("kill", "target"), "unknown target"),
        ({"kill": "pods:default/app in"}, ("kill", "target"), "not a label selector"),
        ({"kill": "pod:default/app=web"}, ("kill", "target"), "names no pod"),
        ({"kill": {"target": []}}, ("kill", "target"), "must be a target"),
        ({"kill": None}, ("kill",), "'target' is missing"),
        ({"kill": {"target": "node-1", "for": 5}}, ("kill", "for"), "has no unit"),
        ({"kill": {"target": "node-1", "for": "-5s"}}, ("kill", "for"), "must be a duration"),
        ({"delay": {"target": "node-1", "jiter": "1s"}}, ("delay", "jiter"), "'jitter'"),
        ({"delay": {"target": "node-1", "by": "2m"}}, ("delay", "by"), "at most 60s"),
        ({"drop": {"target": "node-1", "percent": 101}}, ("drop", "percent"), "at most 100"),
        ({"bandwidth": {"target": "node-1", "rate": "1mbps"}}, ("bandwidth", "rate"), "1mbit"),
        ({"partition": {}}, ("partition",), "needs a target"),
        ({"partition": {"groups": ["node-1"]}}, ("partition", "groups"), "two groups"),
        ({"partition": {"shape": "ring", "peers": "node-1"}}, ("partition", "shape"), "combined"),
        ({"dns": "node-1"}, ("dns", "target"), "only pods"),
    ],
)
def test_a_mistake_is_refused_with_its_place(step, path, words):
    with pytest.raises(Invalid, match=words) as raised:
        parse_step(step)
    assert raised.value.path == path


def test_a_fault_that_is_not_for_pods_refuses_them():
    class OfComponents(Reset):
        on_pods = False

    with pytest.raises(Invalid, match="cannot hit pods; these can: kill, ") as raised:
        type_of(OfComponents).read("pod:default/a")
    assert raised.value.path == ("target",)


class Recorder(FaultMethods):
    """A cluster that notes what is asked of it."""

    def __init__(self):
        self.calls = []

    def begin_fault(self, fault):
        self.calls.append(write_step(fault))
        seconds = 8.0 if fault.seconds is None and fault.kind == "kill" else fault.seconds
        seconds = math.inf if seconds is None else seconds
        self.injection = Injection(id=1, fault=fault, components=("raftkv-2",), seconds=seconds)
        return self.injection

    def inspect_fault(self, number):
        return self.injection

    def hold_fault(self, number):
        self.calls.append("hold")

    def end_fault(self, number):
        self.calls.append("end")
        return self.injection


def test_python_takes_numbers_as_seconds():
    cluster = Recorder()
    assert cluster.kill("raft-leader", seconds=None) == ["raftkv-2"]
    cluster.delay("raft-1", ["raft-2", "raft-3"], by=0.05, seconds=2)
    cluster.bandwidth("node-1", rate=2000)
    cluster.skew("node-1", by=-90)
    assert cluster.calls == [
        {"kill": {"target": "raft-leader", "for": "inf"}},
        {
            "delay": {
                "target": "raftkv-1",
                "peers": ["raftkv-2", "raftkv-3"],
                "by": "50ms",
                "for": "2s",
            }
        },
        {"bandwidth": {"target": "node-1", "rate": "2kB/s"}},
        {"skew": {"target": "node-1", "by": "-90s"}},
    ]
    cluster.delay("pods:default/app=web", by="200ms")
    assert cluster.injection.fault == parse_step(
        {"delay": {"target": "pods:default/app=web", "by": "200ms"}}
    )


@pytest.mark.parametrize(("seconds", "calls"), [("default", ["hold", "end"]), (3, ["end"])])
def test_a_block_replaces_the_default_duration_and_heals_after_an_error(seconds, calls):
    cluster = Recorder()
    with pytest.raises(ZeroDivisionError), cluster.kill("raft-leader", seconds=seconds):
        raise ZeroDivisionError
    assert cluster.calls[1:] == calls


def test_an_injection_survives_json():
    injection = Injection(
        id=3,
        fault=parse_step({"kill": "raft-leader"}),
        targets=("raftkv-2",),
        choices={"raft-leader": ("raftkv-2",)},
        evidence=Evidence(True, "it ended", {"processes killed": 1}),
    )
    stored = json.dumps(injection.to_json(), allow_nan=False)
    assert Injection.from_json(json.loads(stored)) == injection
