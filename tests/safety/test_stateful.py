"""A StatefulSet takes down no more pods than allowed, and deletes claims only by its policy."""

from itertools import product

import pytest

from k8slite.api.kinds import CONTROLLER_REVISIONS, PODS, STATEFUL_SETS
from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS as CLAIMS
from k8slite.api.meta import format_time, labels, name, owner_reference
from k8slite.controllers.workloads import stateful_claims as claims
from k8slite.controllers.workloads import stateful_plan as planning
from k8slite.controllers.workloads.history import HASH_LABEL
from k8slite.controllers.workloads.statefulset import run_statefulset_controller
from tests.k8slite.controllers import objects
from tests.safety.controllers import DELETING, with_metadata

NOW = 2_000_000_000
PARALLEL = {"podManagementPolicy": "Parallel"}
ON_DELETE = {"updateStrategy": {"type": "OnDelete"}}
OLD = objects.TEMPLATE | {"spec": {"containers": [{"name": "c", "image": "old"}]}}


def rolling(**options):
    return {"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": options}}


def retention(scaled, deleted):
    return {"persistentVolumeClaimRetentionPolicy": {"whenScaled": scaled, "whenDeleted": deleted}}


def stateful_set(replicas=3, **spec):
    templates = [{"metadata": {"name": own}, "spec": {"volumeMode": own}} for own in ("a", "b")]
    made = objects.replica_set("db", replicas, volumeClaimTemplates=templates, **spec)
    return made | {"kind": "StatefulSet", "status": {"currentRevision": "db-old"}}


def pods_of(owner, states):
    """One letter for each ordinal. Capitals are outdated.

    a: available, y: ready too briefly, u: unready, p: pending, t: terminating, f: failed,
    g: failed and terminating, -: missing
    """
    pods = []
    for number, letter in enumerate(states, planning.start_of(owner)):
        state = letter.lower()
        pod = objects.pod(
            f"db-{number}",
            ready=state in "ayt",
            phase={"f": "Failed", "g": "Failed", "p": "Pending"}.get(state, "Running"),
            terminating=state in "tg",
            since=format_time(NOW - (9 if state == "y" else 10 + number % 2)),
            ownerReferences=[owner_reference(STATEFUL_SETS, owner)],
        )
        revision = "db-old" if letter.isupper() else planning.update_revision(owner)
        pod["metadata"]["labels"] |= {HASH_LABEL: revision, planning.POD_NAME: name(pod)}
        if state != "-":
            pods.append(pod)
    return pods


def plan(owner, states):
    return planning.plan(owner, pods_of(owner, states), {"db-old": OLD}, NOW)


TWO_AT_ONCE = {
    "AAA": "-2 -1", "AAa": "-1 -0", "AAu": "-1", "AAy": "-1", "AAT": "-1", "Auu": "", "UAu": "-0",
    "UAA": "-2 -0", "-AA": "-2 +0", "AAAa": "-3 -2 -1", "AA-": "+2",
}  # fmt: skip
STEPS = {
    "ordered": ({}, {
        "": "+0", "a-a": "+1", "u": "", "y": "", "t": "", "p": "", "af": "-1", "ag": "", "uf": "",
        "aaa": "", "aaaaa": "-4", "uaaa": "", "aaaat": "", "aaaau": "-4", "aaaua": "-4",
        "aaauu": "", "aaatu": "", "aaayy": "", "aaaauu": "", "aaauau": "", "aaaaau": "-5",
        "aaauaa": "-5", "AAA": "-2", "AAa": "-1", "Aaa": "-0", "AAy": "", "UAA": "", "AAAA": "-3",
    }),
    "parallel": (PARALLEL, {
        "": "+0 +1 +2", "uf": "-1 +2", "uaaata": "-5 -3", "AAA": "-2", "AAT": "", "AAt": "",
        "AAy": "", "AAu": "", "AA-": "+2", "AAU": "-2",
    }),
    "on delete": (ON_DELETE, {"AAA": "", "A-A": "+1"}),
    "partition": (rolling(partition=2), {"AAA": "-2", "AAa": ""}),
    "two at once": (PARALLEL | rolling(maxUnavailable=2), TWO_AT_ONCE),
    "rounded down": (PARALLEL | rolling(maxUnavailable="99%"), TWO_AT_ONCE),
    "at least one": (rolling(maxUnavailable="1%"), {"AAA": "-2"}),
    "all at once": (rolling(maxUnavailable="100%"), {"AAA": "-2 -1 -0"}),
    "all above": (rolling(maxUnavailable=3, partition=1), {"AAA": "-2 -1"}),
    "over budget": (PARALLEL | rolling(maxUnavailable=2) | {"replicas": 4}, {"Auuu": ""}),
}  # fmt: skip


