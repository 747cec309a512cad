"""Finds the volumes that a generated fault must not destroy."""

from k8slite.lab.objects.older_volumes import VolumeUsers
from k8slite.lab.targets.pods import Pods
from tests.k8slite.lab.experiments.test_users_cluster import claim, database, manifest, pod_spec


def stored(obj, uid):
    return obj | {"metadata": obj["metadata"] | {"namespace": "default", "uid": uid}}


def labelled_pod(name, spec):
    return stored(manifest("pod", name, {"labels": {"app": "db"}}, spec=spec), name)


def test_older_volumes_are_found_by_pods_templates_and_bindings():
    claims = [
        stored(claim("old"), "old"),
        stored(claim("unused"), "old"),
        stored(claim("data-db-2"), "old"),
        stored(claim("fresh", volumeName="pvc-new"), "new"),
        stored(claim("rebound", volumeName="pvc-old"), "new"),
    ]
    scratch = {"volumes": [{"name": "tmp", "emptyDir": {}}]}
    pods = [labelled_pod("new", pod_spec("old", "fresh", "rebound")), labelled_pod("old", scratch)]
    users = VolumeUsers(claims, [*pods, labelled_pod("young", scratch)])
    manifests = [database("db", "Retain"), manifest("deploy", "invalid")]
    assert users.older_volumes([Pods(labels="app=web")], {"old"}, manifests) == []
    assert users.older_volumes([Pods(labels="app=db")], {"old"}, manifests) == [
        "claim default/data-db-2",
        "claim default/old",
        "claim default/rebound",
        "emptyDir tmp of pod default/old",
    ]
