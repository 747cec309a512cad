"""The rules by which a run's objects are told from those of others, and deleted."""

import copy
import itertools
import json
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from k8slite.api import meta
from k8slite.api.kinds import Kind, by_name
from k8slite.api.status import ApiError
from k8slite.apiserver.user import User
from k8slite.cluster.state import creation_log
from k8slite.cluster.state.layout import Layout
from k8slite.controllers.volume_provider import NAME
from k8slite.lab.objects.cleanup import RETENTION, Cleaner, describe_leftovers
from k8slite.lab.objects.cleanup_plan import ACCOUNT_NAME, RECLAIM_POLICY, Reason, plan_cleanup
from k8slite.lab.objects.ownership import ref_of
from k8slite.lab.objects.provenance import POD_UID, SNAPSHOTS, Provenance
from k8slite.lab.objects.removal import PROVISIONED_BY, Remover
from k8slite.lab.objects.replacement import RESTARTED_AT
from k8slite.lab.objects.volume_origins import origin_of
from k8slite.lab.suites.shared.rollback import is_restart_of

RUN = {"username": "admin", "groups": ["run"]}
USER = {"username": "admin", "groups": ["another-run"]}
CONTROLLER = {"username": "system:kube-controller-manager"}
OLDER = "older"
UNKNOWN = "unknown"
CUSTOM = {
    "toy": Kind("example.com", "v1", "Toy", "toys", namespaced=True),
    "snapshot": Kind(SNAPSHOTS, "v1", "VolumeSnapshot", "volumesnapshots", namespaced=True),
    "content": Kind(SNAPSHOTS, "v1", "VolumeSnapshotContent", "contents", namespaced=False),
}
DATABASE = {"volumeClaimTemplates": [{"metadata": {"name": "d"}}]}
LAYOUT = Layout(Path("/nonexistent"))
TOYS = {"group": "example.com", "names": {"kind": "Toy"}}


def token_of(pod):
    return {"username": "system:serviceaccount:kube-system:a", "extra": {POD_UID: [meta.uid(pod)]}}


def mounting(claim, **options):
    return {"volumes": [{"persistentVolumeClaim": {"claimName": claim, **options}}]}


class Cluster:
    """Objects with their origins. As a client, it records the requests that it gets."""

    def __init__(self):
        self.provenance = Provenance("run")
        self.now = {}
        self.kinds = {}
        self.requests = []
        self.kept = []
        """The names of the objects and the volumes that went to the trash."""
        self._uids = itertools.count()

    def add(self, creator, label, *owners, **spec):
        word, name = label.split("/")
        kind = CUSTOM.get(word) or by_name(word)
        metadata = {"name": name, "uid": f"u{next(self._uids)}", "resourceVersion": "7"}
        metadata |= {"namespace": "ns" * kind.namespaced, "generation": 1}
        metadata["creationTimestamp"] = "2030-01-01T00:00:05Z"
        metadata["ownerReferences"] = [{"uid": meta.uid(owner)} for owner in owners]
        obj = {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata}
        obj["spec"] = spec
        self.kinds[kind.group, kind.kind] = kind
        self.now[ref_of(obj)] = obj
        if creator == OLDER:
            self.provenance.before[ref_of(obj)] = obj
        elif creator != UNKNOWN:
            self.provenance.read([json.dumps({"version": 2, "user": creator, "object": obj})])
        return obj

    def volume(self, creator, claim, policy, driver=NAME):
        spec = {"claimRef": claim["metadata"], RECLAIM_POLICY: policy}
        spec["hostPath"] = {"path": str(LAYOUT.volumes / "volume")}
        volume = self.add(creator, "pv/volume", **spec)
        volume["metadata"]["annotations"] = {PROVISIONED_BY: driver}
        return volume

    def change(self, user, verb, obj):
        self.provenance.read(
            [json.dumps({"version": 2, "user": user, "verb": verb, "target": obj})]
        )
        if verb == "delete":
            del self.now[ref_of(obj)]

    def edit(self, obj, **fields):
        """Change an object without a record."""
        self.now[ref_of(obj)] = obj | fields
        return obj | fields

    def cleaner(self, is_on_node=lambda pod: False, **options):
        class Listing(Cleaner):
            async def inventory(_):
                return copy.deepcopy(self.now)

            async def _in_thread(_, work):  # the test's clock would jump meanwhile
                work()

        options |= {"kinds": self.kinds, "provenance": self.provenance, "new_records": list}
        return Listing(self, is_on_node, layout=LAYOUT, keeper=self, **options)

    def plan(self, keeps_retained=False, **options):
        return plan_cleanup(
            self.provenance,
            self.now,
            can_keep=lambda volume: origin_of(volume, LAYOUT) is not None,
            is_retained=self.cleaner(keeps_retained=keeps_retained)._is_retained,
            **options,
        )

    def keep_objects(self, objects):
        self.kept += map(meta.name, objects)

    def move_unused_volume(self, origin):
        self.kept.append(str(origin))

    def doomed(self, **options):
        return " ".join(map(meta.name, self.plan(**options).delete))

    async def delete(self, kind, name, namespace, **options):
        assert name in self.kept
        self.requests.append(SimpleNamespace(name=name, patch=None, **options))
        assert namespace == ("ns" if kind.namespaced else None)
        self.now = {ref: obj for ref, obj in self.now.items() if meta.uid(obj) != options["uid"]}

    async def patch(self, kind, name, namespace, patch):
        self.requests.append(SimpleNamespace(name=name, patch=patch))
        assert patch["metadata"].pop("resourceVersion") == "7"
        for key, fields in patch.items():
            self.now[kind.kind, namespace or "", name, kind.group][key] |= fields

    async def clean(self, **options):
        """Clean up for a second, and return whether that has ended."""
        cleaner = self.cleaner(**options)
        with trio.move_on_after(1) as limit:
            await cleaner.clean(*await cleaner.look())
        return not limit.cancelled_caught


