"""`python -m bench.compare --only failover` names the regressions that clients would see."""

import netsim
from bench.compare.failovers import rows_of
from bench.compare.ratios import WORSE, report
from bench.compare.simulated_failover import Case, Outcome, draw_cases, fail_over


def worse(before, now):
    rows = list(rows_of({"case": before}, {"case": now}))
    assert "case: outage" in report({"commit": "old", "results": rows})
    return [row["what"] for row in rows if row["verdict"] == WORSE]


def test_split_votes_and_even_one_new_error_are_regressions():
    good = [Outcome(1, 0, [], 1)] * 5
    bad = [Outcome(1, 1, [], 1)] * 4 + [Outcome(1, 1, ["watch: Compacted"], 1)]
    assert worse(good, bad) == ["case: split votes", "case: watch: Compacted"]
    assert worse(bad, good) == []


def test_a_watch_that_recovers_later_is_a_regression():
    assert worse([Outcome(1, 0, [], 1)] * 2, [Outcome(1, 0, [], 2)] * 2) == [
        "case: watch outage, ms"
    ]


def test_a_seed_selects_distinct_cases_that_pair_all_faults_and_keep_a_quorum():
    cases = draw_cases(1, 200)
    assert cases == draw_cases(1, 200) != draw_cases(2, 200)
    assert len(set(map(str, cases))) == 200
    assert len({(case.fault, case.follower_fault) for case in cases[:12]}) == 12
    for case in cases:
        if case.follower_fault != "briefly absent":
            assert case.size - 1 - len(case.followers) > case.size / 2


def test_a_client_without_keepalives_is_found(monkeypatch):
    def runs():
        case = Case("handover", firewall="client")
        return [netsim.run(seed, fail_over, case).result for seed in range(3)]

    before = runs()
    monkeypatch.setattr("raftkv.client.selection.KEEPALIVE_SECONDS", 1e6)
    assert "case: outage, ms" in worse(before, runs())
