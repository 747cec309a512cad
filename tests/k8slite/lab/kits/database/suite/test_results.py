"""The causes, fixes and further failures that a row of `chaos database` shows."""

from types import SimpleNamespace

from k8slite.lab.checkers import starvation
from k8slite.lab.checkers.checker import conclude
from k8slite.lab.checkers.starvation import unless_starved
from k8slite.lab.journal import AppState, LogLine
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.verdict import Check, Result, Verdict, Violation
from k8slite.lab.kits.database.suite.results import DatabaseRow
from k8slite.lab.kits.leader.checks import ApplicationLeader
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.results import Results
from tests.k8slite.lab.kits.database.failover_model import (
    END,
    FAULT,
    HEALING,
    NEW,
    OLD,
    PROMOTION,
    Story,
    Stretch,
    failover,
)


def row_of(story):
    journal = story.tell().journal()
    verdict = Verdict("partition", [*story.checks().values(), *ApplicationLeader().check(journal)])
    return DatabaseRow(SuiteTest("partition", "partition"), verdict, verdict.result)


def causes(row):
    return [diagnosis.cause for diagnosis in row.diagnoses]


def split_brain():
    story = failover("partition", goes_on=END - FAULT)
    story.lead(PROMOTION, OLD, NEW)
    story.records.append(MemberRead(END, "data", OLD, True, 90, 50, 50, unchanged=60, waited=60))
    return story


def without_failover(**options):
    story = Story("node", [Stretch(OLD, 0, FAULT), Stretch(OLD, HEALING, END)], **options)
    story.options["failover"] = "Sentinel"
    return story


def test_a_lasting_split_brain_is_named_beside_the_loss_and_hides_no_other_cause():
    row = row_of(split_brain())
    assert row.finding.startswith("lost ")
    assert causes(row) == ["splitBrain", "unfencedPrimary"]
    assert any(line.startswith("also: db-0 and db-1 are leaders") for line in row.details)
    assert "fix: none is known" in row.details


def test_an_inconclusive_row_says_what_to_change():
    checks = [
        Check("data", Result.INCONCLUSIVE, "no fault hit the primary"),
        Check("untested", Result.INCONCLUSIVE, "raise --failover-timeout"),
    ]
    verdict = Verdict("disk-loss", checks)
    row = DatabaseRow(SuiteTest("disk-loss", "disk-loss"), verdict, verdict.result)
    assert row.finding == "raise --failover-timeout"


def test_a_moment_of_starvation_does_not_explain_a_lasting_split_brain(monkeypatch):
    def result(start, end):
        samples = [SimpleNamespace(t=start, end=end, ran=1.0, waited=20.0)]
        monkeypatch.setattr(starvation, "starved_samples", lambda _: samples)
        journal = split_brain().tell().journal()
        return unless_starved(next(ApplicationLeader().check(journal)), journal).result

    assert result(PROMOTION - 4, PROMOTION) == "fail"
    assert result(PROMOTION, END) == "inconclusive"


def test_a_database_without_a_primary_gets_a_cause_although_nothing_can_be_read():
    story = Story("node", [Stretch(OLD, 0, FAULT)], engine="mysql", has_reads=False)
    story.settings["group_replication_group_name"] = "a group"
    story.lead(FAULT + 1)
    row = row_of(story)
    assert (row.result, causes(row)) == ("fail", ["noPrimary"])
    assert "bootstrap the group" in row.diagnoses[0].fix


def test_a_missing_failover_quotes_sentinel():
    story = without_failover(engine="redis", settings={"appendfsync": "unknown"})
    story.records.append(LogLine(20, f"{NEW}/sentinel", "# -failover-abort-slave-timeout master"))
    row = row_of(story)
    assert row.finding.startswith("no replica took over in the 15s of `the fault`, although Sent")
    assert "-failover-abort-slave-timeout" in row.diagnoses[0].text
    assert "`CONFIG`" in row.diagnoses[0].fix


def test_a_missing_failover_is_blamed_on_an_operator_that_was_down():
    story = without_failover(also_hit=("system/manager-1",))
    story.records.append(AppState(0.0, "operator", ["system/manager-1"]))
    assert causes(row_of(story)) == ["managerDown"]
    story.records.append(AppState(1.0, "operator", ["system/manager-1", "system/manager-2"]))
    assert causes(row_of(story)) == ["noFailover"]


def test_an_operator_is_not_blamed_if_the_members_elect_their_own_primary():
    story = without_failover(also_hit=("system/manager-1",), engine="etcd")
    story.records.append(AppState(0.0, "operator", ["system/manager-1"]))
    assert causes(row_of(story)) == ["noFailover"]


def test_an_operator_changes_the_fix_and_never_the_verdict():
    fixes = {}
    for group in ("", "postgresql.cnpg.io", "unseen.example.com"):
        story = failover("partition", goes_on=HEALING - FAULT)
        story.options["operator"] = group
        row = row_of(story)
        assert (row.result, causes(row)) == ("fail", ["unfencedPrimary"])
        fixes[group] = row.diagnoses[0].fix
    assert fixes[""].startswith("set `synchronous_standby_names = ")
    assert "set `spec.postgresql.synchronous`" in fixes["postgresql.cnpg.io"]
    assert fixes["unseen.example.com"].startswith(f"{fixes['']}; the operator writes")


def test_advice_about_probes_is_left_out_if_an_operator_writes_them():
    probe = Diagnosis("livenessProbe", "its liveness probe failed", "check only the process")
    restart = conclude("appReady", "", [Violation(END, "db-0 is not ready", diagnoses=[probe])])
    checks = failover("partition", goes_on=HEALING - FAULT).tell().checks()
    verdict = Verdict("partition", [*checks.values(), restart])

    def causes_with(**load):
        test = SuiteTest("partition", "partition", {"load": [{"database": load}]})
        return causes(DatabaseRow(test, verdict, verdict.result))

    assert causes_with() == ["unfencedPrimary", "livenessProbe"]
    assert causes_with(operator="postgresql.cnpg.io") == ["unfencedPrimary"]


def test_the_page_shows_a_setting_as_code():
    row = row_of(failover("partition", goes_on=HEALING - FAULT))
    assert "<code>synchronous_standby_names = " in Results("db", "", [row]).as_page()


def test_a_brokers_tolerated_loss_is_not_repeated_as_a_note():
    loss = "lost 9 unsynced writes"
    check = Check("data", Result.PASS, f"{loss}; 0 out of order, 0 duplicates")
    verdict = Verdict("power", [check], caveats=[loss, "another caveat"])
    row = DatabaseRow(SuiteTest("power", "power"), verdict, Result.PASS)
    assert (loss in row.finding, row.notes) == (True, ["another caveat"])