@pytest.mark.parametrize("start", [0, 3])
@pytest.mark.parametrize(("spec", "cases"), STEPS.values(), ids=STEPS)
def test_pods_are_created_and_deleted_in_order_and_within_the_budget(spec, cases, start):
    owner = stateful_set(minReadySeconds=10, ordinals={"start": start}, **spec)
    for states, expected in cases.items():
        planned = plan(owner, states)
        steps = [f"-{int(action.name[3:]) - start}" for action in planned.deletions]
        steps += [f"+{int(name(action.obj)[3:]) - start}" for action in planned.creations]
        assert " ".join(steps) == expected, states
        assert all(action.uid == f"uid-of-{action.name}" for action in planned.deletions)
        assert planned.again == (1 if "y" in states[:3] else None)
        assert plan(with_metadata(owner, **DELETING), states) == planning.StatefulPlan()


@pytest.mark.parametrize("start", [0, 3])
def test_a_recreated_pod_keeps_its_claims_and_below_the_partition_its_revision(start):
    template = objects.TEMPLATE | {"spec": {"volumes": [{"name": "a"}, {"name": "other"}]}}
    spec = PARALLEL | rolling(partition=1) | {"ordinals": {"start": start}}
    owner = stateful_set(serviceName="all", template=template, **spec)
    old, *new = (action.obj for action in plan(owner, "").creations)
    assert (labels(old)[HASH_LABEL], old["spec"]["containers"][0]["image"]) == ("db-old", "old")
    for pod in new:
        assert labels(pod)[HASH_LABEL] == planning.update_revision(owner)
        assert (pod["spec"]["hostname"], pod["spec"]["subdomain"]) == (name(pod), "all")
        sources = [volume.get("persistentVolumeClaim") for volume in pod["spec"]["volumes"]]
        assert [*filter(None, sources)] == [{"claimName": f"{own}-{name(pod)}"} for own in "ab"]
        assert len(sources) == 3
    without_history = planning.plan(owner, [], {}, NOW).creations[0].obj
    assert labels(without_history)[HASH_LABEL] == planning.update_revision(owner)


def test_claims_are_created_for_missing_and_pending_pods_only():
    owner = stateful_set(4, **PARALLEL)
    pods = pods_of(owner, "ap-p")
    pods[-1]["metadata"] |= DELETING
    made = [action.obj for action in planning.plan(owner, pods, {}, NOW).claims]
    assert [*map(name, made)] == ["a-db-1", "b-db-1", "a-db-2", "b-db-2"]
    assert [claim["spec"]["volumeMode"] for claim in made] == [*"abab"]
    assert labels(made[0]) == {"app": "web"}


@pytest.mark.parametrize(
    ("spec", "states", "counts", "is_complete"),
    [
        ({}, "aaa", [3, 3, 3, 3, 3], True),
        (ON_DELETE, "aaa", [3, 3, 3, 0, 3], False),
        ({}, "Aya", [3, 3, 2, 1, 2], False),
        ({}, "aau", [3, 2, 2, 0, 3], False),
        ({}, "Tat", [3, 3, 3, 0, 1], False),
        ({}, "aa", [2, 2, 2, 0, 2], False),
        ({}, "aaaa", [4, 4, 4, 0, 4], False),
        ({}, "aaau", [4, 3, 3, 0, 4], False),
    ],
)
def test_a_revision_becomes_current_only_when_all_pods_run_it(spec, states, counts, is_complete):
    owner = stateful_set(minReadySeconds=10, **spec)
    strangers = [objects.pod(own) for own in ("db-x", "da-0", "db-0-0")]
    status = planning.status_of(owner, [*pods_of(owner, states), *strangers], NOW)
    fields = ["replicas", *(f"{w}Replicas" for w in ("ready", "available", "current", "updated"))]
    assert [status.get(field, 0) for field in fields] == counts
    assert (status["currentRevision"] != "db-old") == is_complete


