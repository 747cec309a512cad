"""The verdict counts the writes that a forced quorum has lost, and excuses nothing else."""

import random

import pytest

from k8slite.lab import journal as j
from k8slite.lab.checkers.control_plane import check_consistency
from k8slite.lab.checkers.control_plane.checksums import Checksums
from k8slite.lab.checkers.control_plane.leaders import Leaders
from k8slite.lab.checkers.control_plane.leases import Leases
from k8slite.lab.checkers.control_plane.lost_writes import LostWrites
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.leadership.failovers import failovers

KEYS = ("a", "b", "c")
EXPECTED = j.Run(expect=[{"lostWrites": {}}])
NEW_REVISION = 10**9


class Store:
    """A correct store with one client and one watcher, whose survivor lags by some writes."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.t = 0.0
        self.revision = len(KEYS)
        self.state = {key: ("initial", number) for number, key in enumerate(KEYS, 1)}
        self.seen = {key: revision for key, (_, revision) in self.state.items()}
        self.records = [j.RoleChanged(0, "raftkv-1", "leader", 1)]
        self.listing(initial=True)
        self.records.append(j.WatchStarted(self.t, "api", 0, self.revision))

    def tick(self):
        self.t += 1
        return self.t

    def listing(self, **fields):
        items = [(key, *found) for key, found in self.state.items()]
        self.records.append(
            j.Listing(self.tick(), self.tick(), "api", self.revision, items, **fields)
        )

    def request(self, kind):
        key = self.rng.choice(KEYS)
        sent = self.tick()
        op = j.Op(sent, sent, self.tick(), "api", kind, "ok", key, f"v{sent}")
        if kind == "cas":
            op = op._replace(expected=self.seen[key], rejected=self.seen[key] != self.state[key][1])
        if kind != "get" and not op.rejected:
            self.revision += 1
            self.state[key] = (op.value, self.revision)
            self.records.append(j.WatchEvent(self.t, "api", 0, self.revision, key, op.value))
        if not op.rejected:
            op = op._replace(value=self.state[key][0], revision=self.state[key][1])
            if self.rng.random() < 0.7:
                self.seen[key] = op.revision
        self.records.append(op)
        return op

    def work(self):
        """Make some requests, and return the acknowledged writes."""
        kinds = ["put", *self.rng.choices(("put", "cas", "get"), k=self.rng.randrange(20))]
        return [op for op in map(self.request, kinds) if op.acknowledged]

    def lose_writes(self, *, diverged=False, bug=""):
        """Force a quorum from a survivor that lags. Returns the writes that this loses."""
        kept = self.work()
        state, revision = dict(self.state), self.revision
        if diverged:  # The survivor led alone, and gave a revision to a write that never committed.
            revision += 1
            state["a"] = ("uncommitted", revision)
            sent = self.tick()
            self.records.append(j.Op(sent, sent, sent, "api", "put", "unknown", "a", "uncommitted"))
            self.records.append(j.RoleChanged(self.tick(), "raftkv-2", "leader", 2))
        lost = self.work()
        self.records.append(QuorumForced(self.tick(), "raftkv-1", 1, revision, NEW_REVISION))
        if bug == "loses more":
            state[kept[-1].key] = ("initial", 1)
        if bug != "reads dead disks":
            self.state = state
        self.revision = NEW_REVISION
        self.records.append(j.WatchStarted(self.tick(), "api", 0, self.revision))
        for _ in range(30):
            self.request("get")
        self.work()
        self.records.append(j.Phase(self.tick(), "recovery"))
        self.listing()
        self.records.append(j.End(self.tick()))
        return lost


def results(journal):
    return {check.name: check.result for check in check_consistency(journal)}


@pytest.mark.parametrize("diverged", [False, True])
def test_exactly_the_writes_that_the_survivor_lacked_are_counted(diverged):
    for seed in range(60):
        store = Store(seed)
        lost = store.lose_writes(diverged=diverged)
        journal = j.Journal([EXPECTED, *store.records])
        assert set(results(journal).values()) == {"pass"}, seed
        check = LostWrites(least=len(lost), most=len(lost)).check(journal)
        assert (check.result, f"lost {len(lost)} acknowledged" in check.text) == ("pass", True)
        assert LostWrites(most=len(lost) - 1).check(journal).result == "fail"
        assert LostWrites(least=len(lost) + 1).check(journal).result == "inconclusive"


def test_a_loss_that_the_scenario_does_not_expect_fails_with_its_count():
    store = Store(1)
    lost = store.lose_writes()
    writes, *others = check_consistency(j.Journal([j.Run(), *store.records]))
    assert (writes.result, {check.result for check in others}) == ("fail", {"pass"})
    assert f"lost {len(lost)} acknowledged" in writes.text


@pytest.mark.parametrize("bug", ["loses more", "reads dead disks"])
def test_a_store_that_differs_from_the_survivors_report_fails(bug):
    for seed in range(30):
        store = Store(seed)
        store.lose_writes(bug=bug)
        assert "fail" in results(j.Journal([EXPECTED, *store.records])).values(), seed


def test_expecting_a_loss_without_forcing_a_quorum_is_inconclusive():
    assert LostWrites().check(j.Journal([EXPECTED])).result == "inconclusive"


FORCED = QuorumForced(5, "raftkv-3", 1, 10, NEW_REVISION)


@pytest.mark.parametrize(
    ("checker", "records"),
    [
        (Leaders, [j.RoleChanged(2, "a", "leader", 2), j.RoleChanged(6, "b", "leader", 2)]),
        (Checksums, [j.Checksum(2, "a", 64, 20, 1), j.Checksum(6, "b", 64, NEW_REVISION + 1, 2)]),
        (
            Leases,
            [
                j.LeaseHeld(1, "lock", "a", 9, transitions=1),
                j.LeaseHeld(2, "lock", "b", 11, transitions=2),
                j.LeaseHeld(6, "lock", "a", 9, transitions=1, early=4),
                j.LeaseWrite(7, "lock", "a", NEW_REVISION + 1, 1),
            ],
        ),
    ],
)
def test_terms_indexes_and_leases_may_repeat_only_across_a_forced_quorum(checker, records):
    assert checker().check(j.Journal(records)).result == "fail"
    assert checker().check(j.Journal([*records, FORCED])).result != "fail"


def test_a_survivor_with_an_old_term_succeeds_the_last_leader():
    terms = [(1, "a", 1), (2, "b", 5), (6, "c", 3)]
    roles = [j.RoleChanged(t, member, "leader", term) for t, member, term in terms]
    found = failovers(j.Journal([*roles, FORCED]))
    assert [(each.old, each.new) for each in found] == [("a", "b"), ("b", "c")]