@pytest.fixture
def cluster():
    return Cluster()


def test_proof_passes_through_controllers_and_deleted_pods_in_any_order(cluster):
    pod = cluster.add(CONTROLLER, "pod/gone", cluster.add(RUN, "rs/top"))
    toy = cluster.add(token_of(pod), "toy/by-pod")
    operator = token_of(cluster.add(OLDER, "pod/operator"))
    cluster.add(operator, "cm/for-toy", toy)
    cluster.add(operator, "cm/for-itself")
    cluster.add(USER, "cm/by-hand", toy)
    cluster.add(token_of(pod), "cm/for-both", toy, cluster.add(USER, "toy/theirs"))
    del cluster.now[ref_of(pod)]
    cluster.provenance.creations = dict(reversed(cluster.provenance.creations.items()))
    assert cluster.doomed() == "top by-pod for-toy"


def test_a_claim_is_the_runs_only_if_the_controller_created_it_for_the_runs_set(cluster):
    cluster.add(RUN, "sts/db", **DATABASE)
    claim = cluster.add(CONTROLLER, "pvc/d-db-0")
    cluster.volume(CONTROLLER, claim, "Retain")
    cluster.add(USER, "pvc/d-db-1")
    cluster.add(token_of(cluster.add(OLDER, "pod/a")), "pvc/d-db-2")
    cluster.add(CONTROLLER, "pvc/d-db-other-0")
    cluster.add(CONTROLLER, "cm/d-db-3")
    assert cluster.doomed() == "db d-db-0 volume"
    assert cluster.doomed(keeps_retained=True) == "db d-db-0"
    del cluster.now[ref_of(cluster.add(USER, "sts/db", **DATABASE))]
    assert cluster.doomed() == ""


def test_a_replacement_of_a_users_object_stays_with_its_dependents(cluster):
    cluster.add(OLDER, "rs/web")
    cluster.add(CONTROLLER, "pod/web", cluster.add(RUN, "rs/web"))
    assert cluster.doomed() == ""


def test_reusing_the_name_of_a_deleted_object_or_of_a_dependent_is_no_replacement(cluster):
    cluster.add(OLDER, "cm/ended")["metadata"]["deletionTimestamp"] = "2030"
    cluster.add(OLDER, "cm/child")
    cluster.add(CONTROLLER, "cm/child", cluster.add(RUN, "cm/ended"))
    assert cluster.doomed() == "ended child"


