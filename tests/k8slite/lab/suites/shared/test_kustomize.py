"""The real kustomize and `--fixes` make the same objects, and change only what a fix names."""

import copy
import json
import random
import subprocess
from pathlib import Path

import pytest
import yaml

from k8slite.api import meta
from k8slite.api.encoding import yaml_codec
from k8slite.grammar.fields import Invalid
from k8slite.lab.journal.fixes import AddItems, AddObject, SetField, Target
from k8slite.lab.suites.preflight.sources import Source
from k8slite.lab.suites.shared.components import Component, read_component
from k8slite.lab.suites.shared.overlays import definitions_of, needs_overlay
from k8slite.lab.suites.shared.patches import combined, extended, files_of
from tests.k8slite.lab.suites.shared.test_patches import obj, web

pytestmark = [pytest.mark.slow, pytest.mark.tool("kubectl")]

TEXTS = ["1234e56", "on", "n", "0123", "0x1f", "1_000", "null", "2001-01-01", "1:30", "<é&>", ""]
REPEATS = {
    "ports": [{"name": "http", "containerPort": 80}, {"name": "metrics", "containerPort": 80}],
    "env": [{"name": "A", "value": "1"}, {"name": "B", "value": "$(A)"}, {"name": "A"}],
}
CANARIES = [{"namespace": "staging"}, {"namePrefix": "canary-"}, {"nameSuffix": "-2"}]


@pytest.fixture(autouse=True)
def _in_a_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def kustomization(directory, objects=(), **settings):
    Path(directory).mkdir(exist_ok=True)
    if objects:
        Path(directory, "objects.yaml").write_text("---\n".join(map(yaml_codec.dump, objects)))
        settings["resources"] = [*settings.get("resources", ()), "objects.yaml"]
    Path(directory, "kustomization.yaml").write_text(json.dumps(settings))


def built(directory):
    done = subprocess.run(["kubectl", "kustomize", directory], capture_output=True, text=True)
    if done.returncode:
        raise ValueError(done.stderr)
    return in_order(yaml.safe_load_all(done.stdout))


def in_order(objects):
    return sorted(objects, key=lambda each: (each["kind"], meta.key(each)))


def defined(path, namespace=""):
    source = Source(path, namespace).read()
    assert not source.obstacles
    return definitions_of(source.manifests)


def write_fixes(changes, definitions):
    files = files_of(extended(Component(), combined(changes), definitions))
    Path("fixes").mkdir()
    for name, text in files.items():
        Path("fixes", name).write_text(text)
    return files


def with_fixes(definitions, namespace=""):
    patched, unused = read_component(Path("fixes")).applied(definitions, namespace)
    assert not unused
    return in_order(definition.obj for definition in patched)


def target_of(manifest):
    namespace = meta.namespace(manifest) or "default"
    return Target(manifest["apiVersion"], manifest["kind"], namespace, meta.name(manifest))


def some(chance, options):
    return {key: value for key, value in options.items() if chance.random() < 0.5}


def random_app(chance):
    """Write a base and the layers above it, and return the settings of the top one, `app`."""
    name = chance.choice(["web", "web.v1"])
    volumes = [{"name": "conf", "configMap": {"name": "conf"}}]
    workload = web(some(chance, REPEATS), {"volumes": volumes}, name)
    workload["metadata"]["labels"] = {"build": "plain"}
    ports = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}]
    service = obj("v1", "Service", "dns", ports=ports[: chance.choice([1, 2])])
    namesakes = [web(name="web-v1"), obj("serving.example/v1", "Service", "dns", size=1)]
    store = obj("db.example/v1", "Store", config=["port 1"], tuning={"a": "b"})
    generator = {"name": "conf", "literals": ["file=port 1", "other=2"]}
    objects = [workload, service, store, *namesakes]
    kustomization("base", objects)
    prefix = some(chance, {"namePrefix": "a-"})
    kustomization("main", resources=["../base"], configMapGenerator=[generator], **prefix)
    resources = ["../main"]
    renaming = {"namespace": "shop", "namePrefix": "p-", "nameSuffix": "-s"}
    for number, settings in enumerate(chance.sample(CANARIES, chance.choice([0, 0, 1, 2]))):
        generators = [generator] * ("namespace" in settings)
        copied = {"resources": ["../base"], "configMapGenerator": generators, **settings}
        kustomization(f"copy-{number}", **copied)
        resources.append(f"../copy-{number}")
        if "namespace" in settings:
            del renaming["namespace"]  # the copies would collide
    settings = {"resources": resources, **some(chance, renaming)}
    kustomization("app", **settings)
    return settings


