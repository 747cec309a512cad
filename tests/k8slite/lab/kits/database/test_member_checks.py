"""Which final reads, outages and faults count in the verdict on a database."""

import itertools

import pytest

from k8slite.lab.engines import ENGINES
from k8slite.lab.journal import Call, ClientStarted, FaultEnded, LoadStarted, LogLine, measures
from k8slite.lab.journal.application_records import (
    DataGone,
    MemberRead,
    MemberSettings,
    Replicated,
    WriteEndpoint,
)
from k8slite.lab.kits.database.observer import RecentWrites
from tests.k8slite.lab.kits.database.failover_model import (
    END,
    FAULT,
    NEW,
    OLD,
    PROMOTION,
    STEP,
    THIRD,
    failover,
)


def test_a_member_that_is_stuck_with_any_difference_fails():
    for missing, extra, unchanged in itertools.product([0, 3], [0, 3], [1, 20]):
        story = failover(has_reads=False).tell()
        read = MemberRead(END, "data", THIRD, True, 9, missing, extra, unchanged, waited=30)
        story.records.append(read)
        expected = "pass" if not (missing or extra) else "fail" if unchanged > 1 else "inconclusive"
        assert story.checks()["members/data"].result == expected, read


@pytest.mark.parametrize(("leader", "result"), [(OLD, "pass"), (THIRD, "inconclusive")])
def test_a_fault_tests_the_database_only_if_its_victim_was_the_primary(leader, result):
    story = failover().tell()  # the victim acknowledges writes, as a writable replica does
    story.lead(FAULT - 10, leader)
    check = story.checks()["data"]
    assert (check.result, "no fault hit the primary" in check.text) == (result, leader != OLD)


@pytest.mark.parametrize("beside", [OLD, NEW])
def test_the_writes_of_a_client_beside_a_pod_that_is_cut_off_do_not_shorten_the_outage(beside):
    story = failover("partition").tell()
    story.records.append(ClientStarted(0.0, "data", "extra", beside))
    for n, t in enumerate(range(int(FAULT) + 1, int(PROMOTION)), 100_000):
        story.calls.insert(0, Call(t, t, "data", "extra", "add", "ok", -2 * n, -2 * n + 1, "", n))
    check = story.checks()[f"{measures.OUTAGE}/data"]
    (outage,) = check.measurements
    exception = f"except to clients that were cut off with {OLD.partition('/')[2]} "
    assert (exception in check.text) == (beside == OLD)
    assert outage.value == pytest.approx(PROMOTION - FAULT if beside == OLD else 1, abs=STEP)


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize(("pod", "is_named"), [(OLD, True), (THIRD, False)])
def test_data_on_no_volume_explains_a_restarted_member_that_cannot_rejoin(engine, pod, is_named):
    story = failover(has_reads=False, engine=engine).tell()
    story.records.append(MemberSettings(1.0, "data", pod, engine, {}, unmounted="/data"))
    story.records.append(MemberRead(END, "data", pod, False, error="refused"))
    diagnoses = story.checks()["members/data"].violation.diagnoses
    assert any("/data is on no volume" in found.text for found in diagnoses) == is_named


def test_members_have_rejoined_only_when_a_write_from_after_the_fault_is_on_all_of_them():
    story = failover().tell()
    observer = RecentWrites("db")
    journal = story.journal()
    records = [record for kind in (LoadStarted, FaultEnded, Call) for record in journal.of(kind)]
    for record in [*records, WriteEndpoint(0.0, "data", "db")]:
        observer.saw_record(record)
    early, late = story.writes[0][1], story.writes[-1][1]
    for call, is_everywhere, holds in [(early, True, 0), (late, False, 0), (late, True, 1)]:
        observer.saw_record(Replicated(END, "data", [call.value], is_everywhere))
        assert observer.has_replicated()[0] == holds


def causes_of(story):
    return story.checks()["members/data"].violation.diagnoses


@pytest.mark.parametrize(
    ("fault", "sync_binlog", "pod", "written", "cause"),
    [
        ("power-loss", "0", OLD, FAULT - 1, "unsyncedWrites"),
        ("power-loss", "1", OLD, FAULT - 1, "skippedWrites"),
        ("power-loss", "0", THIRD, FAULT - 1, "skippedWrites"),
        ("power-loss", "0", OLD, END - 9, "skippedWrites"),
        ("node", "0", OLD, FAULT - 1, "skippedWrites"),
    ],
)
def test_a_gap_is_blamed_on_a_setting_only_if_a_power_loss_can_have_left_it(
    fault, sync_binlog, pod, written, cause
):
    settings = {"log_bin": "ON", "sync_binlog": sync_binlog}
    story = failover(fault, has_reads=False, engine="mysql", settings=settings).tell()
    value = next(call.value for _, call in story.writes if call.t > written)
    read = MemberRead(END, "data", pod, True, 9, 1, unchanged=10, skipped=[value], cut_short=True)
    story.records.append(read)
    (diagnosis,) = causes_of(story)
    assert diagnosis.cause == cause
    assert ("set `sync_binlog = 1`" in diagnosis.fix) == (cause == "unsyncedWrites")


def test_each_member_and_each_of_its_flaws_gets_a_cause():
    settings = {"innodb_flush_log_at_trx_commit": "2"}
    story = failover("power-loss", has_reads=False, engine="mysql", settings=settings).tell()
    story.records += [
        MemberRead(END, "data", OLD, True, 9, 1, 2, unchanged=10, skipped=[1]),
        MemberRead(END, "data", THIRD, False, error="refused"),
        LogLine(END - 2, f"{THIRD}/db", "0 [ERROR] The table is full"),
        LogLine(END - 1, f"{THIRD}/db", "9 [Warning] Aborted connection 9 (Got an error reading)"),
    ]
    diverged, gap, unknown = causes_of(story)
    assert (diverged.cause, gap.cause) == ("errantTransactions", "unsyncedWrites")
    assert unknown.text.endswith('The table is full"')


def test_a_member_needs_no_cause_of_its_own_for_lacking_data_that_has_vanished():
    story = failover("power-loss", has_reads=False).tell()
    story.records += [
        MemberRead(END, "data", THIRD, False, error="no such table"),
        LogLine(END - 2, f"{THIRD}/db", "0 [ERROR] The table is full"),
    ]
    assert [each.cause for each in causes_of(story)] == ["unknownCause"]
    story.records.append(DataGone(END, "data", "no such table"))
    assert list(causes_of(story)) == []


def test_no_new_copy_is_advised_if_no_member_has_the_data():
    story = failover("lose-disk", has_reads=False).tell()
    story.records.append(MemberRead(END, "data", OLD, True, error="no such table"))
    assert "memberNotRebuilt" in [each.cause for each in causes_of(story)]
    story.records.append(DataGone(END, "data", "no such table"))
    assert "memberNotRebuilt" not in [each.cause for each in causes_of(story)]


def test_a_wait_that_an_interrupt_has_cut_short_proves_no_failure():
    story = failover(has_reads=False).tell()
    read = MemberRead(END, "data", THIRD, True, 9, 3, unchanged=20, waited=20, cut_short=True)
    story.records.append(read)
    check = story.checks()["members/data"]
    assert (check.result, "db-2 lacks 3" in check.text) == ("inconclusive", True)