@pytest.mark.parametrize(
    ("ours", "our_spec", "theirs", "their_spec"),
    [
        ("ns/ns", {}, "cm/a", {}),
        ("crd/toys", TOYS, "toy/a", {}),
        ("svc/a", {}, "endpoints/a", {}),
        ("pvc/a", {}, "pod/b", mounting("a", readOnly=True)),
        ("pvc/d-db-0", {}, "sts/db", DATABASE),
        ("sa/a", {}, "deploy/b", {"template": {"spec": {"serviceAccountName": "a"}}}),
        ("pvc/a", {"volumeName": "b"}, "pv/b", {}),
        ("pvc/a", {}, "pv/b", {"claimRef": {"namespace": "ns", "name": "a"}}),
        ("pv/a", {}, "pvc/b", {"volumeName": "a"}),
        ("snapshot/a", {"source": {"volumeSnapshotContentName": "b"}}, "content/b", {}),
    ],
)
@pytest.mark.parametrize("creator", [OLDER, USER, UNKNOWN])
def test_an_object_stays_while_another_clients_object_needs_it(
    cluster, creator, ours, our_spec, theirs, their_spec
):
    obj = cluster.add(RUN, ours, **our_spec)
    assert cluster.plan().delete == [obj]
    other = cluster.add(creator, theirs, **their_spec)
    assert (cluster.doomed(), cluster.plan().kept[-1].needed_by) == ("", other)


def test_a_deleted_pod_of_the_user_protects_a_claim_with_its_volume_and_namespace(cluster):
    cluster.add(RUN, "ns/ns")
    claim = cluster.add(RUN, "pvc/a")
    cluster.volume(CONTROLLER, claim, "Delete")
    cluster.add(RUN, "pod/ours", **mounting("a"))
    del cluster.now[ref_of(cluster.add(USER, "pod/reader", **mounting("a", readOnly=True)))]
    assert (cluster.doomed(), cluster.plan().written_claims) == ("ns a volume ours", [])
    del cluster.now[ref_of(cluster.add(USER, "pod/writer", **mounting("a")))]
    assert (cluster.doomed(), cluster.plan().written_claims) == ("ours", [claim])


@pytest.mark.parametrize("phase", ["Released", "Failed"])
def test_automatic_objects_and_released_volumes_protect_nothing(cluster, phase):
    for label in ("ns/ns", "svc/web"):
        cluster.add(RUN, label)
    for label in ("endpoints/web", "sa/default", "cm/kube-root-ca.crt"):
        cluster.add(CONTROLLER, label)
    cluster.volume(OLDER, cluster.add(RUN, "pvc/a"), "Retain")["status"] = {"phase": phase}
    assert (cluster.doomed(), cluster.plan().kept) == ("ns web a", [])


def test_a_users_token_protects_its_service_account(cluster):
    cluster.add(RUN, "sa/a")
    cluster.add(USER, "secret/token")["metadata"]["annotations"] = {ACCOUNT_NAME: "a"}
    assert cluster.doomed() == ""


def test_an_upgrade_of_the_users_helm_release_stays_whole(cluster):
    cluster.add(OLDER, "secret/a1")
    for label in ("secret/a2", "secret/b1", "svc/added"):
        cluster.add(RUN, label)
    assert cluster.doomed() == "a2 b1 added"
    cluster.change(RUN, "update", cluster.now["Secret", "ns", "a1", ""])
    assert cluster.doomed() == ""


def test_whatever_may_contain_unlisted_objects_stays(cluster):
    cluster.add(RUN, "ns/empty")
    cluster.add(RUN, "crd/toys", **TOYS)
    cluster.add(RUN, "cm/a")
    assert cluster.doomed(unlisted={("example.com", "Toy")}) == "a"


def test_a_dependent_of_unknown_origin_keeps_its_owner_which_is_listed(cluster):
    cluster.add(UNKNOWN, "pod/a", cluster.add(RUN, "rs/web"))
    cluster.add(RUN, "ns/late")
    assert [kept.reason for kept in cluster.plan().kept] == [Reason.UNPROVEN, Reason.NEEDED]
    assert list(describe_leftovers(cluster.plan(), {}, "my config")) == [
        "kept replicaset/web (needed by pod/a). "
        "To inspect: kubectl get replicaset.apps/web -n ns --kubeconfig 'my config'",
        "kept namespace/late (the cleanup did not finish). "
        "To delete: kubectl delete --cascade=orphan namespace/late --kubeconfig 'my config'",
    ]


def test_no_printed_command_deletes_what_the_cleanup_has_spared(cluster):
    cluster.add(RUN, "ns/ns")
    cluster.add(USER, "secret/signing-key")
    assert list(describe_leftovers(cluster.plan(), {}, "config")) == [
        "kept secret/signing-key (created by another client). "
        "To inspect: kubectl get secret/signing-key -n ns --kubeconfig config",
        "kept namespace/ns (needed by secret/signing-key). "
        "To inspect: kubectl get namespace/ns --kubeconfig config",
    ]


