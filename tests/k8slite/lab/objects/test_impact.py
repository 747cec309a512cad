"""After a run has changed anything that it did not create, the cleanup deletes nothing."""

import json

import pytest

from k8slite.apiserver.user import User
from k8slite.cluster.state import creation_log
from k8slite.lab.objects.cleanup import describe_leftovers
from k8slite.lab.objects.ownership import ref_of
from tests.k8slite.lab.objects.test_cleanup import (
    CONTROLLER,
    OLDER,
    RUN,
    UNKNOWN,
    USER,
    Cluster,
    audited,
    token_of,
)

EVERYTHING = "backup job"
RUNNER = User("admin", groups=(creation_log.RUNS_GROUP, "run"))
VERSION_1 = (
    b'{"user":{"username":"kubernetes-admin","groups":["system:masters","k8slite:runs","run"],'
    b'"extra":{}},"object":{"apiVersion":"v1","kind":"ConfigMap","metadata":{"namespace":"ns",'
    b'"uid":"%s","name":"new"},"spec":{}}}'
)
"""A line as the API server of k8slite 1.6 writes it."""


@pytest.fixture
def cluster():
    cluster = Cluster()
    cluster.add(RUN, "pvc/backup")
    cluster.job = cluster.add(RUN, "pod/job")
    return cluster


@pytest.mark.parametrize("verb", ["update", "delete"])
@pytest.mark.parametrize("creator", [OLDER, USER, UNKNOWN])
@pytest.mark.parametrize("is_by_pod", [False, True])
def test_a_change_to_another_clients_object_keeps_everything(cluster, verb, creator, is_by_pod):
    theirs = cluster.add(creator, "cm/theirs")
    cluster.change(USER, "update", theirs)
    cluster.change(token_of(cluster.add(OLDER, "pod/operator")), "update", theirs)
    assert cluster.doomed() == EVERYTHING
    cluster.change(token_of(cluster.job) if is_by_pod else RUN, verb, theirs)
    assert cluster.doomed() == ""
    assert next(describe_leftovers(cluster.plan(), {}, "config")) == (
        "kept persistentvolumeclaim/backup, pod/job (the run changed or deleted configmap/theirs, "
        "which it did not create). To inspect: kubectl get persistentvolumeclaim/backup pod/job "
        "-n ns --kubeconfig config"
    )


def test_changes_to_the_runs_own_and_derived_objects_keep_nothing(cluster):
    cluster.change(RUN, "delete", cluster.add(CONTROLLER, "pod/a", cluster.add(RUN, "svc/web")))
    for label in ("sa/default", "endpoints/web"):
        cluster.change(RUN, "update", cluster.add(CONTROLLER, label))
    assert cluster.doomed() == f"{EVERYTHING} web"
    cluster.change(RUN, "update", cluster.add(OLDER, "sa/default"))
    assert cluster.doomed() == ""


def test_an_exec_in_the_log_of_a_1_7_server_is_no_change(cluster):
    cluster.change(RUN, "exec", cluster.add(OLDER, "pod/db"))
    assert cluster.doomed() == EVERYTHING


def read_audit_log(cluster, *events):
    cluster.provenance.read(map(json.dumps, events))
    cluster.provenance.identify(cluster.now, cluster.kinds)


@pytest.mark.parametrize(
    "event",
    [
        audited(verb="update", code=200),
        audited(verb="patch", code=504),
        audited(verb="delete", code=200),
        audited(verb="deletecollection", code=200, name=""),
        audited(subresource="eviction"),
    ],
)
def test_an_audited_write_counts_only_if_the_object_differs(cluster, event):
    secret = cluster.add(OLDER, "secret/a")
    read_audit_log(cluster, event)
    cluster.edit(secret, status={"ready": True}, metadata=secret["metadata"] | {"generation": 2})
    assert cluster.doomed() == EVERYTHING
    cluster.edit(secret, data={"a": "b"})
    assert cluster.doomed() == ""


def test_an_audited_patch_counts_even_if_it_was_undone(cluster):
    patched = cluster.add(OLDER, "secret/a") | {"data": {"a": "b"}}
    read_audit_log(cluster, audited(verb="patch", code=200) | {"responseObject": patched})
    assert cluster.doomed() == ""


@pytest.mark.parametrize(
    ("events", "doomed"),
    [
        ([audited(), audited(verb="delete", code=200)], EVERYTHING),
        ([audited(USER), audited(verb="delete", code=200)], ""),
        ([audited(), audited(USER), audited(verb="delete", code=200)], ""),
        ([audited(verb="delete", code=404), audited(verb="get", code=200)], EVERYTHING),
    ],
)
def test_an_audited_deletion_of_a_new_object_is_judged_by_its_creators(cluster, events, doomed):
    del cluster.now[ref_of(cluster.add(UNKNOWN, "secret/a"))]
    read_audit_log(cluster, *events)
    assert cluster.doomed() == doomed


def test_with_the_log_of_an_older_server_any_change_keeps_everything(cluster):
    theirs = cluster.add(OLDER, "secret/theirs")
    cluster.edit(cluster.add(OLDER, "leases/heartbeat"), spec={"renewTime": "later"})
    cluster.provenance.read(
        [VERSION_1 % cluster.add(UNKNOWN, "cm/new")["metadata"]["uid"].encode()]
    )
    assert cluster.doomed() == f"{EVERYTHING} new"
    cluster.edit(theirs, data={"a": "b"})
    assert cluster.doomed() == ""


def test_the_log_has_only_real_changes_and_no_contents(cluster, tmp_path):
    secret = cluster.add(OLDER, "secret/a") | {"data": {"key": "sesame"}}
    bookkeeping = {"managedFields": [{}], "annotations": {creation_log.LAST_APPLIED: "sesame"}}
    reapplied = secret | {"metadata": secret["metadata"] | bookkeeping}
    with creation_log.open_log(tmp_path, "run") as log:
        creation_log.record_change(tmp_path, RUNNER, "update", secret, reapplied)
        creation_log.record_change(tmp_path, User("system:node:a"), "delete", secret, None)
        assert log.read_bytes() == b""
        creation_log.record_change(tmp_path, RUNNER, "update", secret, secret | {"data": {}})
        line = log.read_bytes()
    cluster.provenance.read([line])
    assert (cluster.doomed(), b"sesame" in line) == ("", False)
    assert "object" not in json.loads(line)  # which k8slite 1.6 would take for a creation
