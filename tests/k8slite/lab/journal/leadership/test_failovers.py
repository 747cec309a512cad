"""A failover begins when the old leader stopped serving, whether or not a fault was injected."""

import random

import pytest

from k8slite.lab.journal import (
    AppState,
    Call,
    ClientStarted,
    FaultEnded,
    FaultStarted,
    FirstCommit,
    Journal,
    LeaseHeld,
    LoadStarted,
    Member,
    Op,
    Phase,
    Readiness,
    RoleChanged,
)
from k8slite.lab.journal.application_records import DirectClient
from k8slite.lab.journal.component_records import LastRenewal, LeaseExpiry
from k8slite.lab.journal.leadership.failovers import failovers
from k8slite.lab.journal.work_records import LeaseUpdated, WorkWatched
from k8slite.lab.kits.leader.failover import FailoverTime
from tests.k8slite.lab.client_gaps import understated_failovers

A, B = PODS = ("default/a", "default/b")
LEASE = "default/lock"
LATENCY = 0.004


def fault(kind, target, start, end=30):
    number = round(1000 * start)
    return [FaultStarted(start, number, kind, kind, [target]), FaultEnded(end, number)]


def writes(stop, resume, rate=20, load="api", kind="put"):
    """Writes that succeed until `stop`. Those up to `resume` fail."""
    times = (number / rate for number in range(int(30 * rate)))
    return [
        Op(t, t, t + LATENCY, load, kind, "fail" if stop <= t + LATENCY < resume else "ok")
        for t in times
    ]


def election(t, winner="raftkv-2", term=2, *, is_etcd=False):
    roles = [
        RoleChanged(t - 0.01, winner, "candidate", term),
        RoleChanged(t, winner, "leader", term),
    ]
    return roles if is_etcd else [*roles, FirstCommit(t + 0.002, winner, term)]


def journal_of(*records):
    first = [RoleChanged(0, f"raftkv-{n}", "follower" if n > 1 else "leader", 1) for n in (1, 2, 3)]
    return Journal([Phase(0, "steps"), *first, *records, Phase(30, "recovery")])


def check(journal, longest, **options):
    return FailoverTime(longest=longest, **options).check(journal)


def application(stop, resume, rate=20):
    ops = writes(stop, resume, rate, "db", "request")
    calls = [Call(op.t, op.end, "db", "0", "add", op.outcome, 1) for op in ops]
    return [LoadStarted(0, "db", "set", rate, "db"), AppState(0, "db", PODS, [A]), *ops, *calls]


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("role", ["raftkv", "etcd", "db"])
def test_a_failover_lasts_as_long_as_the_gap_of_the_clients(role, seed):
    rng = random.Random(seed)
    for _ in range(15):
        rate = rng.choice([2, 5, 10])
        stop = rng.uniform(3, 8)
        won = stop + rng.uniform(1, 6)
        resume = won + rng.uniform(0.01, 3)
        if role == "db":
            seen = AppState(won, "db", PODS, [B], earliest=won - 0.5)
            records = [*application(stop, resume, rate), seen]
        else:
            read = won + rng.uniform(0, 0.9) * (role == "etcd")  # its log is read late
            records = [*writes(stop, resume, rate), *election(read, is_etcd=role == "etcd")]
        leader = A if role == "db" else "raftkv-1"
        records += rng.choice(
            [
                [],
                fault("kill", leader, stop),
                fault("kill", leader, rng.uniform(stop, won - 0.5)),
                fault("delay", leader, rng.uniform(0, won - 0.5)),
                fault("delay", "default/other", rng.uniform(0, won)),
                fault("partition", "raftkv-3", 0.5, rng.uniform(1, stop)),
            ]
        )
        journal = journal_of(*records)
        (failover,) = failovers(journal)
        assert not understated_failovers(journal, [failover])
        assert failover.start == pytest.approx(stop, abs=1 / rate + 2 * LATENCY)
        assert failover.start + failover.total == pytest.approx(resume, abs=1 / rate + LATENCY)
        assert check(journal, resume - stop - 2 / rate, of=failover.role).result == "fail"
        assert check(journal, resume - stop + 3 / rate, of=failover.role).result == "pass"


