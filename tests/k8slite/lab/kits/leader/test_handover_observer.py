"""Which Services count as the leader's own, and what they reach after a handover."""

from types import SimpleNamespace

import pytest
import trio
import trio.testing

from k8slite.lab.journal.leadership.work import RECORDS, work_of
from k8slite.lab.journal.work_records import LeaderService, WorkWatched
from k8slite.lab.kits.leader.observer import Handover, LeaderObserver
from k8slite.lab.targets.pods import PodInfo
from tests.k8slite.lab.kits.leader.test_late_work import SUCCESSOR, A, B, journal_of

ROLE = {"role": "leader"}


def pod(key, labels):
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    return PodInfo(*key.split("/"), "node-1", labels, obj={"metadata": {}, "status": status})


async def observed(selector, moved_at):
    """B has succeeded A, and takes the selected labels from it at this time."""
    records = []
    work = work_of(journal_of(SUCCESSOR))["ctl"]

    async def list_services(kind):
        metadata = {"namespace": "x", "name": "ctl"}
        return SimpleNamespace(items=[{"metadata": metadata, "spec": {"selector": selector}}])

    def pods():
        labelled = A if trio.current_time() < moved_at else B
        return [pod(key, selector if key == labelled else {}) for key in (A, B)]

    client = SimpleNamespace(list=list_services)
    journal = SimpleNamespace(write=records.append, now=trio.current_time)
    observer = Handover("ctl", client, journal, pods, lambda _: work, 0)
    await observer.begin(pods()[0])
    await observer.finish()
    return [record.pods for record in records if isinstance(record, LeaderService)]


@pytest.mark.parametrize(
    ("selector", "moved_at", "reached"),
    [
        (ROLE, 5, [(B,)]),
        (ROLE, 9999, [(A,)]),
        ({"statefulset.kubernetes.io/pod-name": "ctl-a"}, 9999, []),
    ],
    ids=["the label moves late", "the label stays", "one pod's own Service"],
)
def test_a_service_gets_time_to_follow_the_leader_unless_it_names_a_pod(
    selector, moved_at, reached
):
    clock = trio.testing.MockClock(autojump_threshold=0)
    assert trio.run(observed, selector, moved_at, clock=clock) == reached


async def test_the_kits_observer_records_a_leaders_service_once_it_has_recovered(autojump_clock):
    async def list_objects(kind):
        service = {"metadata": {"namespace": "x", "name": "ctl"}, "spec": {"selector": ROLE}}
        return SimpleNamespace(items=[service] if kind.plural == "services" else [])

    story = journal_of(SUCCESSOR)
    pods = [pod(A, ROLE), pod(B, {})]
    app = SimpleNamespace(watched=story.of(WorkWatched)[0], wall_origin=0.0, deposed=pods[0])
    app.all_pods = app.listed_pods = lambda: pods
    declared = SimpleNamespace(leader=SimpleNamespace(watches_work=True))
    records = []
    observer = LeaderObserver(
        SimpleNamespace(
            scenario=SimpleNamespace(apps=[declared]),
            api=SimpleNamespace(list=list_objects),
            journal=SimpleNamespace(write=records.append, now=lambda: story.duration),
            apps={"ctl": app},
        )
    )
    await observer.wait_ready(1)
    for kind in RECORDS:
        for record in story.of(kind):
            observer.saw_record(record)
    pods[:] = [pod(A, {}), pod(B, ROLE)]
    await observer.app_recovered("ctl")
    assert [record.pods for record in records if isinstance(record, LeaderService)] == [(B,)]
