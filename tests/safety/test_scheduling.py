"""A pod never goes to a node that a filter forbids, even right after a similar pod was allowed."""

import random
from collections import ChainMap

import pytest

from k8slite.scheduler.cache.pod_info import pod_info
from k8slite.scheduler.cache.storage import COMPLETED
from k8slite.scheduler.config import Configuration, ProfileConfig, build_profiles
from k8slite.scheduler.cycle.decide import decide
from k8slite.scheduler.framework import Handle
from k8slite.scheduler.plugins.table import PLUGINS
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.test_plugins import cluster

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
KEY_FIELDS = "matchLabelKeys", "mismatchLabelKeys"
WEB = {"app": "web"}
NODE = node("a", labels={"zone": "1", "cores": "8"}, more={"example.com/gpu": "1"})
NEIGHBOR = node("b", pods="0", labels={"zone": "1"})
DISTANT = node("c", pods="0", labels={"zone": "2"})


def fits(specs, on=NODE, beside=(), **storage):
    """Return for each pod whether it fits. All share the scheduler's cache."""
    snapshot, config = (
        cluster([on, NEIGHBOR, DISTANT], beside),
        Configuration(profiles=(ProfileConfig(),)),
    )
    for field, objects in storage.items():
        getattr(snapshot.storage, field).update(objects)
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


def test_a_toleration_without_a_key_or_an_effect_covers_all_keys_or_effects():
    taints = [{"key": "a", "effect": "PreferNoSchedule"}, {"key": "b", "effect": "NoExecute"}]
    allowed = [{"operator": "Exists"}, {"key": "b"}]
    refused = [{}, {"operator": "Exists", "effect": "NoSchedule"}, {"key": "b", "operator": "Gt"}]
    specs = [{"tolerations": [each]} for each in allowed + refused]
    assert fits(specs, node("a", taints=taints)) == [True, True, False, False, False]


def test_a_pod_that_names_nodes_goes_to_no_other():
    def naming(*terms):
        fields = [
            [{"key": "metadata.name", "operator": o, "values": v} for o, *v in map(str.split, term)]
            for term in terms
        ]
        selector = {"nodeSelectorTerms": [{"matchFields": each} for each in fields]}
        return {"affinity": {"nodeAffinity": {REQUIRED: selector}}}

    allowed = [{"on": "a"}, naming(["In a"], ["In b"]), naming(["In b"], ["NotIn c"])]
    refused = [{"on": "0"}, {"on": "b"}, naming(["In a", "In b"]), naming(["NotIn a"])]
    refused += [naming(["In a"]) | {"nodeSelector": {"zone": "2"}}]
    assert fits(allowed + refused) == [True] * 3 + [False] * 5


def test_a_node_selector_alone_restricts_a_pod():
    assert fits([{"nodeSelector": {"zone": zone}} for zone in "12"]) == [True, False]


def test_every_host_port_of_a_pod_and_of_its_sidecars_must_be_free():
    ports = {"name": "c", "ports": [{"hostPort": 79}, {"hostPort": 80}]}
    specs = [{"initContainers": [ports]}, {"containers": [ports]}]
    specs += [{"initContainers": [ports | {"restartPolicy": "Always"}]}]
    beside = [pod(f"old-{port}", on="a", port=port) for port in (81, 80)]
    assert fits(specs, beside=beside) == [True, False, False]


def test_init_containers_count_with_earlier_sidecars_and_pod_requests_replace_the_sum():
    sidecar, init = requesting("2", restartPolicy="Always"), requesting("3")
    specs = [{"initContainers": [init, sidecar]}, {"initContainers": [sidecar, init]}]
    specs += [{"containers": [init, init]}, {"resources": {"requests": {"cpu": "5"}}}]
    assert fits(specs) == [True, False, False, False]


@pytest.mark.parametrize("side", ["podAffinity", "podAntiAffinity"])
def test_every_required_term_counts_and_no_preferred_one(side):
    beside = [pod("web", on="b", labels=WEB)]
    (near,), (far,) = (
        towards_web(side, topologyKey=key)["affinity"][side][REQUIRED]
        for key in ("zone", "kubernetes.io/hostname")
    )
    met, unmet = (near, far) if side == "podAffinity" else (far, near)
    rules = [{REQUIRED: terms} for terms in ([met], [met, unmet], [unmet, met])]
    rules += [{PREFERRED: [{"weight": 1, "podAffinityTerm": unmet}]}]
    specs = [{"affinity": {side: each}} for each in rules]
    assert fits(specs, beside=beside) == [True, False, False, True]