def test_the_comparison_with_the_clients_gap_reports_a_missing_failover():
    assert understated_failovers(journal_of(*writes(5, 9), *election(8)), [])


def test_an_outage_of_the_api_servers_is_not_part_of_a_later_failover():
    faults = [*fault("kill", "apiserver-1", 2, 10), *fault("kill", "raftkv-1", 9)]
    (failover,) = failovers(journal_of(*writes(2, 10), *faults, *election(10)))
    assert failover.start == 9


def test_a_fault_that_came_after_the_loss_is_not_its_cause():
    records = [*writes(5, 9), *fault("kill", "raftkv-3", 7), *election(8)]
    (failover,) = failovers(journal_of(*records))
    assert (failover.cause, round(failover.start)) == ("", 5)


def test_a_failover_belongs_to_the_window_of_its_fault_although_it_starts_earlier():
    journal = journal_of(*writes(5, 9), *fault("kill", "raftkv-1", 5.1), *election(8))
    assert failovers(journal)[0].start < 5.1
    assert check(journal, 1, window="during").result == "fail"
    assert check(journal, 1, window="before").result == "inconclusive"


@pytest.mark.parametrize("commits", [True, False])
def test_a_leader_that_is_deposed_before_it_serves_does_not_end_the_failover(commits):
    first = [record for record in election(6) if commits or not isinstance(record, FirstCommit)]
    journal = journal_of(*writes(5, 9), *first, *election(8, "raftkv-3", 3))
    assert max(failover.total for failover in failovers(journal)) == pytest.approx(4, abs=0.1)


def test_the_slowest_waiting_load_ends_a_failover():
    (failover,) = failovers(journal_of(*writes(5, 6.1, load="store"), *writes(5, 9), *election(6)))
    assert failover.total == pytest.approx(4, abs=0.1)


@pytest.mark.parametrize("is_etcd", [False, True])
def test_a_new_leader_that_serves_no_write_does_not_pass(is_etcd):
    journal = journal_of(*writes(5, 99), *election(6, is_etcd=is_etcd))
    assert not failovers(journal)[0].ended
    assert check(journal, 60).result == "inconclusive"


@pytest.mark.parametrize(("longest", "result"), [(1, "inconclusive"), (8, "pass")])
def test_without_a_load_the_commit_indexes_bound_a_failover(longest, result):
    before = [Member(t, "raftkv-2", "follower", 1, min(t, 5)) for t in range(8)]
    after = [Member(t, "raftkv-2", "leader", 2, t) for t in range(9, 12)]
    assert check(journal_of(*before, *election(8, is_etcd=True), *after), longest).result == result


def test_elections_without_a_winner_fail_the_limit():
    campaign = RoleChanged(6, "raftkv-2", "pre-candidate", 1)
    found = check(journal_of(*writes(5, 15), campaign), 3)
    assert (found.result, found.text) == ("fail", "nobody took over from raftkv-1 within 10s")
    cut_off = [*fault("partition", "raftkv-2", 4), *fault("kill", "apiserver-1", 5)]
    assert check(journal_of(*writes(5, 15), campaign, *cut_off), 3).result == "inconclusive"


