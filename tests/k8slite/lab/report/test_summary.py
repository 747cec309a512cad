"""The tables of a verdict in the terminal."""

import pytest

from k8slite.lab.journal import Op, Probe
from k8slite.lab.journal.verdict import Check, Failover, Result, Verdict
from k8slite.lab.report.results import show_verdict
from tests.k8slite.lab.journals import judged

READY = {"ref": "deployment/web", "jsonPath": ".status.readyReplicas", "equals": 3}


def refused_for_a_while(record):
    if isinstance(record, Op) and record.load == "http" and 5 < record.t < 6:
        return record._replace(outcome="fail", error="refused")
    return record


@pytest.mark.parametrize(
    ("entry", "opening"),
    [
        ({"object": READY}, "became true after 200ms: probes 2"),
        ({"object": {**READY, "sometimes": True}}, "held at 1 of 2 probes"),
        ({"command": {"run": "./check"}}, "became true after 200ms (the probe at 20.10s saw: 2)"),
        ({"latency": {"load": "http", "p50": "9s"}}, "within the limit, with "),
        ({"outage": {"load": "http"}}, "an outage of http"),
    ],
)
def test_a_passed_row_begins_with_what_held(entry, opening):
    probes = Probe(20.1, 0, False, "2"), Probe(20.3, 0, True, "3")
    verdict = judged(*probes, change=refused_for_a_while, expect=[entry])
    rows = [line.split(maxsplit=2) for line in show_verdict(verdict, color=False).splitlines()]
    passed = {row[0]: row[2] for row in rows if row[1:2] == ["pass"]}
    (name,) = entry
    assert passed[name].startswith(opening)
    assert not [text for text in passed.values() if "fail" in text]


@pytest.mark.parametrize(("limit", "result"), [("50%", "pass"), ("0%", "fail")])
def test_only_tolerated_errors_are_said_to_be_within_the_limit(limit, result):
    expect = [{"errors": {"load": "http", "max": limit}}]
    check = judged(change=refused_for_a_while, expect=expect).check("errors")
    assert check.result == result
    assert check.text.startswith("within the limit") == (result == "pass")


def failover_table(role, old, new):
    failover = Failover(role, 3.0, old, new, 0, "", 15.0, 0.1, None, None)
    verdict = Verdict("test", [Check("leader", Result.PASS, "")], [failover])
    return show_verdict(verdict, color=False).split("\n\n")[1].splitlines()


def test_the_failover_table_stays_narrow_and_keeps_the_ends_of_long_names():
    lease = "knative-serving/controller.knative.dev.serving.pkg.reconciler.route.00-of-01"
    pod = "knative-serving/net-kourier-controller-5d8c7b9f4d-"
    heading, row = failover_table(lease, f"{pod}x2k4p", f"{pod}m9q7z")
    assert heading.split() == ["FAILOVER", "LEADER", "AT", "DETECTION", "ELECTION", "TOTAL"]
    assert len(row) <= 132
    assert row.count("knative") == 1
    assert all(end in row for end in ("route.00-of-01", "x2k4p -> ", "m9q7z"))


def test_leaders_keep_their_namespaces_only_if_nothing_else_tells_them_apart():
    assert " db-0 -> db-1 " in failover_table("db", "east/db-0", "east/db-1")[1]
    assert " east/db-0 -> west/db-0 " in failover_table("db", "east/db-0", "west/db-0")[1]
