"""The journal follows the store's membership, and tasks name control planes."""

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.journal import Member, Readiness
from k8slite.lab.runner.observers.components import Components
from k8slite.lab.scenario.format import scenario_from


class Recording(list):
    write = list.append

    def now(self):
        return 0.1 * len(self)


def status(voters, running, **down):
    """The status of a store that member 1 leads. `down` has the row of other members, by mN."""
    rows = {}
    for id_ in running:
        own = {"id": id_, "role": "leader" if id_ == 1 else "follower", "term": 2, "leader": 1}
        log = {"members": voters, "learners": [], "raft_commit": 9, "raft_applied": 9}
        rows[f"raftkv-{id_ % 10}"] = {"role": "raftkv", "state": "running", "status": own | log}
    for name, row in down.items():
        rows[f"raftkv-{name[1:]}"] = {"role": "raftkv", "status": {}, "last_words": "", **row}
    return {"components": rows}


def test_only_the_leaders_voters_count_and_a_removed_member_has_not_crashed():
    records = Recording()
    components = Components(records)

    def voters_after(seen):
        components.saw_status(seen)
        last = {each.member: each.voter for each in records if isinstance(each, Member)}
        return sorted(int(name[-1]) for name in last if last[name])

    assert voters_after(status([1, 2, 3], [1, 2], m3={"state": "killed"})) == [1, 2, 3]
    assert voters_after(status([1, 2], [1, 2], m3={"state": "killed"})) == [1, 2]
    assert voters_after(status([1, 2, 13], [1, 2, 13], m4={"state": "starting"})) == [1, 2, 3]
    removed = {"state": "crashed", "last_words": "MemberRemoved: id 2"}
    assert voters_after(status([1, 13], [1, 13], m2=removed)) == [1, 3]
    assert voters_after(status([1], [1])) == [1]
    assert "crashed" not in {each.reason for each in records if isinstance(each, Readiness)}


@pytest.mark.parametrize(
    ("task", "target"),
    [
        ("remove-control-plane", "node-1"),
        ("replace-control-plane", "raft-all"),
        ("replace-control-plane", "pod:default/a"),
        ("force-new-quorum", "raft-leader"),
        ("force-new-quorum", "raftkv-1,raftkv-2"),
    ],
)
def test_a_target_that_a_task_would_ignore_is_refused(task, target):
    steps = [{"maintenance": {"task": task, "target": target}}]
    header = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "metadata": {"name": "drill"}}
    with pytest.raises(Invalid, match="must be a control plane"):
        scenario_from({**header, "spec": {"steps": steps}})


@pytest.mark.parametrize("task", ["add-control-plane", "backup"])
def test_a_released_scenario_may_still_give_any_task_a_target(task):
    steps = [{"maintenance": {"task": task, "target": "node-1"}}]
    header = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "metadata": {"name": "drill"}}
    assert scenario_from({**header, "spec": {"steps": steps}}).steps[0].task == task
