"""Which pods hold a Lease, according to audit events and the Lease itself."""

import json

import pytest

from k8slite.lab.journal.work_records import LEASES, PodWrite
from k8slite.lab.runner.observers.lease_holders import LeaseHolders
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.worlds.processes.inspecting import POD_NAME, write_in


@pytest.mark.parametrize(
    ("story", "holders"),
    [
        pytest.param("8:=a_1f", "a", id="the identity decides without renewals"),
        pytest.param("4:=a_1f", "", id="an expired identity"),
        pytest.param("1:=uuid 8:b", "b", id="an identity that is no pod name"),
        pytest.param("1:=a 4:a", "", id="an expired renewal"),
        pytest.param("1:=a 7:a 8:b 9:b", "b", id="a takeover that the watch has not shown yet"),
        pytest.param("1:=a 8:a 8.1:=", "", id="a release"),
        pytest.param("1:=a 8:a 8.1:= 9:b", "b", id="a takeover after a release"),
        pytest.param("1:=a 6:a 9:=b", "b", id="a holder that an administrator has set"),
        pytest.param("1:=same 7:a 8:b 9:a", "ab", id="a shared identity"),
        pytest.param("1:=a 7:a 8:b 8.1:=b 9:a 9.1:=a", "a", id="two quick handovers"),
    ],
)
def test_the_holders_at_ten_seconds(story, holders):
    """In a story, `T:POD` is a write by a pod, and `T:=NAME` a holder that the watch shows."""
    lease = LeaseHolders("x/lock")
    for t, _, event in (word.partition(":") for word in story.split()):
        if event.startswith("="):
            lease.saw_lease({"holderIdentity": event[1:], "leaseDurationSeconds": 5}, float(t))
        else:
            lease.saw_renewal(
                PodWrite(float(t), float(t), f"x/{event}", "update", LEASES, "x/lock")
            )
    assert "".join(pod for pod in "ab" if not lease.why_not(PodInfo("x", pod), 0, 10)) == holders
    assert all(lease.why_not(PodInfo("x", pod), 9.5, 10) for pod in "ab"), "they have restarted"


def test_only_completed_writes_with_a_pod_token_are_read_from_an_audit_log():
    event = {
        "stage": "ResponseComplete",
        "verb": "patch",
        "requestURI": "/",
        "user": {"username": "system:serviceaccount:x:default", "extra": {POD_NAME: ["a"]}},
        "objectRef": {"apiGroup": "apps", "resource": "deployments", "subresource": "status"},
        "requestReceivedTimestamp": "1970-01-01T00:00:01.500000Z",
        "stageTimestamp": "1970-01-01T00:00:02.000000Z",
        "responseStatus": {"code": 409},
    }
    line = json.dumps(event).encode()
    assert write_in(line) == PodWrite(1.5, 2, "x/a", "patch", "deployments.apps/status", "/", 409)
    assert write_in(line[:50]) is None
    others = {"stage": "RequestReceived", "verb": "get", "requestURI": "/?dryRun=All", "user": {}}
    for key, value in others.items():
        assert write_in(json.dumps({**event, key: value}).encode()) is None
