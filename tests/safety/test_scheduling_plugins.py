"""Each filter obeys its arguments, and says whether evicting pods could make room."""

import pytest

from k8slite.scheduler.cache.pod_info import pod_info
from k8slite.scheduler.config import Configuration, ProfileConfig, build_profiles
from k8slite.scheduler.cycle.decide import decide
from k8slite.scheduler.framework import SKIP, Handle, InvalidArgs, PreFilterResult, Rejection
from k8slite.scheduler.plugins import basics, node_affinity, pod_affinity, spread
from k8slite.scheduler.plugins.resources import ResourcesFit
from k8slite.scheduler.plugins.table import PLUGINS
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.test_plugins import cluster
from tests.safety.test_scheduling import (
    DISTANT,
    NODE,
    PREFERRED,
    REQUIRED,
    WEB,
    spreading,
    towards_web,
)


def verdict(name, spec, snapshot=None, **args):
    """Return SKIP, or one filter's Rejection or None for the first node."""
    snapshot, new = snapshot or cluster([NODE]), pod_info(pod("new", **spec))
    plugin = PLUGINS[name](args, Handle(snapshot))
    state = plugin.pre_filter(new, snapshot) if hasattr(plugin, "pre_filter") else None
    if state is SKIP or isinstance(state, Rejection):
        return state
    return plugin.filter(state, new, snapshot.nodes[0])


@pytest.mark.parametrize(
    ("resource", "is_ignored"),
    [
        ("example.com/gpu", True),
        ("cpu", False),
        ("memory", False),
        ("ephemeral-storage", False),
        ("hugepages-2Mi", False),
        ("kubernetes.io/batteries", False),
        ("a.kubernetes.io/batteries", False),
    ],
)
def test_only_extended_resources_can_be_ignored(resource, is_ignored):
    group, spec = resource.partition("/")[0], {"requests": {resource: "9Gi"}}
    for args in ({"ignoredResources": [resource]}, {"ignoredResourceGroups": [group]}):
        assert (verdict("NodeResourcesFit", spec, **args) is None) == is_ignored
    others = {"ignoredResources": [f"{resource}s"], "ignoredResourceGroups": [group[:-1]]}
    assert verdict("NodeResourcesFit", spec, **others)


@pytest.mark.parametrize(
    ("pods", "spec", "reasons", "resolvable"),
    [
        ("3", {"cpu": "2", "memory": "5Gi"}, ["cpu"], True),
        ("3", {"cpu": "4", "memory": "1Gi"}, ["cpu"], True),
        ("3", {"cpu": "4001m"}, ["cpu"], False),
        ("3", {"cpu": "5", "memory": "6Gi"}, ["cpu", "memory"], False),
        ("3", {"cpu": "2", "requests": {"a.b/c": "1"}}, ["cpu", "a.b/c"], False),
        ("3", {"cpu": "2", "requests": {"a.b/free": "1"}}, ["cpu"], True),
        ("2", {"cpu": "1"}, ["pods"], True),
        ("1", {"cpu": "2"}, ["pods", "cpu"], True),
        ("0", {}, ["pods"], False),
    ],
)
def test_evictions_help_only_on_a_node_that_is_large_enough(pods, spec, reasons, resolvable):
    beside = [pod("big", "3", "3Gi", on="a"), pod("small", on="a")]
    snapshot = cluster([node("a", pods=pods, more={"a.b/free": "1"})], beside)
    told = ["Too many pods" if each == "pods" else f"Insufficient {each}" for each in reasons]
    assert verdict("NodeResourcesFit", spec, snapshot) == (tuple(told), resolvable)


@pytest.mark.parametrize("offered", ["0", "1"])
def test_devices_provide_a_resource_only_on_nodes_that_do_not_offer_it(offered, monkeypatch):
    snapshot = cluster([node("a", more={"a.b/gpu": offered})])
    monkeypatch.setattr(type(snapshot.devices), "extended", {"a.b/gpu": "class"})
    alone = verdict("NodeResourcesFit", {"requests": {"a.b/gpu": "2"}}, snapshot)
    assert (alone is None) == (offered == "0")
    both = verdict("NodeResourcesFit", {"requests": {"a.b/gpu": "2", "cpu": "5"}}, snapshot)
    assert both.reasons == (*(alone.reasons if alone else ()), "Insufficient cpu")


