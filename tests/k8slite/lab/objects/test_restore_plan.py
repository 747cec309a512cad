"""The plan of a restore overwrites nothing, and starts no workload on another's claim."""

from pathlib import Path

import pytest

from k8slite.api import meta
from k8slite.cloud.volumes import LocalVolumes
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import Entry, KeptVolume, Origin
from k8slite.controllers.storage.volume_provisioner import volume_for
from k8slite.lab.objects import restoring
from k8slite.lab.objects.restore_plan import (
    Cluster,
    Contents,
    Create,
    Fill,
    NewClaim,
    plan,
    present_place,
)

LAYOUT = Layout(Path("/cluster"))
KEPT = KeptVolume(Origin(LAYOUT.volumes / "pvc-old", "ns", "data-db-0"), Path("/files"))
ENTRY = Entry(Path("/trash/abc123"), 0.0, "cleanup", None, (), [KEPT], 0)
RESTORED = "pvc-restored-abc123-0"
POD = {"containers": [{"name": "c"}]}
MOUNTING = POD | {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data-db-0"}}]}


def obj(kind, name, spec, version="v1", **metadata):
    metadata = {"name": name, "namespace": "ns", "uid": name, **metadata}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def bound(uid, directory="", name="data-db-0"):
    """A claim and its volume."""
    directory = directory or f"pvc-{uid}"
    spec = restoring.DEFAULT_CLAIM | {"volumeName": directory}
    claim = obj("PersistentVolumeClaim", name, spec, uid=uid)
    volume = volume_for(claim, {}, None, LocalVolumes(LAYOUT.volumes).source(directory))
    volume["metadata"] |= {"name": directory, "uid": directory}
    return [claim, volume]


def planned(objects, present, contents=(), mount_points=(), **options):
    found = {(KEPT.files, LAYOUT.volumes / name): state for name, state in dict(contents).items()}
    found[KEPT.files, KEPT.files] = Contents.SAME
    mounts = frozenset(LAYOUT.volumes / name for name in mount_points)
    return plan(ENTRY, objects, Cluster(LAYOUT, present, found, mounts), **options)


STATEFUL = {"template": {"spec": POD}, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]}
OWNED = {"ownerReferences": [{"uid": "db"}]}
WORKLOADS = {
    "StatefulSet": [obj("StatefulSet", "db", STATEFUL, "apps/v1")],
    "Deployment": [obj("Deployment", "db", {"template": {"spec": MOUNTING}}, "apps/v1")],
    "custom resource": [obj("Db", "db", {}, "a.io/v1"), obj("Pod", "db-0", MOUNTING, **OWNED)],
}


@pytest.mark.parametrize(
    ("uid", "contents", "replaces", "action"),
    [
        ("old", Contents.EMPTY, False, Fill),
        ("old", Contents.OTHER, False, NewClaim),
        ("old", Contents.OTHER, True, Fill),
        ("new", Contents.EMPTY, False, NewClaim),
        ("new", Contents.OTHER, True, Fill),
    ],
)
def test_in_place_means_the_volume_that_the_claim_has_now(uid, contents, replaces, action):
    states = {"pvc-old": Contents.EMPTY, f"pvc-{uid}": contents}
    [step] = planned([], bound(uid), states, replaces=replaces).volumes
    assert type(step) is action
    assert step.destination.directory.name == (f"pvc-{uid}" if action is Fill else RESTORED)
    assert step.result.note == "no workload uses claim ns/data-db-0-abc123" * (action is NewClaim)


@pytest.mark.parametrize("trouble", ["released", "deleting", "mount point"])
def test_a_volume_that_cannot_serve_the_claim_is_not_filled(trouble):
    claim, volume = bound("old")
    changes = {"released": {"uid": "new"}, "deleting": {"deletionTimestamp": "now"}}
    claim["metadata"] |= changes.get(trouble, {})
    mounts = ["pvc-old"] * (trouble == "mount point")
    [step] = planned([], [claim, volume], {"pvc-old": Contents.EMPTY}, mounts).volumes
    assert type(step) is NewClaim


