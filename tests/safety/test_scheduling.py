"""A pod never goes to a node that a filter forbids, even right after a similar pod was allowed."""

import random

import pytest

from k8slite.scheduler.cache.pod_info import pod_info
from k8slite.scheduler.config import Configuration, ProfileConfig, build_profiles
from k8slite.scheduler.cycle.decide import decide
from k8slite.scheduler.framework import Handle
from k8slite.scheduler.plugins.table import PLUGINS
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.test_plugins import cluster

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
WEB = {"app": "web"}
NODE = node("a", labels={"zone": "1", "cores": "8"}, more={"example.com/gpu": "1"})
NEIGHBOR = node("b", pods="0", labels={"zone": "1"})
DISTANT = node("c", pods="0", labels={"zone": "2"})


def fits(specs, on=NODE, beside=()):
    """Return for each pod whether it fits. All share the scheduler's cache."""
    snapshot, config = (
        cluster([on, NEIGHBOR, DISTANT], beside),
        Configuration(profiles=(ProfileConfig(),)),
    )
    (profile,) = build_profiles(config, PLUGINS.get, lambda own: Handle(snapshot, own)).values()
    pods = [pod_info(pod("new", **spec)) for spec in specs]
    return [bool(decide(each, snapshot, 0, random.Random(0), profile).node) for each in pods]


@pytest.mark.parametrize("effect", ["NoSchedule", "NoExecute"])
@pytest.mark.parametrize("wrong", [{"key": "x"}, {"value": "x"}, {"effect": "PreferNoSchedule"}])
def test_every_hard_taint_needs_a_matching_toleration(effect, wrong):
    first, second = ({"key": key, "value": "v", "effect": effect} for key in "ab")
    specs = [{"tolerations": each} for each in ([first, second], [first, second | wrong], [])]
    assert fits(specs, node("a", taints=[first, second])) == [True, False, False]


def test_a_cordoned_node_takes_only_pods_that_tolerate_the_cordon():
    keys = "node.kubernetes.io/unschedulable", "other"
    specs = [{"tolerations": [{"key": key, "operator": "Exists"}]} for key in keys]
    assert fits(specs, node("a", unschedulable=True)) == [True, False]


def requesting(cpu, **fields):
    return {"name": "i", "resources": {"requests": {"cpu": cpu}}, **fields}


@pytest.mark.parametrize(
    "more",
    [
        {"cpu": "3001m"},
        {"memory": "7169Mi"},
        {"requests": {"example.com/gpu": "2"}},
        {"requests": {"example.com/other": "1"}},
        {"requests": {"ephemeral-storage": "1"}},
        {"overhead": {"cpu": "1m"}},
        {"initContainers": [requesting("3001m")]},
        {"initContainers": [requesting("1m", restartPolicy="Always")]},
    ],
)
def test_a_node_is_filled_but_never_overcommitted(more):
    exact = {"cpu": "3", "memory": "7Gi", "requests": {"example.com/gpu": "1"}}
    assert fits([exact, exact | more], beside=[pod("old", "1", "1Gi", on="a")]) == [True, False]


@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_node_takes_no_more_pods_than_its_limit(count):
    beside = [pod(f"old-{number}", on="a") for number in range(count)]
    assert fits([{}], node("a", pods="2"), beside) == [count < 2]


@pytest.mark.parametrize("taken", ["0.0.0.0", "10.0.0.2"])
def test_a_host_port_is_used_once_for_each_protocol_and_address(taken):
    def using(**fields):
        return {"containers": [{"name": "c", "ports": [{"hostPort": 80, **fields}]}]}

    specs = [using(hostPort=79), using(protocol="UDP"), using(), using(hostIP="10.0.0.2")]
    specs += [using(hostIP="10.0.0.1"), using(hostIP="10.0.0.3")]
    found = fits(specs, beside=[pod("old", on="a", **using(hostIP=taken))])
    assert found == [True, True, False, False] + [taken != "0.0.0.0"] * 2


@pytest.mark.parametrize(
    ("met", "unmet"),
    [
        ("zone In 1 2", "zone In 2"),
        ("rack NotIn 1", "zone NotIn 1"),
        ("zone Exists", "rack Exists"),
        ("rack DoesNotExist", "zone DoesNotExist"),
        ("cores Gt 7", "cores Gt 8"),
        ("cores Lt 10", "cores Lt 8"),
    ],
)
def test_a_node_must_match_the_selector_and_one_whole_affinity_term(met, unmet):
    def requiring(*terms):
        parsed = [
            [{"key": k, "operator": o, "values": v} for k, o, *v in map(str.split, term)]
            for term in terms
        ]
        selector = {"nodeSelectorTerms": [{"matchExpressions": each} for each in parsed]}
        return {"affinity": {"nodeAffinity": {REQUIRED: selector}}}

    either = requiring([unmet], [met])
    elsewhere = either | {"nodeSelector": {"zone": "1", "cores": "9"}}
    assert fits([either, elsewhere, requiring([met, unmet]), requiring([])]) == [True] + [False] * 3


def towards_web(side, **fields):
    term = {"topologyKey": "zone", "labelSelector": {"matchLabels": WEB}, **fields}
    return {"affinity": {side: {REQUIRED: [term]}}}


@pytest.mark.parametrize(("where", "is_near"), [("b", True), ("c", False)])
def test_pod_affinity_applies_to_the_whole_domain_in_the_named_namespaces(where, is_near):
    sides, beside = ("podAffinity", "podAntiAffinity"), [pod("web", on=where, labels=WEB)]
    assert fits(map(towards_web, sides), beside=beside) == [is_near, not is_near]
    assert fits([towards_web(s, namespaces=["x"]) for s in sides], beside=beside) == [False, True]


def test_the_anti_affinity_of_a_running_pod_keeps_new_pods_away():
    beside = [pod("old", on="b", **towards_web("podAntiAffinity"))]
    assert fits([{}, {"labels": WEB}], beside=beside) == [True, False]


def test_only_the_first_pod_of_a_group_is_exempt_from_its_own_affinity():
    first = towards_web("podAffinity") | {"labels": WEB}
    assert fits([first, towards_web("podAffinity")]) == [True, False]
    assert fits([first], node("a")) == [False]
    assert fits([first], beside=[pod("web", on="c", labels=WEB)]) == [False]


@pytest.mark.parametrize("stricter", [{"maxSkew": 1}, {"minDomains": 3}, {"topologyKey": "rack"}])
def test_a_pod_never_exceeds_the_maximum_skew(stricter):
    rule = {"topologyKey": "zone", "maxSkew": 2, "minDomains": 2}
    rule |= {"whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": WEB}}
    specs = [{"labels": WEB, "topologySpreadConstraints": [r]} for r in (rule, rule | stricter)]
    assert fits(specs, beside=[pod(each, on=each, labels=WEB) for each in "abc"]) == [True, False]