@pytest.mark.parametrize(
    ("name", "spec", "resolvable"),
    [
        ("NodePorts", {"port": 80}, True),
        ("InterPodAffinity", towards_web("podAntiAffinity"), True),
        ("InterPodAffinity", {"labels": WEB}, True),
        ("PodTopologySpread", spreading({}), True),
        ("PodTopologySpread", spreading({"topologyKey": "rack"}), False),
        ("InterPodAffinity", towards_web("podAffinity", namespaces=["x"]), False),
        ("NodeAffinity", {"nodeSelector": {"zone": "2"}}, False),
        ("NodeName", {"on": "c"}, False),
    ],
)
def test_a_rejection_is_resolvable_only_if_other_pods_cause_it(name, spec, resolvable):
    old = pod("old", on="a", port=80, labels=WEB, **towards_web("podAntiAffinity"))
    assert verdict(name, spec, cluster([NODE, DISTANT], [old])).resolvable == resolvable


def test_only_results_that_depend_on_one_node_are_cached():
    config = Configuration(profiles=(ProfileConfig(),))
    (profile,) = build_profiles(config, PLUGINS.get, lambda _: Handle()).values()
    assert decide(pod_info(pod("new")), cluster([NODE]), 0, None, profile).node == "a"
    expected = "NodeName NodeUnschedulable NodePorts NodeAffinity NodeResourcesFit TaintToleration"
    assert {each.name for each in profile.filters if each.local} == {*expected.split()}
    assert "NodeResourcesFit" in {each.name for each in profile.scores if each.absolute}


@pytest.mark.parametrize(
    "name", ["NodeName", "NodePorts", "NodeAffinity", "InterPodAffinity", "PodTopologySpread"]
)
def test_a_filter_is_skipped_for_a_pod_without_its_constraints(name):
    assert verdict(name, {}) is SKIP


@pytest.mark.parametrize("gates", [None, [], ["a"], ["a", "b"]])
def test_a_pod_waits_until_all_its_scheduling_gates_are_removed(gates):
    gated = pod("new", schedulingGates=gates and [{"name": each} for each in gates])
    found = basics.SchedulingGates({}, Handle()).pre_enqueue(pod_info(gated))
    expected = gates and Rejection((f"waiting for scheduling gates: [{' '.join(gates)}]",))
    assert found == (expected or None)


@pytest.mark.parametrize("taken", ["0.0.0.0", "10.0.0.2"])
@pytest.mark.parametrize(("protocol", "port"), [("SCTP", 80), ("UDP", 80), ("TCP", 81)])
def test_another_protocol_or_port_number_is_free_on_the_same_address(taken, protocol, port):
    def using(**fields):
        return {"containers": [{"name": "c", "ports": [{"hostIP": taken, **fields}]}]}

    snapshot = cluster([NODE], [pod("old", on="a", **using(hostPort=80))])
    assert verdict("NodePorts", using(hostPort=port, protocol=protocol), snapshot) is None


