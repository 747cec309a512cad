"""In random clusters whose history is known, exactly the run's objects count as the run's."""

import random
from collections import Counter

import orjson
import pytest

from k8slite.api import meta
from k8slite.api.kinds import KIND
from k8slite.cluster.state.creation_log import POD_UID
from k8slite.lab.objects.ownership import Footprint, first_change, ref_of
from k8slite.lab.objects.provenance import Provenance

RUN = {"username": "admin", "groups": ["system:masters", "run-1"]}
OTHERS = [{"username": "admin", "groups": ["system:masters", "run-2"]}, {"username": "alice"}]
CONTROLLERS = [
    {"username": "system:kube-controller-manager"},
    {"username": "system:serviceaccount:kube-system:job-controller"},
    {"username": "k8slite:cloud-controller-manager"},
]
KINDS = {("", kind.kind): kind for kind in map(KIND.get, ("pods", "configmaps", "namespaces"))}


def new(kind, name, namespace="a", owners=(), **spec):
    metadata = {"name": name, "namespace": namespace, "uid": f"{kind}/{namespace}/{name}"}
    metadata["ownerReferences"] = [
        {"apiVersion": owner["apiVersion"], "kind": owner["kind"], **owner["metadata"]}
        for owner in owners
    ]
    version = "apps/v1" if kind == "StatefulSet" else "v1"
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def of_kind(kind, objects):
    return [obj for obj in objects if obj["kind"] == kind]


def draw_object(rng, number, existing):
    """Return a new object, the objects that it refers to, and the StatefulSet that names it."""
    namespace = rng.choice("ab")
    near = [obj for obj in existing if meta.namespace(obj) == namespace]
    claims, sets = of_kind("PersistentVolumeClaim", existing), of_kind("StatefulSet", existing)
    match rng.choice(["Pod", "Pod", "StatefulSet", "claim", "volume"]):
        case "StatefulSet":
            templates = [{"metadata": {"name": "d"}}]
            name = f"s{number}"
            return new("StatefulSet", name, namespace, volumeClaimTemplates=templates), [], []
        case "claim" if sets:
            parent, suffix = rng.choice(sets), rng.choice(["", "", "-copy"])
            name = f"d-{meta.name(parent)}-{number}{suffix}"
            is_named = parent in near and not suffix
            return new("PersistentVolumeClaim", name, namespace), [], [parent] * is_named
        case "volume" if claims:
            claim = rng.choice(claims)
            return (
                new("PersistentVolume", f"v{number}", "", claimRef=claim["metadata"]),
                [claim],
                [],
            )
    owners = rng.sample(near, min(len(near), rng.choice([0, 1, 1, 2])))
    return new("Pod", f"p{number}", namespace, owners), owners, []


def inventory(objects):
    return {ref_of(obj): obj for obj in objects}


def audit_event(user, obj, verb="create", code=201, uri="/", **target):
    target = {"resource": "pods", "namespace": "a", "name": meta.name(obj), **target}
    event = {"user": user, "verb": verb, "objectRef": target, "requestURI": uri}
    return event | {"responseStatus": {"code": code}, "responseObject": obj}