def test_only_required_anti_affinity_of_running_pods_counts_in_all_their_domains():
    (term,) = towards_web("podAffinity")["affinity"]["podAffinity"][REQUIRED]
    soft = {"podAntiAffinity": {PREFERRED: [{"weight": 1, "podAffinityTerm": term}]}}
    beside = [pod("soft", on="b", affinity=soft), pod("fond", on="b", **towards_web("podAffinity"))]
    far = pod("far", on="c", **towards_web("podAntiAffinity", namespaces=["n", "x"]))
    near = pod("near", on="b", **towards_web("podAntiAffinity"))
    assert fits([{"labels": WEB}], beside=[*beside, far]) == [True]
    for both in ([near, far], [far, near]):
        assert fits([{"labels": WEB}], beside=both) == [False]


def test_a_term_selects_by_namespace_labels_and_by_the_pods_own_labels():
    def avoiding(version, **fields):
        return towards_web("podAntiAffinity", **fields) | {"labels": {"v": version}}

    old = pod("web", on="b", labels=WEB | {"v": "1"})
    specs = [avoiding(v, **{keys: ["v"]}) for keys in KEY_FIELDS for v in "12"]
    assert fits(specs, beside=[old]) == [False, True, True, False]
    old["metadata"]["namespace"] = "other"
    selectors = None, {}, {"matchLabels": {"a": "b"}}
    specs = [avoiding("1", namespaceSelector=each) for each in selectors]
    assert fits(specs, beside=[old]) == [True, False, True]


