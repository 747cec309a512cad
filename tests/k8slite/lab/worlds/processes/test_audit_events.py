"""Which pod made a write, according to audit events."""

import json

import pytest

from k8slite.lab.journal.work_records import LeaseUpdated, PodWrite, UnattributedWrite
from k8slite.lab.worlds.processes.audit_events import (
    CREDENTIAL,
    ISSUED_CREDENTIAL,
    POD_NAME,
    AuditReader,
)

EVENT = {
    "stage": "ResponseComplete",
    "verb": "patch",
    "requestURI": "/",
    "user": {"username": "system:serviceaccount:x:default", "extra": {POD_NAME: ["a"]}},
    "objectRef": {"apiGroup": "apps", "resource": "deployments", "subresource": "status"},
    "requestReceivedTimestamp": "1970-01-01T00:00:01.500000Z",
    "stageTimestamp": "1970-01-01T00:00:02.000000Z",
    "responseStatus": {"code": 200},
}
WRITE = PodWrite(1.5, 2, "x/a", "patch", "deployments.apps/status", "/")
WORKER = {"username": "system:serviceaccount:y:worker", "extra": {CREDENTIAL: ["JTI=1"]}}


def line(**fields):
    return json.dumps({**EVENT, **fields}).encode()


def test_a_write_with_a_pod_token_names_its_pod_and_status():
    found = AuditReader().records_in(line(responseStatus={"code": 409}))
    assert found == [WRITE._replace(status=409)]


@pytest.mark.parametrize(
    "text",
    [
        line()[:50],
        line(stage="RequestReceived"),
        line(verb="get"),
        line(requestURI="/?dryRun=All"),
        line(verb="delete", requestObject={"dryRun": ["All"]}),
        line(user={}),
        line(user={"username": "system:admin"}),
        line(user=WORKER, sourceIPs=["192.0.2.12"]),
    ],
    ids=range(8),
)
def test_only_completed_writes_of_the_users_service_accounts_count(text):
    assert AuditReader(["192.0.2.12"]).records_in(text) == []


def test_a_requested_token_leads_to_the_pod_that_requested_it():
    reader = AuditReader()
    unknown = UnattributedWrite(1.5, 2, "y/worker", WRITE.verb, WRITE.resource)
    assert reader.records_in(line(user=WORKER)) == [unknown]
    reader.learn_tokens(line(annotations={ISSUED_CREDENTIAL: "JTI=1"}))
    assert reader.records_in(line(user=WORKER)) == [WRITE]


def test_a_write_of_a_lease_says_who_holds_it_afterwards():
    names = {"namespace": "x", "name": "lock"}
    target = {"apiGroup": "coordination.k8s.io", "resource": "leases", **names}
    spec = {"holderIdentity": "id", "leaseDurationSeconds": 5, "renewTime": "1970-01-01T00:00:01Z"}
    lease = {"metadata": {**names, "resourceVersion": "7"}, "spec": spec}
    _, update = AuditReader().records_in(line(objectRef=target, responseObject=lease))
    assert update == LeaseUpdated(1.5, 2, "x/lock", "id", 5, 7, 1, "x/a")
    _, update = AuditReader().records_in(line(verb="delete", objectRef=target, responseObject={}))
    assert update == LeaseUpdated(1.5, 2, "x/lock", pod="x/a")