def random_changes(chance, manifest):
    target = target_of(manifest)
    text = chance.choice(TEXTS)
    if manifest["kind"] == "Deployment":
        yield SetField(target, ("spec", "replicas"), 1, 2)
        yield SetField(target, ("metadata", "labels", "build"), "plain", text.strip("<é&>:"))
        yield SetField(target, ("spec", "template", "metadata", "annotations", "a/b"), None, text)
        yield SetField(target, ("lifecycle", "preStop", "sleep", "seconds"), None, 5, "web")
    elif manifest["kind"] == "ConfigMap":
        yield SetField(target, ("data", "file"), "port 1", f"port 1\nname {text}\n")
        yield SetField(target, ("data", "other"), "2", text)
    elif manifest["kind"] == "Store":
        yield SetField(target, ("spec", "tuning", "a"), "b", text)
        yield AddItems(target, ("spec", "config"), [text])
    elif manifest["apiVersion"] == "v1":
        yield SetField(target, ("spec", "publishNotReadyAddresses"), None, True)


def carry_out(change, manifest):
    place = manifest
    if getattr(change, "container", ""):
        place = manifest["spec"]["template"]["spec"]["containers"][-1]
    for step in change.path[:-1]:
        place = place.setdefault(step, {})
    if isinstance(change, AddItems):
        place[change.path[-1]] += change.items
    else:
        place[change.path[-1]] = change.new


def without_hashes(objects):
    text = json.dumps(objects)
    for name in (meta.name(each) for each in objects if each["kind"] == "ConfigMap"):
        text = text.replace(name, name[:-10])
    return in_order(json.loads(text))


@pytest.mark.mostly_long(2)
@pytest.mark.sampled(12)
@pytest.mark.parametrize("seed", range(300))
def test_kustomize_and_fixes_change_exactly_the_named_fields_in_any_layer(seed):
    chance = random.Random(seed)
    settings = random_app(chance)
    definitions = defined("app")
    expected = copy.deepcopy([definition.obj for definition in definitions])
    changes = []
    for manifest in chance.sample(expected, 5):
        own = list(random_changes(chance, manifest))
        for change in chance.sample(own, min(len(own), 2)):
            carry_out(change, manifest)
            changes.append(change)
    write_fixes(changes, definitions)
    ours = with_fixes(definitions)
    assert without_hashes(ours) == without_hashes(expected)
    kustomization("overlay", resources=["../app"], components=["../fixes"])
    assert built("overlay") == ours
    kustomization("app", **settings, components=["../fixes"])
    assert built("app") == ours


def test_two_copies_of_one_base_both_get_the_same_fix():
    # The repeated port needs a JSON patch, whose body is the same for both.
    ports = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}]
    kustomization("base", [obj("v1", "Service", "dns", ports=ports)])
    kustomization("staging", resources=["../base"], namespace="staging")
    kustomization("app", resources=["../base", "../staging"])
    definitions = defined("app")
    path = ("spec", "publishNotReadyAddresses")
    targets = [Target("v1", "Service", namespace, "dns") for namespace in ("default", "staging")]
    write_fixes([SetField(target, path, None, True) for target in targets], definitions)
    ours = with_fixes(definitions)
    assert [each["spec"].get("publishNotReadyAddresses") for each in ours] == [True, True]
    kustomization("overlay", resources=["../app"], components=["../fixes"])
    assert built("overlay") == ours