@pytest.mark.parametrize("replaces", [False, True])
@pytest.mark.parametrize("kind", WORKLOADS)
def test_a_workload_is_refused_if_somebody_else_has_its_claims_name(kind, replaces):
    objects = [*bound("old"), *WORKLOADS[kind]]
    steps = planned(objects, bound("new"), {"pvc-new": Contents.OTHER}, replaces=replaces)
    assert steps.volumes[0].destination.name == "data-db-0-abc123"
    [refusal] = steps.objects
    assert refusal.outcome == "failed"
    assert "would start on claim ns/data-db-0" in refusal.detail

    steps = planned(objects, [])
    assert (steps.volumes[0].destination.name, steps.volumes[0].result.note) == ("data-db-0", "")
    assert [step.needs for step in steps.objects] == [{"ns/data-db-0"}]


def test_a_stateful_set_is_refused_for_the_claim_of_any_replica():
    objects = [*bound("old"), *WORKLOADS["StatefulSet"]]
    [refusal] = planned(objects, bound("x", name="data-db-1")).objects
    assert "ns/data-db-1" in refusal.detail
    assert type(planned(objects, bound("x", name="data-db-x")).objects[0]) is Create


def test_a_claim_without_kept_files_counts_only_if_it_was_restored_from_the_entry():
    static = obj("PersistentVolumeClaim", "data-db-1", {})
    objects = [*bound("old"), static, *WORKLOADS["StatefulSet"]]
    other = obj("PersistentVolumeClaim", "data-db-1", {}, uid="other")
    assert planned(objects, [other]).objects[-1].outcome == "failed"
    assert type(planned(objects, [restoring.marked(other, static)]).objects[-1]) is Create


def test_a_second_restore_replaces_changed_files_only_if_asked_to():
    arguments = bound("old"), bound("new", RESTORED), {RESTORED: Contents.OTHER}
    assert planned(*arguments).volumes[0].outcome == "skipped"
    [step] = planned(*arguments, replaces=True).volumes
    assert (step.destination.directory.name, step.is_needed) == (RESTORED, True)


@pytest.mark.parametrize(
    ("present", "contents", "directory"),
    [
        ([], Contents.SAME, RESTORED),
        ([], Contents.OTHER, f"{RESTORED}-2"),
        (bound("gone", RESTORED)[1:], Contents.SAME, f"{RESTORED}-2"),
    ],
)
def test_a_new_claim_reuses_only_a_directory_that_nobody_has_used(present, contents, directory):
    [step] = planned(bound("old"), present, {RESTORED: contents}).volumes
    assert [meta.name(manifest) for manifest in step.manifests] == ["data-db-0", directory]


