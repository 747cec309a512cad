"""Which pods hold a Lease, according to audit events and the Lease itself."""

import pytest

from k8slite.lab.journal.work_records import LEASES, LeaseUpdated, PodWrite
from k8slite.lab.runner.observers.lease_holders import LeaseHolders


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
            lease.saw_record(LeaseUpdated(float(t), float(t), "x/lock", event[1:], 5))
        else:
            lease.saw_record(PodWrite(float(t), float(t), f"x/{event}", "update", LEASES, "x/lock"))
    why_not = lease.history(["x/a", "x/b"]).why_not_held_by
    assert "".join(pod for pod in "ab" if not why_not(f"x/{pod}", 0, 10)) == holders
    assert all(why_not(f"x/{pod}", 9.5, 10) for pod in "ab"), "they have restarted"