@pytest.mark.parametrize("is_application", [False, True])
@pytest.mark.parametrize(
    ("faults", "start"),
    [
        pytest.param([], 5, id="it hangs"),
        pytest.param(fault("kill", A, 5.8), 5.8, id="it is killed between two renewals"),
        pytest.param(fault("kill", A, 12), 5, id="it hangs and is then killed"),
        pytest.param(fault("delay", "default/other", 5.8), 5, id="a fault elsewhere"),
        pytest.param(fault("delay", "default/other", 12), 5, id="a later fault elsewhere"),
    ],
)
def test_the_holder_of_a_lease_serves_until_its_last_renewal(faults, start, is_application):
    records = [LeaseHeld(0, LEASE, "a", 1, A), LeaseHeld(20, LEASE, "b", 2, B, silence=15)]
    records.append(LastRenewal(20, LEASE, 5, 1))
    if is_application:
        renewals = [*((t, A) for t in range(6)), (20, B)]
        records += [LeaseUpdated(t, t, LEASE, pod, 15, t, pod=pod) for t, pod in renewals]
        records += [WorkWatched(0, "db", LEASE, 15), AppState(0, "db", PODS, [A])]
        records.append(AppState(20, "db", PODS, [B]))
    (failover,) = failovers(journal_of(*records, *faults))
    assert (failover.start, failover.total) == pytest.approx((start, 20 - start))


@pytest.mark.parametrize(("renewed", "start"), [(5, 5), (11.5, 12)])
def test_a_lease_that_is_released_late_counts_from_its_last_renewal(renewed, start):
    held = [LeaseHeld(t, LEASE, holder, t) for t, holder in ((0, "a"), (12, ""), (13, "b"))]
    (failover,) = failovers(journal_of(*held, LastRenewal(12, LEASE, renewed, 1)))
    assert failover.start == start


@pytest.mark.parametrize("lease", [LEASE, "kube-system/kube-scheduler"])
def test_a_fault_elsewhere_does_not_shorten_the_time_of_an_expired_lease(lease):
    records = [LeaseHeld(0, lease, "a", 1), LastRenewal(20, lease, 5, 1)]
    records += [LeaseExpiry(20, lease, True, 15), LeaseExpiry(22, lease, False)]
    journal = journal_of(*records, *fault("delay", "default/other", 19))
    assert check(journal, 10, of=lease).result == "fail"


def test_a_leader_that_stops_answering_is_lost_since_its_last_answer():
    silent = AppState(8, "db", PODS, unknown=[A], earliest=5)
    states = [AppState(0, "db", PODS, [A]), silent, AppState(9, "db", PODS, [B], earliest=8.5)]
    (failover,) = failovers(journal_of(*states))
    assert (failover.start, failover.total) == (5, 4)


@pytest.mark.parametrize(("server", "start"), [(A, 5), ("default/web", 9)])
def test_http_requests_show_when_a_leader_stopped_if_only_it_answered_them(server, start):
    requests = [op.delivered_to(server) for op in writes(5, 10, load="http", kind="request")]
    states = [AppState(0, "db", PODS, [A]), AppState(9, "db", PODS, [B])]
    (failover,) = failovers(journal_of(LoadStarted(0, "http", "http"), *requests, *states))
    assert failover.start == pytest.approx(start, abs=0.1)


def hung_leader(role, *faults):
    """The leader stops serving at 5 s and is killed at 14 s. Its successor serves from 15 s."""
    if role == "raft":
        records = [*writes(5, 15), *election(14.9)]
    elif role == LEASE:
        records = [LeaseHeld(0, LEASE, "a", 1, A), LeaseHeld(15, LEASE, "b", 2, B, silence=10)]
        records.append(LastRenewal(15, LEASE, 5, 1))
    else:
        records = [*application(5, 15), AppState(14.8, "db", PODS, [B], earliest=14.5)]
    return journal_of(*records, *faults, *fault("kill", "raftkv-1" if role == "raft" else A, 14))


def http(stop, resume, before=A, after=B, rate=20):
    ops = writes(stop, resume, rate, "http", "request")
    routed = [op.delivered_to(before if op.t < stop else after) for op in ops]
    return [LoadStarted(0, "http", "http"), *routed]


def second_load(stop, resume):
    calls = [Call(op.t, op.end, "db2", "0", "add", op.outcome, 1) for op in writes(stop, resume)]
    return [LoadStarted(0, "db2", "set", 20, "db"), *calls]


SECOND_API_SERVER = Readiness(0, "component", "apiserver-2", "ready")


