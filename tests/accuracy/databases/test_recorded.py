"""Judges journals of real Redis and Galera servers again."""

import lzma
from pathlib import Path

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import End, Journal, LoadStarted, read_journal
from k8slite.lab.journal.codec import decode
from k8slite.lab.kits.database.checks import check_outage
from k8slite.lab.kits.database.runs import DatabaseRun


def journal_of(name):
    with lzma.open(Path(__file__).with_name("recorded") / f"{name}.jsonl.xz") as file:
        return read_journal(file)


def verdict_of(name):
    return judge(journal_of(name))


@pytest.mark.parametrize(
    ("name", "cause", "setting"),
    [
        ("redis-crash", "noPersistence", "appendonly yes"),
        ("redis-crash-everysec", "unsyncedWrites", "appendfsync always"),
        ("redis-partition", "unfencedPrimary", "min-replicas-to-write 1"),
    ],
)
def test_a_failure_names_its_cause_and_fix_and_quotes_the_resynchronization(name, cause, setting):
    verdict = verdict_of(name)
    violation = verdict.decisive.violation
    (diagnosis,) = violation.diagnoses
    assert (verdict.result, diagnosis.cause) == ("fail", cause)
    assert setting in diagnosis.fix
    assert "Flushing old data" in diagnosis.text
    assert any("Flushing old data" in line.text for line in violation.logs)


@pytest.mark.parametrize(
    ("name", "causes"), [("redis-node", ["slowFailover"]), ("redis-crash", [])]
)
def test_an_outage_is_blamed_on_a_failover_only_if_it_waited_for_one(name, causes):
    journal = journal_of(name)
    (load,) = journal.of(LoadStarted)
    violation = check_outage(DatabaseRun(journal, load), 0.1).violation
    assert [diagnosis.cause for diagnosis in violation.diagnoses] == causes


def test_a_member_that_bootstraps_a_second_cluster_is_named_as_the_cause():
    (diagnosis,) = verdict_of("galera-disk-loss").check("members/data").violation.diagnoses
    assert diagnosis.cause == "emptyPrimary"
    assert "Initializing database files" in diagnosis.text
    assert "bootstrap a new Galera cluster" in diagnosis.fix


def test_direct_writes_to_a_returning_primary_are_shown_apart():
    verdict = verdict_of("redis-node")
    assert verdict.result == "pass"
    assert any(
        note.startswith("redis-0 took and lost 68 direct writes") for note in verdict.caveats
    )


def interrupted(name, t):
    with lzma.open(Path(__file__).with_name("recorded") / f"{name}.jsonl.xz") as file:
        records = [record for record in map(decode, file) if record and record.t <= t]
    return judge(Journal([*records, End(t, "interrupted")]))


def test_an_interrupted_run_tells_what_it_had_found():
    caveats = interrupted("galera-disk-loss", 60.0).caveats
    assert "db-mariadb-0 and db-mariadb-1 had been primaries together since 27.2s" in caveats


@pytest.mark.parametrize("t", [12.0, 20.0, 30.0])
def test_an_interrupt_does_not_fail_a_database_that_would_pass(t):
    assert interrupted("redis-node", t).result == "inconclusive"
