"""Judges trimmed journals of real operators and servers, whose logs show what happened."""

import lzma
from pathlib import Path
from typing import NamedTuple

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import measures, read_journal

pytestmark = pytest.mark.slow
CHECKS = ("data", "failover/data", "endpoints/data", "outage/data", "members/data")


class Truth(NamedTuple):
    name: str
    lost: int
    failures: dict
    """By the name of each check that must fail, its first cause."""
    fix: str = ""


RUNS = [
    # CloudNativePG 1.30.0 without its isolation check: pg-1 went on, and was later rewound.
    Truth("cloudnativepg-partition", 2015, {"data": "unfencedPrimary"}, "postgresql.synchronous"),
    # OT-CONTAINER-KIT's redis-operator 0.26.0: db-master stayed empty while the node was dead, and
    # then led to db-0, which had come back as a primary.
    Truth(
        "redis-operator-node",
        255,
        {"data": "returnedPrimary", "failover/data": "staleService"},
        "ask Sentinel",
    ),
    # mariadb-operator 26.6.0: db-0 gave up semi-synchronous replication after ten seconds. Later,
    # its replication ended with error 1236.
    Truth(
        "mariadb-operator-partition",
        1487,
        {"data": "unfencedPrimary", "members/data": "errantTransactions"},
        "stop a primary that is cut off",
    ),
    # The same, but db-0 had also lost its last unsynced writes. The other members kept those.
    Truth(
        "redis-operator-power-loss",
        210,
        {"data": "returnedPrimary", "failover/data": "staleService"},
        "min-replicas-to-write 1",
    ),
    # CloudNativePG with synchronous replication, cut off until pg-rw led to a successor.
    Truth("cloudnativepg-synchronous", 0, {}),
    # Redis with Sentinel and fencing, whose Service db-master selects db-0 by name.
    Truth("redis-stale-service", 84, dict.fromkeys(CHECKS[1:4], "staleService"), "ask Sentinel"),
    # Each of two Redis servers promoted the other in its preStop hook, and went on for 20 seconds.
    Truth("redis-lossy-handover", 1251, {"data": "lossyHandover"}, "CLIENT PAUSE"),
]


def lines_of(name):
    with lzma.open(Path(__file__).with_name("recorded") / f"{name}.jsonl.xz") as file:
        return list(file)


def test_each_way_in_which_one_run_lost_writes_gets_its_cause():
    """The evicted db-2 went on beside its successor. Then the operator chose the stale db-0."""
    check = judge(read_journal(lines_of("redis-operator-replace"))).check("data")
    causes = [diagnosis.cause for diagnosis in check.violation.diagnoses]
    assert causes == ["stalePromotion", "lossyHandover"]


@pytest.mark.parametrize("truth", RUNS, ids=lambda truth: truth.name)
@pytest.mark.parametrize("names_servers", [True, False])
def test_a_real_run_gets_its_true_verdict_even_if_no_server_names_itself(truth, names_servers):
    lines = [line for line in lines_of(truth.name) if names_servers or b'"servedBy"' not in line]
    verdict = judge(read_journal(lines))
    checks = [check for check in verdict.checks if check.name in CHECKS]
    failed = {check.name: check.violation for check in checks if check.result != "pass"}
    assert {name: found.diagnoses[0].cause for name, found in failed.items()} == truth.failures
    measured = {m.name: m.value for m in verdict.check("data").measurements}
    assert measured[measures.LOST] == truth.lost
    assert truth.fix in "".join(found.diagnoses[0].fix for found in failed.values())