@pytest.mark.parametrize(("scaled", "deleted"), [*product([None, "Retain", "Delete"], repeat=2)])
def test_a_claims_owner_follows_both_policies_whatever_owned_it_before(scaled, deleted):
    owner = stateful_set(**retention(scaled, deleted))
    pod = objects.pod("db-1")
    by_set = owner_reference(STATEFUL_SETS, owner)
    by_pod = owner_reference(PODS, pod)
    usual = [by_set] if deleted == "Delete" else []
    assert claims.claims_of(owner, 1)[0].obj["metadata"].get("ownerReferences", []) == usual
    weak = {"controller": False}
    ours = [[], [by_set], [by_pod], [by_pod | {"uid": "former"}], [by_set | weak]]
    lookalikes = [{"name": "db-0"}, {"name": "db-2"}, {"kind": "Job"}, {"kind": "Secret"}]
    bystanders = [by_pod | weak | {"uid": str(other)} | other for other in lookalikes]
    rival = [by_set | {"uid": "of an earlier StatefulSet"}]
    for before, others, numbers in product(ours, [[], bystanders, rival], [(0, 2), (0, 1), (2, 4)]):
        is_condemned = scaled == "Delete" and numbers != (0, 2)
        wanted = [] if others is rival else [by_pod] if is_condemned else usual
        metadata = objects.meta_of("b-db-1", ownerReferences=others + before, resourceVersion="4")
        cache = {"n/b-db-1": {"metadata": metadata}}
        actions = claims.plan_owners(owner, [(1, pod)], range(*numbers), cache.get)
        patch = {"uid": metadata["uid"], "resourceVersion": "4", "ownerReferences": others + wanted}
        assert [a.patch["metadata"] for a in actions] == ([] if before == wanted else [patch])
        metadata |= DELETING
        assert claims.plan_owners(owner, [(1, pod)], range(*numbers), cache.get) == []


@pytest.mark.parametrize("key", ["n/b-db-12", "m/b-db-1", "o/b-db-1", "n/b-db-x", "n/b-db-1-1"])
def test_a_claim_is_recognized_by_its_namespace_and_whole_name(key):
    claim = {"metadata": {"namespace": key[0], "name": key[2:]}}
    assert claims.is_claim_of(stateful_set(), claim) == (key == "n/b-db-12")


def populate(api, states, replicas, **spec):
    owner = api.add(STATEFUL_SETS, stateful_set(replicas, **spec))
    for pod in pods_of(owner, states):
        api.add(PODS, pod)
        for own in "ab":
            api.add(CLAIMS, {"metadata": objects.meta_of(f"{own}-{name(pod)}")})


def claim_owners(api):
    return [r["name"] for c in api.all(CLAIMS) for r in c["metadata"].get("ownerReferences", ())]


@pytest.mark.parametrize("kind", [PODS, CLAIMS, CONTROLLER_REVISIONS], ids=lambda kind: kind.plural)
async def test_nothing_is_written_until_every_cache_is_filled(api, kind, autojump_clock):
    populate(api, "a", 0)
    api.refuse("list", kind)
    await api.start(run_statefulset_controller)
    assert api.log == []


@pytest.mark.parametrize(("states", "replicas", "verb"), [("", 1, "create"), ("aa", 1, "patch")])
async def test_a_pod_is_created_or_deleted_only_after_its_claims_are_ready(
    api, states, replicas, verb, autojump_clock
):
    populate(api, states, replicas, **retention("Delete", "Retain"))
    before = api.all(PODS)
    api.refuse(verb, CLAIMS)
    await api.start(run_statefulset_controller)
    assert api.all(PODS) == before
    assert api.read(STATEFUL_SETS, "n/db")["status"]["replicas"] == len(states)
    api.fault = None
    await api.settle()
    assert api.all(PODS) != before
    assert claim_owners(api) == ["db-1"] * len(states)


async def test_only_the_pod_of_a_terminating_claim_waits_for_a_new_claim(api, autojump_clock):
    populate(api, "", 3, **PARALLEL)
    api.add(CLAIMS, {"metadata": objects.meta_of("b-db-1", **DELETING)})
    await api.start(run_statefulset_controller)
    assert (api.names(PODS), len(api.all(CLAIMS))) == (["db-0", "db-2"], 6)
    assert "FailedCreate" in api.reasons()
    api.remove(CLAIMS, "n/b-db-1")
    await api.settle()
    assert (len(api.all(PODS)), len(api.all(CLAIMS))) == (3, 6)


async def test_a_claim_that_the_cache_lacks_is_reused(api, autojump_clock):
    await api.start(run_statefulset_controller)
    api.freeze(CLAIMS)
    claim = api.add(CLAIMS, {"metadata": objects.meta_of("a-db-0")})
    populate(api, "", 1)
    await api.settle()
    assert (api.names(PODS), api.read(CLAIMS, "n/a-db-0")) == (["db-0"], claim)