@pytest.mark.parametrize("log", ["creation", "audit"])
def test_an_object_is_the_runs_only_if_all_its_causes_are(log):
    seen = Counter()
    for seed in range(60):
        rng, objects, ours, entries = random.Random(seed), [], set(), []
        for number in range(30):
            obj, causes, sets = draw_object(rng, number, objects)
            pod = rng.choice(of_kind("Pod", objects) or [None])
            author = rng.choice(["run", "run", "other", "controller", "controller", "pod"])
            objects.append(obj)
            if number < 4 or (author == "pod" and not pod):
                continue  # older than the run
            if author == "pod":  # its account may look like that of a controller
                user = {**CONTROLLERS[1], "extra": {POD_UID: [meta.uid(pod)]}}
                causes = causes or [pod]
            elif author == "controller":
                user, causes = rng.choice(CONTROLLERS), [*causes, *sets]
            else:
                user, causes = RUN if author == "run" else rng.choice(OTHERS), []
            is_ours = author == "run" or (causes and ours.issuperset(map(meta.uid, causes)))
            ours.update([meta.uid(obj)] * bool(is_ours))
            seen[author, obj["kind"], bool(is_ours)] += 1
            entry = {"user": user, "object": obj, "version": 2}
            entries.append(entry if log == "creation" else audit_event(user, obj))
            entries.append(audit_event(RUN, obj, uri="/?dryRun=All"))
            entries.append(audit_event(RUN, obj, subresource="binding"))
            entries.append(audit_event(RUN, obj, "patch", 200))
        lines = [orjson.dumps(entry) for entry in entries]
        lines += [line[:-9] for line in lines[:3]]
        created = {meta.uid(e.get("object") or e["responseObject"]) for e in entries}
        provenance = Provenance(
            "run-1", inventory(o for o in objects if meta.uid(o) not in created)
        )
        provenance.read(rng.sample(lines, len(lines)))
        assert provenance.created_by_run() == ours, seed
    for kind in ("Pod", "PersistentVolumeClaim", "PersistentVolume"):
        for author in ("controller", "pod"):
            assert min(seen[author, kind, True], seen[author, kind, False]) > 0


def test_a_creation_without_a_uid_counts_only_if_one_client_made_it_at_that_time():
    outcomes = Counter()
    for seed in range(200):
        rng, pod = random.Random(seed), new("Pod", "p")
        pod["metadata"]["creationTimestamp"] = "2030-01-01T00:00:10Z"
        provenance, authors, anyone = Provenance("run-1"), [], []
        for _ in range(rng.randint(1, 2)):
            user, code = rng.choice([RUN, RUN, OTHERS[0]]), rng.choice([201, 201, 409])
            began, ended = rng.choice([(8.5, 9.9), (9.5, 10.1), (10.5, 10.6), (11.0, 11.1)])
            event = audit_event(user, pod, code=code)
            del event["responseObject"]
            event["requestReceivedTimestamp"] = f"2030-01-01T00:00:{began:09.6f}Z"
            event["stageTimestamp"] = f"2030-01-01T00:00:{ended:09.6f}Z"
            provenance.read([orjson.dumps(event)])
            anyone += [user] * (code == 201)
            authors += [user] * (code == 201 and 9 < began < 11)
        provenance.identify(inventory([pod]), KINDS)
        ours = provenance.created_by_run()
        assert bool(ours) == (bool(authors) and OTHERS[0] not in authors), seed
        assert bool(provenance.names_of_run(ours)) == (bool(anyone) and OTHERS[0] not in anyone)
        outcomes[bool(ours)] += 1
    assert min(outcomes[True], outcomes[False]) > 20


@pytest.mark.parametrize("code", [200, 400, 500])
@pytest.mark.parametrize(
    ("verb", "subresource", "kind"),
    [
        *[(verb, "", "write") for verb in ("update", "patch", "delete", "deletecollection")],
        *[("create", name, "write") for name in ("eviction", "binding")],
        *[(verb, name, "") for verb in ("get", "create") for name in ("exec", "attach")],
        *[("get", "", ""), ("get", "log", ""), ("create", "token", ""), ("create", "", "")],
    ],
)
def test_an_audit_event_is_a_change_if_it_may_have_written(verb, subresource, kind, code):
    pod, provenance = new("Pod", "p"), Provenance("run-1")
    target = {"subresource": subresource} if subresource else {}
    provenance.read([orjson.dumps(audit_event(RUN, pod, verb, code, **target))])
    provenance.identify({}, KINDS)
    found = [(c.ref, c.has_failed, c.result) for c in provenance.changes]
    result = pod if (verb, code) == ("patch", 200) else None
    assert found == [(ref_of(pod), code != 200, result)] * bool(kind)


