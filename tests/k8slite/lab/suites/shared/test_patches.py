"""From a journal to a component: each fix changes the right field, with kustomize and without."""

import copy
import json

import pytest
import yaml

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers.fixes import replicas, scheduling
from k8slite.lab.checkers.fixes.scheduling import HOSTNAME, ZONE
from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.journal import Journal
from k8slite.lab.journal.codec import decode, encode
from k8slite.lab.journal.fixes import AddItems, AddObject, Fix, SetField, SetSetting, Target
from k8slite.lab.journal.service_records import PodSettings
from k8slite.lab.kits.service import fixes
from k8slite.lab.objects.servers import probes_of, spread_rules_of
from k8slite.lab.runner.observers.settings import settings_of
from k8slite.lab.suites.preflight.sources import _as_stored, _mistakes_in
from k8slite.lab.suites.shared.components import Component, read_component
from k8slite.lab.suites.shared.definitions import Definition
from k8slite.lab.suites.shared.patches import combined, extended, files_of
from tests.accuracy.patching import patched

POD = "default/web-5d4c8b7f6-abcde"
PASSWORD = "hunter2-Xq7vLp"
SELECTOR = {"matchLabels": {"app": "web"}}
TERM = {"topologyKey": HOSTNAME, "labelSelector": SELECTOR}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
SOFT = {**TERM, "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}
HARD = {**SOFT, "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor"}
NEW = {**HARD, "matchLabelKeys": ["pod-template-hash"]}
SLEEP = {"preStop": {"sleep": {"seconds": 5}}}
LOG = {"name": "log", "image": "log", "env": [{"name": "PASSWORD", "value": PASSWORD}]}


def obj(version, kind, name="web", **spec):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def web(container=(), pod=(), name="web", **spec):
    containers = [LOG, {"name": "web", "image": "web", **dict(container)}]
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": containers}}
    template["spec"].update(pod)
    selector = {"matchLabels": {"app": name}}
    return obj("apps/v1", "Deployment", name, selector=selector, template=template, **spec)


def budget(name="web", selector=SELECTOR, **spec):
    return obj("policy/v1", "PodDisruptionBudget", name, selector=selector, **spec)


def service(**spec):
    ports = [{"name": "metrics", "port": 90}, {"name": "http", "port": 80, "targetPort": 8080}]
    return obj("v1", "Service", selector={"app": "web"}, ports=ports, **spec)


def autoscaler(**spec):
    scaled = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    return obj("autoscaling/v2", "HorizontalPodAutoscaler", scaleTargetRef=scaled, **spec)


def hook(*command):
    return {"lifecycle": {"preStop": {"exec": {"command": list(command)}}}}


def repelling(**rules):
    return {"affinity": {"podAntiAffinity": rules}}


def rolling(**limits):
    return {"type": "RollingUpdate", "rollingUpdate": limits}


def observed(objects):
    """Return the workload of a pod of the first object, as a journal file has it."""
    stored = [_as_stored(copy.deepcopy(written)) for written in objects]
    template = stored[0]["spec"]["template"]
    pod = PodSettings(0, POD, "ReplicaSet", ["web"], owner_name="web-5d4c8b7f6")
    pod = pod._replace(probes=probes_of(template), spread=list(spread_rules_of(template)))
    lines = [encode(record) for record in (pod, *(settings_of(o, 1) for o in stored))]
    assert PASSWORD.encode() not in b"".join(lines)
    return workload_of(Journal(map(decode, lines)), POD)


def sleep(workload):
    return Fix.of("sleep", fixes.sleep_instead(workload, "web", 5))


def spread_both_ways(workload):
    return scheduling.spread(workload, "node") + scheduling.spread(workload, "zone")


def make_room(is_surge):
    return lambda workload: scheduling.make_room(workload, "pod anti-affinity", is_surge=is_surge)


OTHER = {"matchLabels": {"app": "other"}}
AVOIDING_OTHERS = repelling(
    **{PREFERRED: [{"weight": 9, "podAffinityTerm": {**TERM, "labelSelector": OTHER}}]}
)
LIVENESS = {"port": 8080, "httpHeaders": [{"name": "Authorization", "value": PASSWORD}]}
SIDECAR = {**LOG, "restartPolicy": "Always"}
INIT = {"name": "init", "image": "init"}
ALONE = [{"name": "web", "image": "web"}]
CASES = {
    "new sleep": ([web()], sleep, [web({"lifecycle": SLEEP})]),
    "longer sleep": (
        [web({"lifecycle": {"preStop": {"sleep": {"seconds": 1}}}})],
        sleep,
        [web({"lifecycle": SLEEP})],
    ),
    "failing hook": ([web(hook("stop", PASSWORD))], sleep, [web({"lifecycle": SLEEP})]),
    "sleep beyond the grace period": (
        [web(pod={"terminationGracePeriodSeconds": 2})],
        sleep,
        [web({"lifecycle": SLEEP}, {"terminationGracePeriodSeconds": 35})],
    ),
    "grace period": (
        [web()],
        lambda workload: fixes.more_grace(workload, "wait"),
        [web(pod={"terminationGracePeriodSeconds": 60})],
    ),
    "first sidecar": (
        [web()],
        lambda workload: fixes.make_sidecar(workload, "log"),
        [web(pod={"containers": ALONE, "initContainers": [SIDECAR]})],
    ),
    "sidecar and sleep": (
        [web(pod={"initContainers": [INIT]})],
        lambda workload: fixes.make_sidecar(workload, "log") + sleep(workload),
        [
            web(
                pod={
                    "containers": [{**ALONE[0], "lifecycle": SLEEP}],
                    "initContainers": [INIT, SIDECAR],
                }
            )
        ],
    ),
    "readiness probe": (
        [web(), service()],
        lambda workload: fixes.probe_the_port(workload, "web", "http"),
        [web({"readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 2}}), service()],
    ),
    "liveness probe": (
        [web({"livenessProbe": {"httpGet": LIVENESS, "periodSeconds": 4}})],
        lambda workload: fixes.probe_only_the_process(workload, "web", "isolate"),
        [web({"livenessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 4}})],
    ),
    "unready addresses": (
        [web(), service(publishNotReadyAddresses=True)],
        lambda workload: fixes.hide_unready_pods(workload, "web"),
        [web(), service()],
    ),
    "replicas": ([web()], replicas.replicate, [web(replicas=2)]),
    "autoscaled replicas": (
        [web(), autoscaler(maxReplicas=5)],
        replicas.replicate,
        [web(), autoscaler(minReplicas=2, maxReplicas=5)],
    ),
    "new constraints": (
        [web()],
        spread_both_ways,
        [web(pod={"topologySpreadConstraints": [NEW, {**NEW, "topologyKey": ZONE}]})],
    ),
    "soft constraint": (
        [web(pod={"topologySpreadConstraints": [SOFT]})],
        spread_both_ways,
        [web(pod={"topologySpreadConstraints": [HARD, {**NEW, "topologyKey": ZONE}]})],
    ),
    "soft constraint with a wide skew": (
        [web(pod={"topologySpreadConstraints": [{**SOFT, "maxSkew": 2}]})],
        lambda workload: scheduling.spread(workload, "node"),
        [web(pod={"topologySpreadConstraints": [HARD]})],
    ),
    "soft constraint before a hard one": (
        [web(pod={"topologySpreadConstraints": [SOFT, {**HARD, "maxSkew": 2}]})],
        lambda workload: scheduling.spread(workload, "node"),
        [web(pod={"topologySpreadConstraints": [SOFT, HARD]})],
    ),
    "hard constraint with a wide skew": (
        [web(pod={"topologySpreadConstraints": [{**HARD, "maxSkew": 2}]})],
        lambda workload: scheduling.spread(workload, "node"),
        [web(pod={"topologySpreadConstraints": [HARD]})],
    ),
    "affinity to its own pods": (
        [web(pod={"affinity": {"podAffinity": {REQUIRED: [TERM]}}})],
        lambda workload: scheduling.spread(workload, "node"),
        [web(pod={"affinity": {"podAffinity": {}}, "topologySpreadConstraints": [NEW]})],
    ),
    "preferred anti-affinity": (
        [web(pod=repelling(**{PREFERRED: [{"weight": 9, "podAffinityTerm": TERM}]}))],
        lambda workload: scheduling.spread(workload, "node"),
        [web(pod=repelling(**{REQUIRED: [TERM]}))],
    ),
    "anti-affinity to other pods": (
        [web(pod=AVOIDING_OTHERS)],
        lambda workload: scheduling.spread(workload, "node"),
        [web(pod={**AVOIDING_OTHERS, "topologySpreadConstraints": [NEW]})],
    ),
    "constraint that counts other pods": (
        [web(pod={"topologySpreadConstraints": [{**SOFT, "labelSelector": OTHER}]})],
        lambda workload: scheduling.spread(workload, "node"),
        [web(pod={"topologySpreadConstraints": [HARD]})],
    ),
    "required anti-affinity": (
        [web(pod=repelling(**{REQUIRED: [TERM]}))],
        make_room(is_surge=False),
        [web(pod=repelling(**{PREFERRED: [{"weight": 100, "podAffinityTerm": TERM}]}))],
    ),
    "surge": (
        [web(strategy={"type": "RollingUpdate"})],
        make_room(is_surge=True),
        [web(strategy=rolling(maxSurge=0, maxUnavailable=1))],
    ),
    "recreate": (
        [web(strategy={"type": "Recreate"})],
        replicas.roll_without_gap,
        [web(strategy=rolling(maxUnavailable=0))],
    ),
    "no surge": (
        [web(strategy=rolling(maxSurge=0, maxUnavailable=1))],
        replicas.roll_without_gap,
        [web(strategy=rolling(maxSurge=1, maxUnavailable=0))],
    ),
    "new budget": ([web()], replicas.add_budget, [web(), budget(maxUnavailable=1)]),
    "weak budget": (
        [web(), budget(minAvailable=0)],
        lambda workload: replicas.tighten_budget(workload, "web"),
        [web(), budget(maxUnavailable=1)],
    ),
    "strict budget": (
        [web(), budget(minAvailable=1)],
        lambda workload: replicas.relax_budget(workload, "web"),
        [web(replicas=2), budget(maxUnavailable=1)],
    ),
    "wrong selector": (
        [web(), budget(selector={"matchLabels": {"name": "web"}}, minAvailable=1)],
        lambda workload: replicas.repair_budget(workload, "web"),
        [web(), budget(minAvailable=1)],
    ),
    "another workload's budget": (
        [web(), web(name="other", replicas=0), budget(selector=OTHER)],
        lambda workload: replicas.repair_budget(workload, "web"),
        [
            web(),
            web(name="other", replicas=0),
            budget(selector=OTHER),
            budget("web-2", maxUnavailable=1),
        ],
    ),
}


def written(directory, changes, objects, earlier=None):
    definitions = list(map(Definition.of, objects))
    component = extended(earlier or Component(), combined(changes), definitions)
    directory.mkdir()
    for name, text in files_of(component).items():
        assert PASSWORD not in text
        (directory / name).write_text(text)
    return read_component(directory)


def applied(component, objects):
    added = [yaml.safe_load(component.files[name]) for name in component.resources]
    patched, unused = component.applied(list(map(Definition.of, (*objects, *added))))
    assert not unused
    return [definition.obj for definition in patched]


@pytest.mark.parametrize("name", CASES)
def test_a_fix_changes_only_its_fields_and_is_not_offered_again(name, tmp_path):
    objects, fix_of, expected = CASES[name]
    fix = fix_of(observed(objects))
    assert applied(written(tmp_path / "fixes", fix.changes, objects), objects) == expected
    assert not [mistake for o in expected for mistake in _mistakes_in(_as_stored(copy.deepcopy(o)))]
    assert "default/web" in str(fix)
    assert set(fix.changes).isdisjoint(fix_of(observed(expected)).changes) or "grace" in name


@pytest.mark.slow
@pytest.mark.tool("kubectl")
@pytest.mark.mostly_long(2)
@pytest.mark.parametrize("name", CASES)
def test_kustomize_builds_the_same_objects(name, tmp_path):
    objects, fix_of, expected = CASES[name]
    written(tmp_path / "fixes", fix_of(observed(objects)).changes, objects)
    built = patched(json.loads(json.dumps(objects)), tmp_path / "fixes")
    assert sorted(built, key=title) == sorted(expected, key=title)


def title(manifest):
    return manifest["kind"], manifest["metadata"]["name"]


@pytest.mark.slow
@pytest.mark.tool("kubectl")
def test_a_custom_resource_is_patched_without_repeating_its_lists(tmp_path):
    before = obj("db.example/v1", "Store", config=[f"password {PASSWORD}"], tuning={"a": 1})
    after = obj("db.example/v1", "Store", config=[*before["spec"]["config"], "fence 1"])
    after["spec"] |= {"tuning": {"b": 2}, "sync": {"number": 1}}
    target = Target("db.example/v1", "Store", "default", "web")
    changes = [
        AddItems(target, ("spec", "config"), ["fence 1"]),
        SetField(target, ("spec", "tuning"), {"a": 1}, {"b": 2}),
        SetField(target, ("spec", "sync", "number"), None, 1),
    ]
    component = written(tmp_path / "fixes", changes * 2, [before])
    assert applied(component, [before]) == patched([before], tmp_path / "fixes") == [after]


def test_a_second_round_keeps_the_first_and_can_patch_what_that_added(tmp_path):
    first = written(tmp_path / "1", replicas.add_budget(observed([web()])).changes, [web()])
    objects = applied(first, [web()])
    target = Target("policy/v1", "PodDisruptionBudget", "default", "web")
    changes = [
        *sleep(observed(objects)).changes,
        SetField(target, ("spec", "maxUnavailable"), 1, 2),
    ]
    second = written(tmp_path / "2", changes, objects, first)
    assert applied(second, [web()]) == [web({"lifecycle": SLEEP}), budget(maxUnavailable=2)]
    assert written(tmp_path / "3", changes, objects, second).files == second.files


def test_the_longer_of_two_sleeps_wins():
    workload = observed([web()])
    changes = [
        c for s in (5, 9, 7) for c in Fix.of("", fixes.sleep_instead(workload, "web", s)).changes
    ]
    assert [change.new for change in combined(changes)] == [9]


@pytest.mark.parametrize("write", [list, lambda lines: "".join(f"{line}\n" for line in lines)])
def test_two_fixes_for_one_file_both_apply_and_neither_restores_an_old_line(write):
    target = Target("v1", "ConfigMap", "default", "redis")
    present = write(["port 1", "appendfsync no", "min-replicas-to-write 0"])
    news = (
        ["port 1", "min-replicas-to-write 0", "appendfsync always"],
        ["port 1", "appendfsync no", "min-replicas-to-write 1"],
    )
    (both,) = combined(SetField(target, ("data", "conf"), present, write(new)) for new in news)
    assert both.new == write(["port 1", "appendfsync always", "min-replicas-to-write 1"])
    added = (AddObject(target, {"data": {"conf": write(new[-1:])}}) for new in news)
    assert combined(added)[0].fields["data"]["conf"] == write([news[0][-1], news[1][-1]])


def test_a_namesake_in_another_namespace_is_left_alone(tmp_path):
    other = web()
    other["metadata"]["namespace"] = "staging"
    changes = replicas.replicate(observed([web()])).changes
    component = written(tmp_path / "fixes", changes, [web(), other])
    assert applied(component, [web(), other]) == [web(replicas=2), other]


def test_the_sentence_names_the_target_and_both_values():
    assert str(replicas.replicate(observed([web()]))) == (
        "run at least two replicas "
        "(in the Deployment default/web, change `spec.replicas` from `1` to `2`)"
    )


def test_nothing_is_advised_that_is_in_force():
    assert not replicas.replicate(observed([web(replicas=3)]))
    assert not replicas.roll_without_gap(observed([web(strategy=rolling(maxUnavailable=0))]))
    assert not Fix.of("sync", [SetSetting(None, "fsync", "on", "on")])


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (["sleep", "2"], True),
        (["/bin/sh", "-c", "sleep 2"], True),
        (["sh", "-c", "sleep 2; quit"], False),
    ],
)
def test_only_a_hook_that_does_nothing_but_sleep_may_be_replaced(command, expected):
    assert fixes.only_sleeps(observed([web(hook(*command))]), "web") == expected


def test_a_container_that_a_webhook_injected_gets_no_patch():
    assert not list(fixes.sleep_instead(observed([web()]), "istio-proxy", 5))


def test_a_sidecar_patch_refuses_manifests_whose_containers_have_moved(tmp_path):
    changes = fixes.make_sidecar(observed([web()]), "log").changes
    component = written(tmp_path / "fixes", changes, [web()])
    with pytest.raises(
        Invalid, match=r"deployment-web\.yaml does not fit the Deployment default/web"
    ):
        applied(component, [web(pod={"containers": [*ALONE, LOG]})])


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({}, "cannot read .*kustomization.yaml"),
        ({"kustomization.yaml": "a: ["}, "not valid YAML"),
        ({"kustomization.yaml": ""}, "must hold one object"),
        ({"kustomization.yaml": "resources: [a.yaml]"}, "is not a Component"),
        ({"kustomization.yaml": "{kind: Component, images: []}"}, "is not a Component"),
        ({"kustomization.yaml": "{kind: Component, patches: [{path: a}]}"}, "is not a Component"),
        ({"kustomization.yaml": "{kind: Component, resources: [../a]}"}, "is not a file in"),
        (
            {"kustomization.yaml": "{kind: Component, resources: [a]}", "a": "kind: Secret"},
            "Secret",
        ),
    ],
)
def test_an_unusable_component_is_refused(files, message, tmp_path):
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    with pytest.raises(Invalid, match=message):
        read_component(tmp_path)