def test_the_new_volume_of_an_older_claim_is_not_offered_for_deletion(cluster):
    cluster.volume(CONTROLLER, cluster.add(OLDER, "pvc/a"), "Delete")
    assert list(describe_leftovers(cluster.plan(), cluster.provenance.before, "")) == []


def audited(user=RUN, second=5, code=201, uri="/", verb="create", **target):
    return {
        "user": user,
        "verb": verb,
        "requestURI": uri,
        "objectRef": {"resource": "secrets", "namespace": "ns", "name": "a", **target},
        "responseStatus": {"code": code},
        "requestReceivedTimestamp": f"2030-01-01T00:00:0{second}.300000Z",
        "stageTimestamp": f"2030-01-01T00:00:0{second}.400000Z",
    }


@pytest.mark.parametrize(
    ("events", "doomed"),
    [
        ([audited()], "a"),
        ([audited(USER, second=4), audited()], "a"),
        ([audited(), audited(USER)], ""),
        ([audited(second=4), audited(second=6)], ""),
        ([audited(code=409), audited(uri="/?dryRun=All"), audited(subresource="token")], ""),
        ([audited(resource="configmaps"), audited(namespace="other"), audited(apiGroup="x")], ""),
        ([audited(resource="namespaces", name="b", namespace="b")], "b"),
    ],
)
def test_an_audit_event_without_a_uid_proves_only_an_unambiguous_creation(cluster, events, doomed):
    cluster.add(UNKNOWN, "secret/a")
    cluster.add(UNKNOWN, "ns/b")
    cluster.provenance.read([b'{"cut', *map(json.dumps, events)])
    cluster.provenance.identify(cluster.now, cluster.kinds)
    assert cluster.doomed() == doomed


def test_an_audit_event_with_a_body_proves_only_its_uid(cluster):
    event = audited() | {"responseObject": cluster.add(UNKNOWN, "secret/a")}
    cluster.provenance.read([json.dumps(event)])
    assert cluster.doomed() == "a"
    cluster.add(UNKNOWN, "secret/a")
    cluster.provenance.identify(cluster.now, cluster.kinds)
    assert cluster.doomed() == ""


def test_the_creation_log_omits_contents_and_ends_with_its_test(cluster, tmp_path):
    secret = cluster.add(UNKNOWN, "secret/a") | {"data": {"key": "sesame"}}
    secret["metadata"]["annotations"] = {"last-applied": "sesame"}
    (tmp_path / f"killed{creation_log.SUFFIX}").touch()
    with creation_log.open_log(tmp_path, "run") as log:
        creation_log.record(tmp_path, User("admin", groups=("run",)), secret)
        (tmp_path / "not-yet-locked").touch()
        creation_log.record(tmp_path, User("admin"), cluster.add(UNKNOWN, "cm/b"))
        (tmp_path / "not-yet-locked").unlink()
        text = log.read_bytes()
    cluster.provenance.read(text.splitlines())
    assert (cluster.doomed(), b"sesame" in text, list(tmp_path.iterdir())) == ("a", False, [])


async def test_deletions_are_ordered_conditional_and_never_cascade(cluster, autojump_clock):
    cluster.add(RUN, "pvc/shared")
    cluster.add(USER, "pod/reader", **mounting("shared", readOnly=True))
    for label in ("ns/empty", "pvc/claim", "pod/idle", "rs/web", "toy/toy"):
        cluster.add(RUN, label)
    cluster.add(RUN, "pod/writer", **mounting("shared"))
    assert await cluster.clean()
    assert [
        (r.name, r.propagation, r.grace_period_seconds, r.resource_version)
        for r in cluster.requests
    ] == [
        ("toy", "Orphan", None, None),
        ("web", "Orphan", None, None),
        ("idle", "Orphan", 1, None),
        ("idle", "Orphan", 0, None),
        ("writer", "Orphan", None, None),
        ("empty", "Background", None, None),
        ("claim", "Orphan", None, "7"),
    ]


async def test_a_claim_outlives_the_containers_of_the_run(cluster, autojump_clock):
    cluster.add(RUN, "pod/a")
    cluster.add(RUN, "pvc/claim")
    assert not await cluster.clean(is_on_node=lambda pod: True)
    assert cluster.doomed() == "claim"