def two_replicas(namespace="default", name="web"):
    return SetField(Target("apps/v1", "Deployment", namespace, name), ("spec", "replicas"), 1, 2)


def placed(namespace, manifest):
    return {**manifest, "metadata": {**manifest["metadata"], "namespace": namespace}}


@pytest.mark.parametrize("shop", [web(), placed("shop", web())], ids=["by -n", "in the file"])
def test_a_namesake_that_the_tests_never_saw_is_left_alone(shop):
    Path("shop.yaml").write_text(json.dumps(shop))
    write_fixes([two_replicas("shop")], defined("shop.yaml", "shop"))
    assert with_fixes(defined("shop.yaml", "shop"), "shop") == [placed("shop", web(replicas=2))]
    kustomization("all", [shop, placed("billing", web())], components=["../fixes"])
    replicas = {meta.namespace(each): each["spec"].get("replicas") for each in built("all")}
    assert replicas == {"billing": None, meta.namespace(shop): 2}


def test_kustomize_fails_if_a_patch_finds_no_object_or_several():
    kustomization("app", [web()])
    write_fixes([two_replicas()], defined("app"))
    kustomization("renamed", [web(name="site")], components=["../fixes"])
    with pytest.raises(ValueError, match=r"nothing selected by Deployment.*web"):
        built("renamed")
    kustomization("copy", resources=["../app"], namespace="billing")
    kustomization("both", resources=["../app", "../copy"])
    with pytest.raises(Invalid, match="is for one object, but matches"):
        with_fixes(defined("both"))
    kustomization("both", resources=["../app", "../copy"], components=["../fixes"])
    with pytest.raises(ValueError, match="multiple matches"):
        built("both")


def test_a_reference_follows_an_added_object_that_kustomize_renames():
    store = obj("db.example/v1", "Store", size=1)
    kustomization("app", [store], namePrefix="p-")
    added = Target("v1", "ConfigMap", "default", "p-web-settings")
    owner = Target("db.example/v1", "Store", "default", "p-web")
    reference = SetField(owner, ("spec", "redis", "config"), None, added.name)
    write_fixes([AddObject(added, {"data": {"a": "b"}}), reference], defined("app"))
    assert read_component(Path("fixes")).resources
    kustomization("app", [store], namePrefix="p-", components=["../fixes"])
    config, store = built("app")
    assert store["spec"]["redis"]["config"] == meta.name(config)


@pytest.mark.parametrize("name", ["web", "other"])
def test_an_overlay_is_advised_only_if_the_kustomization_would_undo_a_fix(name):
    kustomization("base", [web(name="other")])
    replicas = [{"name": name, "count": 1}]
    kustomization("app", [web()], resources=["../base"], replicas=replicas)
    files = write_fixes([two_replicas()], defined("app"))
    assert needs_overlay(Path("app/kustomization.yaml"), files) == (name == "web")


@pytest.mark.parametrize("namespace", ["", "shop"])
def test_fixes_applies_a_component_of_release_1_9_which_names_the_deployed_object(namespace):
    billing = placed("billing", obj("db.example/v1", "Store", size=1))
    store = placed("shop", obj("db.example/v1", "Store", size=1))
    kustomization("app", [store, billing], namePrefix="p-")
    target = {"group": "db.example", "kind": "Store", "name": "p-web"}
    target |= {} if namespace else {"namespace": "shop"}
    kustomization("fixes", kind="Component", patches=[{"path": "store.yaml", "target": target}])
    patch = placed("shop", obj("db.example/v1", "Store", "p-web", size=3))
    Path("fixes/store.yaml").write_text(json.dumps(patch))
    patched = with_fixes(defined("app", namespace), namespace)
    assert [each["spec"]["size"] for each in patched] == [1, 3]