def test_one_server_that_logs_no_changes_makes_the_changes_incomplete():
    for versions in ([2, 2], [2, None], [None, 2]):
        provenance, entry = Provenance("run-1"), {"user": RUN, "object": new("Pod", "p")}
        provenance.read(orjson.dumps(entry | ({"version": v} if v else {})) for v in versions)
        assert provenance.records_changes == all(versions)


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_new_object_is_in_the_footprint_unless_an_owner_is_not(is_shared):
    outcomes = Counter()
    for seed in range(100):
        rng, objects, manifests, ours = random.Random(seed), [], [], []
        for number in range(25):
            obj, owners, sets = draw_object(rng, number, objects)
            objects.append(obj)
            is_named = rng.random() < 0.2
            manifests += [obj] * is_named
            above = [owner in ours for owner in (*owners, *sets)]
            is_ours = number >= 6 and (is_named or (all(above) if above else not is_shared))
            ours += [obj] * is_ours
            outcomes[len(set(above)), is_ours] += 1
        footprint = Footprint(inventory(objects[:6]), is_shared, manifests)
        found = footprint.objects_in(inventory(rng.sample(objects, len(objects))))
        assert sorted(map(meta.uid, found)) == sorted(map(meta.uid, ours)), seed
        left = [obj for obj in objects if rng.random() < 0.5]  # owners may be deleted first
        assert footprint.objects_in(inventory(left)) == [obj for obj in left if obj in ours]
    assert len(outcomes) == 6


@pytest.mark.parametrize("is_older", [False, True])
def test_objects_without_owner_references_follow_what_they_stand_for(is_older):
    service, volume = new("Service", "web"), new("PersistentVolume", "v", "")
    pod = new("Pod", "p", volumes=[{"persistentVolumeClaim": {"claimName": "a.b"}}, {}])
    attachment = new("VolumeAttachment", "va", "", source={"persistentVolumeName": "v"})
    attachment["apiVersion"] = "storage.k8s.io/v1"
    owners = [service, volume, pod]
    followers = [new("Endpoints", "web"), attachment, new("PersistentVolumeClaim", "a.b")]
    unrelated = [new("PersistentVolumeClaim", "a-b"), new("PersistentVolumeClaim", "a.b", "b")]
    footprint = Footprint(inventory(owners * is_older))
    found = footprint.objects_in(inventory([*owners, *followers, *unrelated]))
    assert found == (unrelated if is_older else [*owners, *followers, *unrelated])


@pytest.mark.parametrize("field", ["labels", "annotations"])
def test_a_label_or_annotation_is_a_change_but_not_on_objects_that_always_change(field):
    for kind, namespace, is_change in [
        ("ConfigMap", "a", True),
        ("Lease", "a", False),
        ("ConfigMap", "k8slite-load-1", False),
    ]:
        old, changed = new(kind, "x", namespace), new(kind, "x", namespace)
        changed["metadata"][field] = {"a": "b"}
        assert bool(first_change(inventory([old]), inventory([changed]))) == is_change


@pytest.mark.parametrize("had_older_set", [False, True])
def test_a_claim_is_not_the_runs_if_an_older_set_of_that_name_may_have_caused_it(had_older_set):
    older, own = (
        new("StatefulSet", "db", volumeClaimTemplates=[{"metadata": {"name": "d"}}])
        for _ in range(2)
    )
    older["metadata"]["uid"] = "older"
    claim = new("PersistentVolumeClaim", "d-db-0")
    provenance = Provenance("run-1", inventory([older] * had_older_set))
    entries = [{"user": CONTROLLERS[0], "object": claim}, {"user": RUN, "object": own}]
    provenance.read(map(orjson.dumps, entries))
    assert (meta.uid(claim) in provenance.created_by_run()) != had_older_set


@pytest.mark.parametrize("is_read_only", [False, True])
def test_the_run_inherits_an_older_claim_only_by_writing_to_it(is_read_only):
    claim = new("PersistentVolumeClaim", "data")
    source = {"claimName": "data", "readOnly": is_read_only}
    pod = new("Pod", "p", volumes=[{"persistentVolumeClaim": source}])
    inherited = Footprint(inventory([claim])).inherited_claims(inventory([claim, pod]))
    assert inherited == ([] if is_read_only else [claim])
