"""The rules by which the lab decides who holds a Kubernetes Lease."""

import math
import random

import pytest

from k8slite.lab.journal import Journal, LeaseHeld
from k8slite.lab.journal.leadership.elections import failover_limit, is_heartbeat, retry_period
from k8slite.lab.journal.leadership.lease_updates import update_of, updates_of
from k8slite.lab.journal.leadership.leases import Lease, holds
from k8slite.lab.journal.work_records import LEASES, LeaseUpdated, PodWrite

KEY = "x/lock"
PODS = ("x/a", "x/b", "x/c")


def by(name, t, holder=None, **fields):
    """An audited update of a 10-second Lease. Its identity does not name the pod."""
    holder = f"id{ord(name)}" if holder is None else holder
    return LeaseUpdated(t, t, KEY, holder, 10, pod=f"x/{name}")._replace(**fields)


def watched(t, holder, revision=0):
    return LeaseUpdated(t, t, KEY, holder, 10, revision)


def terms(*updates):
    return [(t.pod[2:], t.start, t.end, t.ending) for t in Lease(updates, PODS).terms]


def story(seed):
    rng = random.Random(seed)
    t = 0
    for revision in range(1, 30):
        t += rng.choice([1, 1, 3, 9, 11, 20])
        yield by(rng.choice("aaabc"), t, rng.choice([None, None, None, ""]), revision=revision)


@pytest.mark.parametrize("seed", range(10))
def test_the_holder_is_the_last_writer_until_a_release_or_the_expiry(seed):
    updates = [by("a", 0), *story(seed)]
    whole = Lease(updates)
    for now in (second + 0.5 for second in range(int(updates[-1].t) + 12)):
        past = [update for update in updates if update.t < now]
        true = [past[-1].pod] if past[-1].holder and now < past[-1].t + 10 else []
        live = Lease(past)
        assert [pod for pod in PODS if holds(whole.terms, pod, now)] == true
        assert [pod for pod in PODS if not live.why_not_held_by(pod, 0, now)] == true


@pytest.mark.parametrize("seed", range(10))
def test_a_lagging_watch_changes_nothing_that_the_audit_log_has(seed):
    rng = random.Random(seed)
    audited = list(story(seed))
    seen = [watched(u.t + rng.uniform(0, 30), u.holder, u.revision) for u in audited]
    other = by("c", 5, lease="x/other")
    assert updates_of(Journal([*seen, *audited, other]), KEY) == audited


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (by("a", 10), [("a", 0, 20, "expired")]),
        (by("a", 4, end=6), [("a", 0, 16, "expired")]),
        (by("a", 4, stamp=99), [("a", 0, 14, "expired")]),
        (by("a", 4, "restarted"), [("a", 0, 14, "expired")]),
        (by("a", 4, duration=0), [("a", 0, math.inf, "expired")]),
        (by("a", 11), [("a", 0, 10, "expired"), ("a", 11, 21, "expired")]),
        (by("a", 4, "", end=5), [("a", 0, 5, "released")]),
        (by("a", 9, "", end=15), [("a", 0, 10, "released")]),
        (by("b", 4, ""), [("a", 0, 4, "cleared")]),
        (by("b", 11, ""), [("a", 0, 10, "expired")]),
        (by("b", 4), [("a", 0, 4, "taken"), ("b", 4, 14, "expired")]),
        (watched(4, ""), [("a", 0, 4, "cleared")]),
        (watched(4, "id97"), [("a", 0, 14, "expired")]),
        (watched(4, "b_1f"), [("a", 0, 4, "taken"), ("b", 4, 14, "expired")]),
        (watched(4, "bb"), [("a", 0, 4, "taken"), ("", 4, 14, "expired")]),
    ],
)
def test_each_update_has_one_transition(second, expected):
    assert terms(by("a", 0), second) == expected


@pytest.mark.parametrize(
    ("renewals", "takeover", "first_term"),
    [
        ([0, 4], by("b", 16), ("a", 0, 14, "expired")),
        ([0, 4], by("b", 13), ("a", 0, 13, "taken")),
        ([0, 4], by("b", 16, duration=0), ("a", 0, 16, "taken")),
        ([0], by("b", 16), ("a", 0, 16, "taken")),
    ],
)
def test_a_renewed_lease_without_a_duration_gets_the_successors(renewals, takeover, first_term):
    updates = [*(by("a", t, duration=0) for t in renewals), takeover]
    assert terms(*updates)[0] == first_term
    assert Lease(updates).terms[-1].early == 0


def test_a_holder_from_before_the_audit_log_is_known_by_its_later_renewals():
    assert terms(watched(0, "id97"), by("a", 2)) == [("a", 0, 12, "expired")]


def test_an_identity_names_the_pod_with_the_longest_matching_name():
    assert Lease([watched(0, "a-1_x")], ["x/a", "x/a-1"]).terms[0].pod == "x/a-1"


def test_holders_that_are_no_pods_are_told_apart_by_their_identities():
    assert len(terms(watched(0, "one"), watched(1, "one"), watched(2, "two"))) == 2


@pytest.mark.parametrize(
    ("renewal", "takeover", "early"),
    [
        (by("a", 4), by("b", 9), 5),
        (by("a", 4, end=8), by("b", 9, end=11), 3),
        (by("a", 4), by("b", 14, stamp=8), 0),
        (by("a", 4, stamp=1), by("b", 11), 0),
        (by("a", 4, stamp=50), by("b", 13), 1),
        (by("a", 4, stamp=-50), by("b", 7), 3),
        (by("a", 4), by("b", 9, duration=5), 0),
        (by("a", 4), by("b", 5, "id97"), 0),
        (by("a", 4, ""), by("b", 5), 0),
    ],
)
def test_a_takeover_is_early_only_by_every_reading_of_the_times(renewal, takeover, early):
    renewed = takeover._replace(t=takeover.end + 1, end=takeover.end + 1)
    assert Lease([by("a", 0), renewal, takeover, renewed]).terms[-1].early == early