@pytest.mark.parametrize(
    ("role", "others"),
    [
        ("db", fault("delay", "default/other", 4.5)),
        ("db", [*fault("delay", "default/other", 4.5), *http(4.8, 15)]),
        ("db", fault("kill", "apiserver-1", 4.5)),
        (LEASE, fault("delay", "default/other", 5.8)),
        (LEASE, fault("kill", "raftkv-3", 5.8)),
        ("raft", fault("delay", "raftkv-3", 4.5)),
        ("raft", fault("kill", "raftkv-3", 4.5)),
        ("raft", fault("kill", "apiserver-1", 4.5, 6)),
        ("raft", [*fault("kill", "apiserver-1", 4.5), SECOND_API_SERVER]),
        ("raft", [*fault("kill", "apiserver-1", 4.5), LoadStarted(0, "api", "store")]),
    ],
)
def test_a_fault_that_need_not_stop_the_clients_does_not_hide_a_hung_leader(role, others):
    journal = hung_leader(role, *others)
    found = [check(journal, longest, of=role) for longest in (0.5, 2, 11)]
    assert [each.result for each in found] == ["fail", "inconclusive", "pass"]
    assert "another fault" in found[1].text


@pytest.mark.parametrize(
    ("role", "others"),
    [
        ("db", [*fault("pause", "default/c", 4.9), ClientStarted(0, "db", "0", "default/c")]),
        (LEASE, fault("kill", "apiserver-1", 5.5, 14.5)),
        ("raft", [*fault("kill", "raftkv-3", 1, 14.5), *fault("pause", "raftkv-2", 5, 14.5)]),
    ],
)
def test_an_outage_of_what_the_clients_need_is_not_part_of_a_failover(role, others):
    assert check(hung_leader(role, *others), 2, of=role).result == "pass"


def killed_leader(*records):
    """The leader is killed at 5 s, and its successor claims the role at 6 s."""
    states = [AppState(0, "db", PODS, [A]), AppState(6, "db", PODS, [B], earliest=5.8)]
    return journal_of(*states, *records, *fault("kill", A, 5))


@pytest.mark.parametrize(
    "loads",
    [http(5, 20), [*application(5, 6), *http(5, 20)], [*application(5, 6), *second_load(5, 20)]],
)
def test_the_slowest_waiting_load_ends_the_failover_of_an_application(loads):
    journal = killed_leader(*loads)
    assert failovers(journal)[0].total == pytest.approx(15, abs=0.1)
    assert check(journal, 2, of="db").result == "fail"
    assert not understated_failovers(journal, failovers(journal))


@pytest.mark.parametrize("loads", [http(5, 99), [*application(5, 6), *second_load(5, 99)]])
def test_a_failover_has_not_ended_while_a_load_waits(loads):
    assert not failovers(killed_leader(*loads))[0].ended


@pytest.mark.parametrize(
    "load",
    [
        pytest.param(http(5, 20, after=A), id="it may be tied to the old leader's pod"),
        pytest.param(http(5, 6, rate=0.2), id="it seldom asks"),
    ],
)
def test_a_wait_that_the_successor_may_not_have_caused_is_inconclusive(load):
    assert check(killed_leader(*load), 2, of="db").result == "inconclusive"


@pytest.mark.parametrize(
    "load",
    [
        pytest.param(http(5, 20, before="default/web"), id="another pod serves it"),
        pytest.param(http(99, 99, rate=0.25), id="it never waited"),
        pytest.param(second_load(0, 20), id="it never worked"),
        pytest.param(second_load(8, 20), id="it fails later"),
        pytest.param([*second_load(5, 99), DirectClient(0, "db2", "0")], id="it is direct"),
    ],
)
def test_a_load_that_did_not_wait_for_the_leader_does_not_lengthen_a_failover(load):
    assert check(killed_leader(*application(5, 6), *load), 1.1, of="db").result == "pass"


def test_the_comparison_with_the_clients_gap_includes_the_leaders_http_traffic():
    assert understated_failovers(killed_leader(*http(5, 20)), [])
    assert not understated_failovers(killed_leader(*http(5, 20, before="default/web")), [])