def spreading(*changes, **spec):
    rule = {"topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    rules = [rule | {"labelSelector": {"matchLabels": WEB}} | each for each in changes]
    return {"labels": WEB, "topologySpreadConstraints": rules, **spec}


def test_the_skew_counts_only_the_domains_that_each_pods_policies_include():
    cores, lenient = {"nodeSelector": {"cores": "8"}}, {"maxSkew": 9}
    cases = [
        (spreading({}), False),
        (spreading({}, **cores), True),
        (spreading({}, nodeSelector={}), False),
        (spreading({"nodeAffinityPolicy": "Ignore"}, **cores), False),
        (spreading({"nodeAffinityPolicy": "Ignore", "nodeTaintsPolicy": "Honor"}, **cores), False),
        (spreading({"nodeTaintsPolicy": "Honor"}, **cores), True),
        (spreading({"nodeTaintsPolicy": "Honor"}), False),
        (spreading({}, {"topologyKey": "cores"}), True),
        (spreading({}, lenient | {"topologyKey": "kubernetes.io/hostname"}), False),
        (spreading(lenient | {"topologyKey": "kubernetes.io/hostname"}, {}), False),
        (spreading({"whenUnsatisfiable": "ScheduleAnyway"}), True),
        (spreading({}, labels={}), True),
    ]
    specs, expected = zip(*cases, strict=True)
    assert fits(specs, beside=[pod("web", on="a", labels=WEB)]) == list(expected)


@pytest.mark.parametrize("effect", ["NoSchedule", "NoExecute", "PreferNoSchedule"])
def test_the_skew_leaves_out_tainted_nodes_only_for_pods_that_honor_the_taint(effect, monkeypatch):
    monkeypatch.setitem(DISTANT["spec"], "taints", [{"key": "k", "effect": effect}])
    honor, anywhere = {"nodeTaintsPolicy": "Honor"}, {"tolerations": [{"operator": "Exists"}]}
    specs = [spreading(honor), spreading(honor, **anywhere), spreading({})]
    found = fits(specs, beside=[pod("web", on="a", labels=WEB)])
    assert found == [effect != "PreferNoSchedule", False, False]


@pytest.mark.parametrize(
    ("kind", "source", "is_shareable"),
    [
        ("gcePersistentDisk", {"pdName": "x"}, True),
        ("awsElasticBlockStore", {"volumeID": "x"}, False),
        ("iscsi", {"iqn": "x"}, True),
        ("rbd", {"pool": "x", "image": "x", "monitors": ["1", "2"]}, True),
    ],
)
@pytest.mark.parametrize("read_only", [False, True])
def test_a_disk_is_shared_only_among_readers(kind, source, is_shareable, read_only):
    def mounting(**fields):
        return {"volumes": [{"name": "e", "emptyDir": {}}, {"name": "v", kind: source | fields}]}

    others = [mounting(**{key: ["y"] if key == "monitors" else "y"}) for key in source]
    specs = [mounting(), mounting(readOnly=True), *others]
    found = fits(specs, beside=[pod("old", on="a", **mounting(readOnly=read_only))])
    assert found == [False, is_shareable and read_only] + [True] * len(others)


def claiming(*names):
    return {"volumes": [{"name": n, "persistentVolumeClaim": {"claimName": n}} for n in names]}


def bound(name, labels=None, modes=("ReadWriteOnce",), **spec):
    """Return a claim and the volume that it is bound to, as arguments of `fits`."""
    metadata = {"name": name, "namespace": "n", "annotations": {COMPLETED: "yes"}}
    claim = {"metadata": metadata, "spec": {"volumeName": name, "accessModes": modes}}
    spec = {"csi": {"driver": "d", "volumeHandle": name}, **spec}
    volume = {"metadata": {"name": name, "labels": labels or {}}, "spec": spec}
    return {"claims": {f"n/{name}": claim}, "volumes": {name: volume}}


def together(*parts):
    return {field: dict(ChainMap(*(each[field] for each in parts))) for field in parts[0]}


@pytest.mark.parametrize("prefix", ["topology.kubernetes.io", "failure-domain.beta.kubernetes.io"])
@pytest.mark.parametrize("level", ["zone", "region"])
def test_every_volume_must_be_in_the_nodes_zone_and_region(prefix, level):
    label = f"{prefix}/{level}"
    storage = together(bound("near", {label: "1__2"}), bound("far", {label: "3"}))
    specs = [claiming("near"), claiming("near", "far")]
    for own in (label, f"topology.kubernetes.io/{level}"):
        assert fits(specs, node("a", labels={own: "2"}), **storage) == [True, False]
    assert fits(specs, **storage) == [True, True]


def test_every_claim_must_be_usable_and_its_volume_reachable():
    term = {"matchExpressions": [{"key": "zone", "operator": "In", "values": ["2"]}]}
    names = "deleted", "lost", "unbound", "dangling", "missing", "far", "taken"
    storage = together(
        bound("far", nodeAffinity={"required": {"nodeSelectorTerms": [term]}}),
        *(bound(name, modes=["ReadWriteOncePod"]) for name in ("free", "taken")),
        *map(bound, ("shared", *names[:4])),
    )
    claims = storage["claims"]
    claims["n/deleted"]["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    claims["n/lost"]["status"] = {"phase": "Lost"}
    del claims["n/unbound"]["metadata"]["annotations"], storage["volumes"]["dangling"]
    specs = [claiming("free", name) for name in ("shared", *names)]
    beside = [pod("old", on="c", **claiming("shared", "taken"))]
    assert fits(specs, beside=beside, **storage) == [True] + [False] * len(names)


@pytest.mark.parametrize("limit", [0, 2, 3, 4])
def test_a_drivers_limit_counts_each_mounted_or_attached_volume_once(limit):
    drivers = [{"name": "other"}, {"name": "d", "allocatable": {"count": limit}}]
    foreign = bound("foreign", csi={"driver": "other", "volumeHandle": "h"})
    storage = together(foreign, *map(bound, ("mounted", "attached", "x", "y")))
    storage["csi_nodes"] = {"a": {"spec": {"drivers": drivers}}}
    storage["attachments"] = {
        on: {"spec": {"attacher": "d", "nodeName": on, "source": {"persistentVolumeName": name}}}
        for on, name in (("a", "attached"), ("b", "x"))
    }
    specs = [claiming("mounted"), claiming("x"), claiming("x", "y"), claiming("foreign")]
    found = fits(specs, beside=[pod("old", on="a", **claiming("mounted"))], **storage)
    assert found == [True, limit >= 3, limit >= 4, True]


def test_the_skew_applies_among_the_nodes_that_a_pod_selects():
    term = {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}
    spec = spreading({}, affinity={"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}})
    assert fits([spec], beside=[pod("web", on="a", labels=WEB)]) == [False]
