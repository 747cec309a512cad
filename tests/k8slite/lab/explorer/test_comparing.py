"""What counts as a difference between runs, on made-up histories."""

from __future__ import annotations

import random
import uuid

import pytest

from k8slite.lab.explorer.activity import Activity
from k8slite.lab.explorer.differences import differences, extra_effects
from k8slite.lab.explorer.history import History
from k8slite.lab.explorer.oracles import is_hot, leftovers, lost_update
from k8slite.lab.explorer.reference import Reference, StepTrace, Trace
from k8slite.lab.explorer.subject import Subject
from k8slite.lab.explorer.views import EARLIER, view_of
from k8slite.lab.faults.api_faults import FOREIGN
from k8slite.lab.faults.api_requests import ApiRequest

WIDGETS, MAPS = "widgets.example.com", "configmaps"


class Run:
    """An operator that makes children with random names and contents, and reports on them."""

    def __init__(self, seed):
        self.rng, self.history = random.Random(seed), History()
        self.widget = self.write(WIDGETS, {"metadata": {"name": "web"}, "spec": {"color": "red"}})
        self.child = self.make_child()
        secret = {"metadata": {"name": f"key-{self.word(8)}"}, "data": {"key": self.word(20)}}
        self.write("secrets", secret)
        self.report()

    def word(self, length):
        return "".join(self.rng.choices("bcdfghjklmnpqrstvwxz2456789", k=length))

    def make_child(self):
        uid = self.widget["metadata"]["uid"]
        owners = [{"name": "web", "uid": uid}]
        name = {"generateName": "web-", "name": f"web-{self.word(5)}"}
        metadata = {**name, "ownerReferences": owners, "labels": {"owner": uid}}
        return self.write(MAPS, {"metadata": metadata, "data": {"color": "red"}})

    def report(self, **changes):
        status = {
            "child": self.child["metadata"]["name"],
            "phase": "Ready",
            "result": "created",
            "message": "fine",
            "since": f"2026-01-01T00:00:{self.rng.randrange(60):02}Z",
            **changes,
        }
        self.write(WIDGETS, {**self.widget, "status": status})

    def write(self, resource, obj, event="", *, ours=True, faults=()):
        history, is_new = self.history, "uid" not in obj["metadata"]
        uid = str(uuid.UUID(int=self.rng.getrandbits(128)))
        obj = {**obj, "metadata": {"uid": uid, "namespace": "default", **obj["metadata"]}}
        revision, event = history.revision + 1, event or ("ADDED" if is_new else "MODIFIED")
        change = {"type": event, "revision": revision, "resource": resource, "object": obj}
        history.add_changes([change], revision)
        if ours:
            where = {"resource": resource, "namespace": "default", "name": obj["metadata"]["name"]}
            history.requests.append(
                ApiRequest(
                    verb="update", effect="changed", revision=revision, faults=faults, **where
                )
            )
        return obj

    def with_labels(self, *keys):
        return {**self.child, "metadata": {**self.child["metadata"], "labels": dict.fromkeys(keys)}}


def judge(run, ignore=()):
    subject = Subject(run="operator", workload=("a.yaml",), ignore=ignore)
    steps = [StepTrace(Run(seed).history.snapshot(), (), frozenset(), 0) for seed in (-1, -2, -3)]
    traces = [Trace([step] * len(subject.steps), frozenset(), False) for step in steps]
    reference = Reference(subject, traces, 1.0)
    view = view_of(run.history.snapshot(), reference.names)
    return [
        str(each) for each in (*differences(reference, 1, view), *extra_effects(reference, 1, view))
    ]


@pytest.mark.parametrize("seed", range(10, 30))
def test_chance_makes_no_difference(seed):
    assert judge(Run(seed)) == []


def test_the_story_of_a_detour_makes_no_difference():
    run = Run(4)
    run.report(result="exists", message="after 2 tries", lastError="504", resumed={"ok": True})
    assert judge(run) == []


def test_a_wrong_or_missing_status_is_a_difference_unless_it_is_ignored():
    run = Run(4)
    run.report(phase="Failed", child=None)
    assert judge(run) == [
        'status.child of widgets default/web is unset instead of "web-*"',
        'status.phase of widgets default/web is "Failed" instead of "Ready"',
    ]
    assert judge(run, ignore=("status",)) == judge(run, ignore=("widgets/w*",)) == []


def test_a_second_child_shows_also_after_it_is_gone():
    run = Run(4)
    second = run.make_child()
    assert judge(run)[0] == "there are 2 of configmaps default/web-* instead of 1"
    run.write(MAPS, second, "DELETED")
    assert judge(run) == [
        "configmaps default/web-* was deleted once instead of never",
        "configmaps default/web-* was created twice instead of once",
    ]


def test_a_child_of_a_deleted_owner_is_no_effect():
    run = Run(4)
    run.write(WIDGETS, run.widget, "DELETED")
    before = run.history.snapshot()
    run.write(MAPS, run.make_child(), "DELETED", ours=False)
    after = run.history.snapshot()
    assert (after.created, after.deleted) == (before.created, before.deleted)


@pytest.mark.parametrize(
    ("kept", "faults", "is_lost"),
    [((), ("conflict",), True), ((EARLIER,), (), True), ((), (), False)],
)
def test_a_label_is_lost_only_if_the_operator_has_not_seen_it(kept, faults, is_lost):
    run = Run(4)
    run.write(MAPS, run.with_labels(EARLIER, FOREIGN), ours=False)
    run.write(MAPS, run.with_labels(*kept), faults=faults)
    assert (lost_update(run.history) is not None) == is_lost


def test_only_children_of_the_workload_are_leftovers():
    run = Run(4)
    workload, before = [next(iter(run.history.objects))], run.history.snapshot()
    run.write(WIDGETS, run.widget, "DELETED")
    run.write(MAPS, {"metadata": {"name": "web-was-deleted"}})
    left = leftovers(History().snapshot(), before, run.history.snapshot(), workload, ())
    assert [each.key.name for each in left] == [run.child["metadata"]["name"]]


@pytest.mark.parametrize(("values", "rests_at"), [(range(10), 2), ([0, 1] * 5, 9)])
def test_a_counter_is_no_activity_but_flapping_is(values, rests_at):
    run, activity = Run(4), Activity(0.0)
    run.report()
    for now, value in enumerate(values):
        run.report(n=value)
        activity.add(run.history.changes[-1:], now)
    assert activity.last == rests_at
    assert {path for _, path in activity.ticking()} == ({"status.n"} if rests_at == 2 else set())


def test_a_loop_of_writes_is_hot():
    run = Run(4)
    assert not is_hot(run.history, 1.0)
    for _ in range(40):
        run.report()
    assert is_hot(run.history, 1.0)
    assert not is_hot(run.history, 60.0)