def in_zones(*zones):
    terms = [[{"key": "zone", "operator": "In", "values": [zone]}] for zone in zones]
    return {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": each} for each in terms]}}


@pytest.mark.parametrize("spec", [{}, {"nodeSelector": {"cores": "8"}}])
def test_the_added_affinity_of_a_profile_restricts_every_pod(spec):
    assert verdict("NodeAffinity", spec, addedAffinity=in_zones("2", "1")) is None
    assert verdict("NodeAffinity", spec, addedAffinity=in_zones("2")) == node_affinity.NOT_ENFORCED


@pytest.mark.parametrize(
    ("terms", "nodes"),
    [
        ([["metadata.name In a b", "metadata.name In b c"]], "b"),
        ([["metadata.name In a b"], ["metadata.name In b c"]], "abc"),
        ([["metadata.name In a", "metadata.name NotIn b"]], "a"),
        ([["metadata.name In a", "metadata.name In b"]], ""),
        ([["metadata.name In a"], []], None),
        ([["metadata.name Gt a"]], None),
        ([["metadata.labels In a"]], None),
        ([["metadata.uid In a"]], None),
        ([], None),
    ],
)
def test_the_search_is_narrowed_only_if_every_term_names_its_nodes(terms, nodes):
    fields = [
        [{"key": k, "operator": o, "values": v} for k, o, *v in map(str.split, term)]
        for term in terms
    ]
    selector = {"nodeSelectorTerms": [{"matchFields": each} for each in fields]}
    new = pod_info(pod("new", affinity={"nodeAffinity": {REQUIRED: selector}}))
    named = PreFilterResult(dict.fromkeys(nodes), True) if nodes else node_affinity.CONFLICT
    found = node_affinity.NodeAffinity({}, Handle()).pre_filter(new, None)
    assert found == (True if nodes is None else named)


def test_a_node_without_the_topology_label_is_not_in_the_domain_with_the_empty_name():
    web, apart = pod("web", on="b", labels=WEB), towards_web("podAntiAffinity")
    for labels, expected in (({}, None), ({"zone": ""}, pod_affinity.UNWANTED_COMPANY)):
        snapshot = cluster([node("a", labels=labels), node("b", labels={"zone": ""})], [web])
        assert verdict("InterPodAffinity", apart, snapshot) == expected


def test_one_pod_must_match_all_required_affinity_terms():
    terms = [{"topologyKey": "zone", "labelSelector": {"matchLabels": {k: "1"}}} for k in "xy"]
    spec = {"affinity": {"podAffinity": {REQUIRED: terms}}}
    halves = [pod(key, on="a", labels={key: "1"}) for key in "xy"]
    whole = pod("xy", on="a", labels={"x": "1", "y": "1"})
    assert verdict("InterPodAffinity", spec, cluster([NODE], [whole])) is None
    for labels in ({}, {"x": "1"}):
        found = verdict("InterPodAffinity", spec | {"labels": labels}, cluster([NODE], halves))
        assert found == pod_affinity.NO_COMPANY


@pytest.mark.parametrize("side", ["podAffinity", "podAntiAffinity"])
def test_preferred_terms_alone_need_no_filter(side):
    (term,) = towards_web(side)["affinity"][side][REQUIRED]
    spec = {"affinity": {side: {PREFERRED: [{"weight": 1, "podAffinityTerm": term}]}}}
    assert verdict("InterPodAffinity", spec) is SKIP


@pytest.mark.parametrize("skew", [None, 1, 2, 3])
@pytest.mark.parametrize("is_counted", [False, True])
@pytest.mark.parametrize("domains", [None, 2, 3])
def test_the_skew_is_the_difference_to_the_emptiest_domain(skew, is_counted, domains):
    spec = spreading({"maxSkew": skew, "minDomains": domains}, labels=WEB if is_counted else {})
    if skew is None:
        del spec["topologySpreadConstraints"][0]["maxSkew"]
    for here, there in ((1, 0), (2, 0), (3, 2), (3, 3), (4, 3), (5, 3)):
        pods = [pod(f"{n}", on=on, labels=WEB) for n, on in enumerate("a" * here + "c" * there)]
        fits = here + is_counted - (0 if domains == 3 else there) <= (skew or 1)
        found = verdict("PodTopologySpread", spec, cluster([NODE, DISTANT], pods))
        assert found == (None if fits else spread.SKEWED), (here, there)


def test_a_single_domain_is_never_skewed():
    snapshot = cluster([NODE], [pod(name, on="a", labels=WEB) for name in "xy"])
    assert verdict("PodTopologySpread", spreading({}), snapshot) is None


def test_a_domain_that_is_not_counted_has_no_pods():
    snapshot = cluster([NODE, DISTANT], [pod("web", on="a", labels=WEB)])
    assert verdict("PodTopologySpread", spreading({}, nodeSelector={"zone": "2"}), snapshot) is None


def test_counts_are_shared_only_by_pods_that_count_the_same_nodes():
    tainted = node("c", labels={"zone": "2"}, taints=[{"key": "k", "effect": "NoSchedule"}])
    snapshot = cluster([NODE, tainted], [pod("web", on="a", labels=WEB)])
    zoned = {"affinity": {"nodeAffinity": in_zones("1", "2")}}
    for rules, fits in [
        ([{}], False),
        ([{"nodeTaintsPolicy": "Honor"}], True),
        ([{}, {"topologyKey": "cores"}], True),
        ([{"nodeTaintsPolicy": "Ignore"}], False),
    ]:
        found = verdict("PodTopologySpread", spreading(*rules, **zoned), snapshot)
        assert (found is None) == fits, rules
    snapshot.put_node(DISTANT)
    assert verdict("PodTopologySpread", spreading({"nodeTaintsPolicy": "Honor"}, **zoned), snapshot)


def test_the_skew_counts_the_nodes_that_have_the_labels_of_all_constraints():
    nodes = [node("a", labels={"zone": "1", "rack": "1", "row": "1"})]
    nodes += [node("c", labels={"zone": "2", "rack": "1"})]
    nodes += [node("d", labels={"zone": "3"})]
    snapshot = cluster(nodes, [pod("web", on="a", labels=WEB)])
    for key, expected in (("rack", spread.SKEWED), ("row", None)):
        spec = spreading({}, {"topologyKey": key, "maxSkew": 9})
        assert verdict("PodTopologySpread", spec, snapshot) == expected


HARD = {"topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
BY_DEFAULT = {"defaultingType": "List", "defaultConstraints": [HARD]}


@pytest.mark.parametrize("kind", ["ReplicaSet", "ReplicationController", "StatefulSet", "Job"])
@pytest.mark.parametrize(
    ("change", "is_counted"),
    [({}, True), ({"ownerReferences": []}, False), ({"deletionTimestamp": "2030"}, False)],
)
def test_default_constraints_count_the_living_pods_of_the_same_controller(kind, change, is_counted):
    old, new = pod("old", on="a", owner="o"), pod("new", owner="o")
    old["metadata"] |= change
    new["metadata"]["ownerReferences"][0]["kind"] = kind
    snapshot = cluster([NODE, DISTANT], [old])
    plugin = spread.TopologySpread(BY_DEFAULT, Handle(snapshot))
    state = plugin.pre_filter(pod_info(new), snapshot)
    assert state == (SKIP if kind == "Job" else [("zone", {"1": is_counted, "2": 0}, 0)])


@pytest.mark.parametrize(
    ("change", "is_counted"),
    [
        ({}, True),
        ({"labels": WEB}, False),
        ({"namespace": "other"}, False),
        ({"deletionTimestamp": "2030"}, False),
    ],
)
def test_default_constraints_count_the_living_pods_of_all_the_pods_services(change, is_counted):
    labels = WEB | {"v": "1"}
    old = pod("old", on="a", labels=labels)
    old["metadata"] |= change
    snapshot = cluster([NODE, DISTANT], [old])
    for name, selector in {"web": WEB, "v1": {"v": "1"}, "db": {"app": "db"}}.items():
        snapshot.counters.set_service("n", name, selector)
    found = verdict("PodTopologySpread", {"labels": labels}, snapshot, **BY_DEFAULT)
    assert found == (spread.SKEWED if is_counted else None)
    assert verdict("PodTopologySpread", {}, snapshot, **BY_DEFAULT) is SKIP


def test_soft_defaults_and_defaults_of_a_pod_with_its_own_constraints_reject_no_node():
    snapshot = cluster([NODE, DISTANT], [pod("old", on="a", owner="o")])
    own = spreading({"whenUnsatisfiable": "ScheduleAnyway"}, owner="o")
    assert verdict("PodTopologySpread", own, snapshot, **BY_DEFAULT) is SKIP
    assert verdict("PodTopologySpread", {"owner": "o"}, snapshot) is SKIP


def test_the_system_defaults_are_the_soft_constraints_of_kube_scheduler():
    snapshot = cluster([NODE, DISTANT])
    plugin = spread.TopologySpread({}, Handle(snapshot))
    found, _ = plugin.pre_score(pod_info(pod("new", owner="o")), snapshot, snapshot.nodes)
    skews = {each.topology_key: each.offset + 1 for each in found}
    assert skews == {"kubernetes.io/hostname": 3, "topology.kubernetes.io/zone": 5}


def test_the_affinity_of_a_running_pod_attracts_others_with_weight_one():
    snapshot = cluster([NODE], [pod("old", on="a", **towards_web("podAffinity"))])
    plugin = pod_affinity.PodAffinity({}, Handle(snapshot))
    found = plugin.pre_score(pod_info(pod("new", labels=WEB)), snapshot, snapshot.nodes)
    assert found == [("zone", {"1": 1})]


def test_a_shape_has_scores_from_zero_to_ten():
    def shaped(score):
        shape = {"shape": [{"utilization": 0, "score": score}]}
        strategy = {"type": "RequestedToCapacityRatio", "requestedToCapacityRatio": shape}
        return ResourcesFit({"scoringStrategy": strategy}, Handle())

    assert shaped(10).score(None, pod_info(pod("new")), cluster([NODE]).nodes[0]) == 100
    with pytest.raises(InvalidArgs):
        shaped(11)


@pytest.mark.parametrize("strategy", ["LeastAllocated", "MostAllocated"])
@pytest.mark.parametrize("resource", ["cpu", "memory", "ephemeral-storage"])
def test_a_native_resource_is_scored_even_if_it_is_full_or_not_requested(strategy, resource):
    other = "memory" if resource == "cpu" else "cpu"
    weights = [{"name": resource}, {"name": other}]
    plugin = ResourcesFit({"scoringStrategy": {"type": strategy, "resources": weights}}, Handle())
    sizes = {resource: "1Gi", other: "1Gi"}
    nothing = {"cpu": "0", "memory": "0"}
    snapshot = cluster(
        [node("a", more=sizes)], [pod("old", on="a", requests=nothing | {resource: "1Gi"})]
    )
    assert plugin.score(None, pod_info(pod("new", requests=nothing)), snapshot.nodes[0]) == 50