@pytest.mark.parametrize(("node", "is_tied"), [("node-2", True), ("node-1", False)])
def test_a_volume_stays_tied_only_to_a_node_that_exists(node, is_tied):
    claim, volume = bound("old")
    term = {"matchExpressions": [{"key": "host", "operator": "In", "values": ["node-2"]}]}
    volume["spec"]["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    [step] = planned([claim, volume], [obj("Node", node, {}, labels={"host": node})]).volumes
    assert ("nodeAffinity" in step.manifests[1]["spec"]) == is_tied


def test_a_token_secret_follows_its_account_and_is_refused_without_one():
    annotations = {"kubernetes.io/service-account.name": "robot"}
    secret = obj("Secret", "t", {}, annotations=annotations)
    secret |= {"type": "kubernetes.io/service-account-token", "data": {"token": "old"}}
    account, token = planned([secret, obj("ServiceAccount", "robot", {})], []).objects
    assert (account.old["kind"], token.manifest["data"]) == ("ServiceAccount", {})
    assert planned([secret], []).objects[0].outcome == "failed"


def test_the_former_managers_get_their_fields_back_unless_they_have_written_since():
    def managed(*names):
        return {"metadata": {"managedFields": [{"manager": n, "time": t} for n, t in names]}}

    old = managed(("helm", 1), ("kubectl", 1))
    managers = restoring.managers_of(old, managed((restoring.MANAGER, 2), ("kubectl", 3)))
    assert managers == managed(("helm", 1), ("kubectl", 3))["metadata"]["managedFields"]


def running(name, spec=MOUNTING, phase="Running", **metadata):
    return obj("Pod", name, spec | {"nodeName": "n"}, **metadata) | {"status": {"phase": phase}}


def test_only_the_running_pods_with_the_volume_count_as_its_users():
    others = [running("done", phase="Failed"), running("far", namespace="b"), running("c", POD)]
    cluster = Cluster(LAYOUT, [running("db-0"), obj("Pod", "pending", MOUNTING), *others])
    assert list(map(meta.name, cluster.users_of(KEPT.origin))) == ["db-0"]
    cache = Origin(Path("/cache"), "ns", "cache", "db-0")
    assert list(map(meta.name, cluster.users_of(cache))) == ["db-0"]


@pytest.mark.parametrize(("policy", "is_filled"), [("Always", True), ("Never", False)])
def test_a_pod_that_would_not_restart_is_never_stopped(policy, is_filled):
    present = [*bound("old"), running("db-0", MOUNTING | {"restartPolicy": policy})]
    [step] = planned([], present, {"pvc-old": Contents.EMPTY}).volumes
    assert isinstance(step, Fill) == is_filled


@pytest.mark.parametrize(
    ("medium", "phase", "is_found"),
    [("", "Running", True), ("Memory", "Running", False), ("", "Failed", False)],
)
def test_an_empty_dir_returns_only_to_the_disk_of_a_pod_that_runs(medium, phase, is_found):
    pod = running("db-0", {"volumes": [{"name": "cache", "emptyDir": {"medium": medium}}]}, phase)
    place = present_place(Origin(Path("/gone"), "ns", "cache", "db-0"), Cluster(LAYOUT, [pod]))
    assert (place is not None) == is_found


def test_a_new_claim_resembles_the_present_one_and_names_its_own_volume():
    present = bound("old")
    present[0]["spec"]["storageClassName"] = "fast"
    [step] = planned([], present, {"pvc-old": Contents.OTHER}).volumes
    spec = step.manifests[0]["spec"]
    assert (spec["storageClassName"], spec["volumeName"]) == ("fast", RESTORED)


def test_a_claim_that_is_being_deleted_gets_no_files():
    claim, volume = bound("new", RESTORED)
    claim["metadata"]["deletionTimestamp"] = "now"
    [step] = planned(bound("old"), [claim, volume], {RESTORED: Contents.SAME}).volumes
    assert step.destination.name == "data-db-0-abc123"


def test_a_manifest_has_nothing_that_the_cluster_has_assigned():
    claim = bound("old")[0]
    claim["metadata"]["annotations"] = dict.fromkeys([*restoring.BINDING_ANNOTATIONS, "own"], "")
    manifest = restoring.manifest_of(claim)
    assert "volumeName" not in manifest["spec"]
    assert meta.annotations(manifest) == {"own": ""}
    for address, spec in (("10.0.0.1", {}), ("None", {"clusterIP": "None"})):
        assert restoring.manifest_of(obj("Service", "a", {"clusterIP": address}))["spec"] == spec


def test_webhooks_return_last_because_they_would_reject_the_other_objects():
    webhook = obj("ValidatingWebhookConfiguration", "a", {}, "admissionregistration.k8s.io/v1")
    objects = [obj("Secret", "a", {}), *WORKLOADS["Deployment"], obj("Db", "a", {}, "a.io/v1")]
    assert restoring.in_order([webhook, *reversed(objects)]) == [*objects, webhook]


@pytest.mark.parametrize(("uid", "keys"), [("a", ["ca.crt", "token"]), ("b", ["ca.crt"])])
def test_a_token_is_kept_only_while_its_account_exists(uid, keys):
    secret = obj("Secret", "t", {}, annotations={"kubernetes.io/service-account.uid": "a"})
    secret["data"] = {"ca.crt": "", "token": ""}
    assert list(restoring.token_for(secret, obj("ServiceAccount", uid, {}))["data"]) == keys
