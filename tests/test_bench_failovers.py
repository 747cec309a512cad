"""`python -m bench.compare --only failover` names the regressions that clients would see."""

import netsim
from bench.compare.failovers import rows_of
from bench.compare.ratios import WORSE, report
from bench.compare.simulated_failover import Case, fail_over


def worse(before, now):
    rows = list(rows_of({"case": before}, {"case": now}))
    assert "case: outage" in report({"commit": "old", "results": rows})
    return [row["what"] for row in rows if row["verdict"] == WORSE]


def test_split_votes_and_even_one_new_error_are_regressions():
    good, bad = [(1, 0, [])] * 5, [(1, 1, [])] * 4 + [(1, 1, ["watch: Compacted"])]
    assert worse(good, bad) == ["case: split votes", "case: watch: Compacted"]
    assert worse(bad, good) == []


def test_a_client_without_keepalives_is_found(monkeypatch):
    def runs():
        case = Case("handover", firewall="client")
        return [netsim.run(seed, fail_over, case).result for seed in range(3)]

    before = runs()
    monkeypatch.setattr("raftkv.client.selection.KEEPALIVE_SECONDS", 1e6)
    assert "case: outage, ms" in worse(before, runs())
