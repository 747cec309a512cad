"""What counts as a difference between runs, on made-up histories."""

import pytest

from k8slite.lab import journal as j
from k8slite.lab.faults.api_faults import FOREIGN
from k8slite.lab.kits.operator.differences import compare
from k8slite.lab.kits.operator.explorer.activity import Activity
from k8slite.lab.kits.operator.oracles import at_any_time, is_looping, leftovers
from k8slite.lab.kits.operator.views import EARLIER, view_of
from tests.k8slite.lab.kits.operator.runs import MAPS, WIDGETS, Run, reference_of


def judge(run, ignore=()):
    reference = reference_of(ignore)
    view = view_of(run.history.snapshot(), reference.names)
    found = compare(run.history, view, reference.expected(1, view.touched), ignore, False)
    return [str(each) for each in (*found.state, *found.effects)]


@pytest.mark.parametrize("seed", range(10, 30))
def test_chance_makes_no_difference(seed):
    assert judge(Run(seed)) == []


def test_a_report_on_how_the_state_was_reached_makes_no_difference():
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
    assert (at_any_time(run.history) is not None) == is_lost


def test_only_children_of_the_workload_are_leftovers():
    run = Run(4)
    run.add(j.Checkpoint, 0.0, "apply", "a.yaml")
    run.write(WIDGETS, run.widget, "DELETED")
    run.write(MAPS, {"metadata": {"name": "web-was-deleted"}})
    left = leftovers(run.history, ())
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


def test_a_loop_of_writes_is_looping():
    run = Run(4)
    assert not is_looping(run.history, 0.5)
    for _ in range(40):
        run.report()
    assert is_looping(run.history, 0.5)
    assert not is_looping(run.history, 60.0)


@pytest.mark.parametrize("path", ["metadata.annotations.kopf.zalando.org/create", "spec.color"])
def test_a_status_may_be_lost_only_by_a_crash_after_the_record_of_kopf(path):
    run = Run(4)
    run.write(WIDGETS, run.widget, faults=["crash-after-write"], changes=[path])
    assert bool(judge(run)) == (path == "spec.color")


def test_after_a_time_travel_only_the_deletion_of_a_present_object_counts():
    run = Run(4)
    run.fault("time-travel")
    old = run.write(MAPS, {"metadata": {"name": "old"}})
    run.write(MAPS, old, "DELETED")
    assert judge(run) == []
    run = Run(4)
    kept = run.write(MAPS, {"metadata": {"name": "old"}})
    run.fault("time-travel")
    run.write(MAPS, kept, "DELETED")
    assert judge(run) == ["configmaps default/old was deleted once instead of never"]