@pytest.mark.parametrize(
    ("writers", "pause", "sharing"),
    [("aba", 1, "ab"), ("abca", 1, "abc"), ("aabb", 1, ""), ("aba", 11, "")],
)
def test_an_identity_is_shared_only_if_pods_alternate_under_it(writers, pause, sharing):
    lease = Lease([by(name, n * pause, "same") for n, name in enumerate(writers)])
    assert "".join(pod[2:] for found in lease.sharings for pod in sorted(found.pods)) == sharing
    now = (len(writers) - 1) * pause
    holders = "".join(pod[2:] for pod in PODS if not lease.why_not_held_by(pod, 0, now))
    assert holders == (sharing or writers[-1])


def test_annotating_a_lease_does_not_take_it():
    first = by("a", 0, stamp=0, revision=1)
    assert len(terms(first, by("b", 1, first.holder, stamp=0, revision=2))) == 1
    assert len(terms(first, by("b", 1, first.holder, stamp=1, revision=2))) == 2
    assert len(terms(first, by("b", 1, first.holder, stamp=0, revision=1))) == 2
    assert terms(first, by("a", 1, stamp=0, revision=2)) == [("a", 0, 11, "expired")]


def test_a_restarted_pod_holds_its_lease_only_after_it_has_renewed_it():
    assert "restarted" in Lease([by("a", 0)]).why_not_held_by("x/a", 1, 2)
    assert not Lease([by("a", 0, duration=0)]).why_not_held_by("x/a", 1, 99)


def test_an_update_that_only_the_watch_saw_precedes_all_later_revisions():
    records = [by("a", 0, revision=1), watched(30, "id97", 2), by("b", 20, revision=3)]
    assert [(u.revision, u.t) for u in updates_of(Journal(records), KEY)] == [
        (1, 0),
        (2, 20),
        (3, 20),
    ]


def test_writes_without_bodies_get_their_holders_from_the_watch():
    authors = {1: "a", 2: "a", 13: "b", 15: "b", 16: "a", 16.2: "c"}
    writes = [PodWrite(t, t, f"x/{name}", "update", LEASES, KEY) for t, name in authors.items()]
    holders = {0: "one", 15.5: "two", 16.1: "", 16.3: "three"}
    changes = [LeaseHeld(t, KEY, holder, 1) for t, holder in holders.items()]
    lease = Lease(updates_of(Journal([*writes, *changes]), KEY, 10))
    assert [(term.pod, term.identity, term.end, term.ended_by) for term in lease.terms] == [
        ("x/a", "one", 12, ""),
        ("x/b", "two", 16, "x/a"),
        ("x/c", "three", 26.2, ""),
    ]


def test_a_release_that_the_watch_shows_late_belongs_to_the_last_write_of_a_term():
    authors = {1: "a", 2: "a", 2.5: "b", 5: "b"}
    writes = [PodWrite(t, t, f"x/{name}", "update", LEASES, KEY) for t, name in authors.items()]
    seen = [watched(0, "one"), watched(3, ""), watched(3.1, "two")]
    updates = updates_of(Journal([*writes, *seen]), KEY)
    assert terms(*updates) == [("a", 0, 2, "released"), ("b", 2.5, 15, "expired")]


@pytest.mark.parametrize(("silence", "early", "end"), [(12, 0, 48), (4, 6, 50)])
def test_changes_of_holder_alone_give_the_expiry_and_early_takeovers(silence, early, end):
    changes = [LeaseHeld(0, KEY, "a", 1), LeaseHeld(50, KEY, "b", 2, silence=silence, early=early)]
    old, new = Lease(updates_of(Journal(changes), KEY, 10), PODS).terms
    assert (old.pod, old.end, new.pod, new.end, new.early) == ("x/a", end, "x/b", math.inf, early)


@pytest.mark.parametrize("stamp", [None, "soon", "0001-01-01T00:00:00Z"])
def test_an_unusable_timestamp_is_dropped(stamp):
    lease = {"metadata": {"name": "lock"}, "spec": {"renewTime": stamp}}
    assert update_of(lease, 5) == LeaseUpdated(5, 5, "lock")


@pytest.mark.parametrize(
    ("updates", "expected"),
    [
        ([by("a", 0), by("a", 2)], False),
        ([by("a", 0, lease="x/member-a")], True),
        ([by("a", 0, "lock")], True),
        ([by("a", 0, lease="x/member-id97")], True),
        ([by("a", t) for t in (0, 2, 4, 20)], False),
        ([by("a", t) for t in (0, 2, 4, 25)], True),
        ([by("a", 0), by("a", 2), by("b", 40)], False),
    ],
)
def test_a_lease_for_which_nobody_competes_is_a_heartbeat(updates, expected):
    assert is_heartbeat(Lease(updates)) == expected


@pytest.mark.parametrize(("duration", "retry"), [(15, 2), (15, 5), (5, 2), (137, 26)])
def test_the_failover_limit_covers_the_largest_jitter_of_client_go(duration, retry):
    lease = Lease([by("a", n * retry) for n in range(3)])
    assert retry_period(lease) == retry
    assert duration + 2 * 2.2 * retry < failover_limit(duration, retry) <= 3 * duration