@pytest.mark.parametrize("label", ["ns/empty", "rs/web"])
async def test_an_owner_stays_until_its_custom_dependent_is_released(
    cluster, label, autojump_clock
):
    async def conflict(*_):
        raise ApiError(409, "Conflict", "")

    other = cluster.add(OLDER, "cm/other")
    toy = cluster.add(USER, "toy/a", cluster.add(RUN, label), other)
    cluster.patch = conflict
    assert (await cluster.clean(), cluster.requests) == (False, [])
    del cluster.patch
    assert await cluster.clean()
    assert toy["metadata"]["ownerReferences"] == [{"uid": meta.uid(other)}]


async def test_a_stateful_set_stays_until_its_controller_retains_claims(cluster, autojump_clock):
    database = cluster.add(RUN, "sts/db", **{RETENTION: {"whenDeleted": "Delete"}})
    assert not await cluster.clean()
    assert database["spec"][RETENTION] == {"whenDeleted": "Retain", "whenScaled": "Retain"}
    database["status"] = {"observedGeneration": 1}
    assert await cluster.clean()


async def test_data_that_a_manifest_attached_is_retained_first(cluster, autojump_clock):
    cluster.volume(RUN, cluster.add(RUN, "pvc/claim"), "Delete")
    cluster.add(RUN, "content/content", deletionPolicy="Delete")
    assert await cluster.clean()
    patches = [request.patch["spec"] for request in cluster.requests[:2]]
    assert patches == [{RECLAIM_POLICY: "Retain"}, {"deletionPolicy": "Retain"}]


def test_a_rollback_spares_the_revisions_of_the_users_edits(cluster):
    web = cluster.add(OLDER, "deploy/web", template={"metadata": {}, "spec": {"image": 1}})
    metadata = {"annotations": {RESTARTED_AT: "now"}, "labels": {"pod-template-hash": "a"}}
    for image, is_restart in ((1, True), (2, False)):
        template = {"metadata": metadata, "spec": {"image": image}}
        revision = cluster.add(CONTROLLER, "rs/web", web, template=template)
        assert is_restart_of(revision, web) == is_restart


async def test_only_the_collector_releases_a_pod_that_would_be_adopted_again(
    cluster, autojump_clock
):
    cluster.add(USER, "pod/adopted", cluster.add(RUN, "rs/web"))
    cluster.add(USER, "cm/released", cluster.add(RUN, "ns/empty"))
    assert await cluster.clean()
    assert [request.name for request in cluster.requests if request.patch] == ["released"]


async def test_the_inventory_has_every_kind_that_can_be_listed_and_deleted():
    async def discover(*_, **__):
        verbs = {"Toy": ["list", "delete"], "Metric": ["list"], "Event": ["list", "delete"]}
        resources = [
            {"resource": k, "responseKind": {"kind": k}, "scope": "Cluster", "verbs": verbs[k]}
            for k in verbs
        ]
        group = {"metadata": {}, "versions": [{"version": "v1", "resources": resources}]}
        return SimpleNamespace(status=200, body=json.dumps({"items": [group]}))

    async def list_one(kind):
        return SimpleNamespace(items=[{"apiVersion": "v1", "kind": kind.kind, "metadata": {}}])

    remover = Remover(SimpleNamespace(raw=discover, list=list_one), lambda pod: False)
    assert [ref.kind for ref in await remover.inventory()] == ["Toy"]


def test_a_snapshot_content_belongs_to_whoever_created_its_snapshot(cluster):
    for creator, name in ((RUN, "ours"), (USER, "theirs")):
        snapshot = cluster.add(creator, f"snapshot/{name}", source={})
        spec = {"volumeSnapshotRef": snapshot["metadata"], "driver": NAME, "source": {}}
        cluster.add(CONTROLLER, f"content/of-{name}", **spec)
    assert cluster.doomed() == "ours of-ours"
    cluster.now["VolumeSnapshotContent", "", "of-ours", SNAPSHOTS]["spec"]["driver"] = "other"
    assert cluster.doomed() == ""


async def test_a_kind_that_can_be_listed_again_protects_no_namespace(cluster, autojump_clock):
    cluster.add(RUN, "ns/empty")
    assert await cluster.clean(unlisted={("example.com", "Toy")})
    assert cluster.now == {}