async def test_a_claim_is_owned_again_unless_its_set_is_being_deleted(api, autojump_clock):
    populate(api, "a", 1, **retention("Retain", "Delete"))
    await api.start(run_statefulset_controller)
    for owners in (["db", "db"], ["db"]):
        api.change(CLAIMS, "n/a-db-0", lambda claim: claim["metadata"].pop("ownerReferences"))
        await api.settle()
        assert claim_owners(api) == owners
        api.change(STATEFUL_SETS, "n/db", lambda owner: owner["metadata"].update(DELETING))
        await api.settle()


async def test_the_current_revision_outlives_its_pods_and_the_history_limit(api, autojump_clock):
    spec = {"template": OLD, "revisionHistoryLimit": 0} | rolling(partition=1)
    populate(api, "a", 1, **spec)
    await api.start(run_statefulset_controller)
    api.change(STATEFUL_SETS, "n/db", lambda owner: owner["spec"].update(template=objects.TEMPLATE))
    for _ in range(2):
        api.set_status(PODS, "n/db-0", phase="Failed")
        await api.settle()
        (pod,) = api.all(PODS)
        assert (pod["status"]["phase"], pod["spec"]["containers"][0]["image"]) == ("Pending", "old")


@pytest.mark.parametrize(
    ("spec", "states", "expected"), [({}, "aua", ["db-0"]), (PARALLEL, "uta", ["db-0", "db-2"])]
)
@pytest.mark.parametrize("wrong", ["a", "z"])
def test_a_pod_gets_its_name_label_back_in_its_turn(spec, states, expected, wrong):
    owner = stateful_set(**spec)
    assert plan(owner, states).notes == []
    pods = pods_of(owner, states)
    for pod in pods:
        labels(pod)[planning.POD_NAME] = wrong
    patches = planning.plan(owner, pods, {}, NOW).notes[::2]
    assert [labels(action.patch)[planning.POD_NAME] for action in patches] == expected


@pytest.mark.parametrize("spec", [{}, PARALLEL | rolling(maxUnavailable=2)])
def test_without_min_ready_seconds_a_pod_is_available_as_soon_as_it_is_ready(spec):
    owner = stateful_set(**spec)
    for states, first in (("Yyy", "db-0"), ("yyyyy", "db-4")):
        pods = pods_of(owner, states)
        for now in (NOW - 9, NOW - 20):  # The node's clock may be ahead.
            assert planning.plan(owner, pods, {}, now).deletions[0].name == first
            assert planning.status_of(owner, pods, now)["availableReplicas"] == len(states)


@pytest.mark.parametrize("has_controller", [False, True])
def test_a_claim_keeps_its_templates_metadata_and_has_one_controller(has_controller):
    owner = stateful_set(**retention("Retain", "Delete"))
    kept = {"annotations": {"a": "b"}, "finalizers": ["c"]}
    others = [{"uid": "other", "controller": has_controller}]
    template = owner["spec"]["volumeClaimTemplates"][0]["metadata"]
    template |= kept | {"ownerReferences": others, "resourceVersion": "1"}
    metadata = claims.claims_of(owner, 0)[0].obj["metadata"]
    assert (metadata.items() >= kept.items(), "resourceVersion" in metadata) == (True, False)
    ours = [] if has_controller else [owner_reference(STATEFUL_SETS, owner)]
    assert metadata["ownerReferences"] == others + ours


def test_a_set_that_selects_by_expressions_gets_its_claims():
    owner = stateful_set()
    owner["spec"]["selector"] = {"matchExpressions": [{"key": "app", "operator": "Exists"}]}
    assert [name(action.obj) for action in claims.claims_of(owner, 0)] == ["a-db-0", "b-db-0"]


def test_a_set_without_optional_fields_has_one_pod_and_no_claims():
    owner = objects.replica_set("db")
    del owner["spec"]["replicas"]
    planned = plan(owner | {"spec": owner["spec"] | PARALLEL}, "")
    assert (len(planned.creations), planned.claims) == (1, [])
    assert not claims.is_claim_of(owner, {"metadata": objects.meta_of("a-db-0")})
    owner["status"] = {"currentRevision": "db-old"}
    status = planning.status_of(owner, pods_of(owner, "a"), NOW)
    assert (status["currentRevision"], status["collisionCount"]) == (status["updateRevision"], 0)
