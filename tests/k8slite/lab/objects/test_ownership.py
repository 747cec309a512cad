"""Which objects of a cluster count as those of a run."""

from collections import defaultdict
from types import SimpleNamespace

from k8slite.api import meta
from k8slite.controllers.nodes import secret_ttl
from k8slite.lab.objects.ownership import Footprint, first_change, ref_of
from k8slite.lab.objects.removal import PROVISIONED_BY, Remover
from k8slite.lab.objects.states import condition_state

NOW = "2030-01-01T00:00:10Z"


def obj(kind, name, space="default", *, owner=None, by="program", at=NOW, **spec):
    metadata = {"name": name, "namespace": space, "uid": f"{kind}/{space}/{name}"}
    metadata |= {"creationTimestamp": at, "managedFields": [{"manager": by}]}
    if owner:
        reference = {key: owner[key] for key in ("apiVersion", "kind")} | owner["metadata"]
        metadata["ownerReferences"] = [reference]
    version = "apps/v1" if kind.endswith("Set") else "v1"
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def database(name, space="default", by="program"):
    """A StatefulSet with all that controllers make for it."""
    top = obj("StatefulSet", name, space, by=by, volumeClaimTemplates=[{"metadata": {"name": "d"}}])
    claim = obj("PersistentVolumeClaim", f"d-{name}-0", space)
    mount = {"persistentVolumeClaim": {"claimName": f"d-{name}-0"}}
    pod = obj("Pod", f"{name}-0", space, owner=top, volumes=[mount])
    return [top, pod, claim, obj("PersistentVolume", f"pv-{name}", "", claimRef=claim["metadata"])]


def inventory(*objects):
    return {ref_of(each): each for each in objects}


def test_a_run_owns_what_was_made_for_it_even_after_the_owner_is_gone():
    ours, users = database("ours"), database("users")
    footprint = Footprint(inventory(users[0]), is_shared=True, manifests=ours[:1])
    assert footprint.objects_in(inventory(*users, *ours)) == ours
    assert footprint.objects_in(inventory(*users, *ours[2:])) == ours[2:]


def test_what_people_make_meanwhile_in_a_shared_cluster_stays():
    others = [*database("a", by="kubectl-create"), *database("b", "elsewhere")]
    others += [obj("Namespace", "elsewhere", ""), obj("ServiceAccount", "default")]
    installed = obj("Namespace", "chart", "", by="helm", at="2030-01-01T00:00:03Z")
    others += [installed, *database("c", "chart", by="helm"), obj("ConfigMap", "leader")]
    footprint = Footprint((), True)
    assert footprint.objects_in(inventory(*others)) == []


def test_in_a_cluster_of_its_own_a_run_owns_all_that_is_new_but_the_clusters():
    old, new = obj("ConfigMap", "old"), database("a", "x", by="kubectl-create")
    beat, node = obj("Lease", "node-9", "kube-node-lease"), obj("Node", "node-9", "")
    now = inventory(old, beat, node, obj("Pod", "mirror", "kube-system", owner=node), *new)
    assert Footprint(inventory(old)).objects_in(now) == new


def test_an_earlier_claim_is_never_the_runs_but_is_reported_if_the_run_writes_to_it():
    ours, users = database("ours"), database("users")
    users.append(obj("PersistentVolumeClaim", "d-ours-7"))  # no pod has this number
    footprint = Footprint(inventory(*ours[2:], *users), is_shared=True, manifests=ours[:1])
    now = inventory(*ours, *users)
    assert (footprint.objects_in(now), footprint.inherited_claims(now)) == (ours[:2], [ours[2]])


def test_a_cluster_has_changed_if_contents_have_but_not_if_only_a_status_has():
    node = obj("Node", "a", "")
    before = inventory(node)
    assert first_change(before, inventory({**node, "status": {"x": 1}}, obj("Pod", "p"))) == ""
    assert first_change(before, inventory(obj("Node", "a", "", taints=[1]))) == "node/a was changed"
    assert first_change(before, {}) == "node/a is gone"


def test_what_controllers_fill_in_after_the_start_is_no_change():
    def change(old, **fields):
        return first_change(inventory(old), inventory(old | fields))

    role = obj("ClusterRole", "a", "")
    assert change(role, rules=[1])
    assert not change(role | {"aggregationRule": {}}, rules=[1])
    node = obj("Node", "a", "")
    assert change(node, metadata=node["metadata"] | {"annotations": {"own": "0"}})
    assert not change(
        node, metadata=node["metadata"] | {"annotations": {secret_ttl.ANNOTATION: "0"}}
    )


def test_a_condition_about_generation_0_is_outdated():
    ready = {"type": "Ready", "status": "True", "observedGeneration": 0}
    status = {"observedGeneration": 2, "conditions": [ready]}
    holds, seen = condition_state({"metadata": {"generation": 2}, "status": status}, "Ready")
    assert (holds, seen) == (False, "Ready is about generation 0, and the object has 2")


def test_new_objects_without_an_owner_are_unexplained():
    ours, users = database("ours"), database("users")
    made = [obj("ConfigMap", name) for name in ("state", "of-a-deleted-pod", "theirs")]
    unseen = [obj("ConfigMap", "unseen"), obj("Secret", "state"), obj("ConfigMap", "recreated")]
    footprint = Footprint(inventory(*users), True, ours[:1])
    assert footprint.objects_in(inventory(*ours, *users, *made, *unseen)) == ours
    assert footprint.unexplained(inventory(*ours, *users, *made, *unseen)) == [*made, *unseen]


def test_no_object_is_taken_for_new_if_its_kind_could_not_be_listed_before():
    toy = obj("Toy", "a")
    footprint = Footprint((), True, manifests=[toy], unlisted={("", "Toy")})
    assert footprint.objects_in(inventory(toy)) == []


async def test_the_removal_harms_no_data_that_is_older_than_the_run(autojump_clock):
    class Cluster(Remover):
        async def inventory(self):
            return inventory(*objects)

        async def _list(self, kinds):
            return inventory(*objects)

    async def delete(kind, name, namespace, grace_period_seconds=None, **_):
        graces[name] = grace_period_seconds
        objects[:] = [found for found in objects if meta.name(found) != name]

    _, writer, claim, _ = database("db")
    volume = obj("PersistentVolume", "saved", "", persistentVolumeReclaimPolicy="Retain")
    volume["metadata"]["annotations"] = {PROVISIONED_BY: "k8slite.io/local"}
    objects = [claim, writer, volume, obj("Pod", "other")]
    graces = {}
    footprint = Footprint(inventory(claim), True, manifests=objects[1:])
    remover = Cluster(SimpleNamespace(delete=delete), lambda pod: False, kinds=defaultdict(str))
    await remover.remove(footprint, inventory(*objects))
    assert graces == {"db-0": None, "saved": None, "other": 0}


def test_a_shared_footprint_follows_owners_but_not_namespaces_or_retained_volumes():
    top, pod, claim, volume = database("db", "new")
    volume["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    namespace = obj("Namespace", "new", "")
    footprint = Footprint((), True, [namespace, top], keeps_retained=True)
    now = inventory(volume, claim, pod, top, namespace, obj("Secret", "theirs", "new"))
    assert footprint.objects_in(now) == [claim, pod, top, namespace]


def test_a_dependent_of_an_older_object_is_not_the_runs_after_its_owner_is_gone():
    top, pod, *_ = database("db")
    assert Footprint(inventory(top)).objects_in(inventory(pod)) == []
