"""What a run says when its final state is late, lost or unreadable, or its state was not made."""

import math
import re

import pytest

from k8slite.cli.chaos_check import _records
from k8slite.lab.checkers import judge
from k8slite.lab.journal import Call, End, FaultEnded, HistoryDoubted, Journal, Observation, Op
from k8slite.lab.report.results import write_results
from tests.k8slite.lab.kits.history.applications import FAIL, INFO, OK, Application
from tests.k8slite.lab.kits.history.test_applications import refusal, rejoin, split

sets_and_queues = pytest.mark.parametrize("kind", ["set", "queue"])


def lost(check):
    return next(each.value for each in check.measurements if each.name == "lost")


def delayed(seconds, which=lambda app, value: True):
    """An application that acknowledges some writes at once, and applies them later."""
    held = []

    async def answer(app, client, op):
        for due, write in [each for each in held if each[0] <= app.journal.now()]:
            held.remove((due, write))
            app.honest(client, write)
        if op["f"] in ("add", "enqueue") and which(app, op["value"]):
            held.append((app.journal.now() + seconds, op))
            return OK
        return None

    return Application(answer)


@sets_and_queues
async def test_writes_that_come_within_the_limit_are_not_lost(autojump_clock, kind):
    assert (await delayed(45, lambda _, value: value > 5).run(kind)).result == "pass"


@sets_and_queues
async def test_the_limit_is_named_and_the_export_shows_no_loss(autojump_clock, kind, tmp_path):
    app = delayed(45)
    check = await app.run(kind, settleTimeout="5s")
    assert (check.result, check.cause) == ("inconclusive", "stillArriving")
    assert re.search(r"after a wait of [56]\S*s; raise the `settleTimeout`", check.text)
    assert math.isnan(lost(check))
    journal = Journal(app.records)
    write_results(journal, judge(journal), tmp_path)
    again = judge(Journal(_records(str(tmp_path / f"history-{kind}.jsonl"), kind)))
    assert again.result == "inconclusive"


@sets_and_queues
async def test_a_stated_limit_waits_for_writes_that_were_overtaken(autojump_clock, kind):
    def held_by_the_fault():
        return delayed(25, lambda app, _: app.is_faulty)

    assert (await held_by_the_fault().run(kind, settleTimeout="30s")).result == "pass"
    check = await held_by_the_fault().run(kind, settleTimeout="10s")
    assert (check.cause, check.remark[:8]) == ("lost", "waited 1")


async def test_a_replica_that_stays_empty_gives_no_pass(autojump_clock):
    async def empty(app, client, op):
        return {**OK, "value": []} if op["f"] == "read" and client.pod == "db-2" else None

    check = await Application(empty).run("set")
    assert check.result == "inconclusive"
    assert check.text.startswith("the replicas of db do not agree: db-2 lacks")


async def test_a_timeout_of_the_replica_that_is_behind_gives_no_pass(autojump_clock):
    reads = []

    async def empty_or_silent(app, client, op):
        if op["f"] != "read" or client.pod != "db-2":
            return None
        reads.append(op)
        return FAIL if app.is_healed and len(reads) % 3 == 0 else {**OK, "value": []}

    assert (await Application(empty_or_silent).run("set")).result == "inconclusive"


async def test_a_set_that_has_stopped_storing_has_lost_what_was_read(autojump_clock):
    async def forget(app, client, op):
        return {**OK, "value": []} if app.is_healed else None

    check = await Application(forget).run("set")
    assert (check.cause, lost(check)) == ("lost", sum(e.value for e in check.measurements[:1]))


async def test_what_only_a_deposed_leader_has_is_lost(autojump_clock):
    async def refuse(app, client, op):
        return FAIL if app.is_healed and client.pod == "db-0" and op["f"] == "add" else None

    check = await Application(refuse).run("set", split, lambda app: app.lead("db-1"))
    assert check.cause == "lost"
    assert check.text.endswith("db-0 acknowledged them while it was cut off")


async def test_an_element_that_one_replica_shows_only_once_is_invented(autojump_clock):
    shown = []

    async def invent(app, client, op):
        if op["f"] == "read" and client.pod == "db-1" and app.is_healed and not shown:
            shown.append(op)
            return {**OK, "value": [10**6]}
        return None

    check = await Application(invent).run("set")
    assert check.cause == "invented"
    assert check.text.endswith("possible cause: `the fault`")


@sets_and_queues
async def test_a_loss_that_could_not_be_counted_is_unknown(autojump_clock, kind):
    async def down(app, client, op):
        return {**FAIL, "error": "gone"} if app.is_healed else None

    check = await Application(down).run(kind)
    assert (check.result, check.cause) == ("inconclusive", "unread")
    assert "lost 0" not in map(str, check.measurements)


@sets_and_queues
async def test_a_store_that_has_vanished_has_lost_all_its_writes(autojump_clock, kind):
    async def vanish(app, client, op):
        if op["f"] in ("add", "enqueue"):
            return {**FAIL, "error": "no responders"} if app.is_healed else None
        return {**OK, "value": [] if kind == "set" else None}

    app = Application(vanish)
    check = await app.run(kind, is_dead=True)
    writes = [c for c in app.of(Call) if c.f in ("add", "enqueue") and c.outcome == "ok"]
    assert (check.cause, lost(check)) == ("lost", len(writes))


@sets_and_queues
async def test_a_store_that_stays_down_is_given_up_early_with_its_error(autojump_clock, kind):
    async def down(app, client, op):
        return {**FAIL, "error": "connection refused"} if app.is_healed else None

    app = Application(down)
    check = await app.run(kind, is_dead=True)
    assert check.text.endswith("cannot be read: it has not recovered (connection refused)")
    assert app.records[-1].t - app.of(FaultEnded)[0].t < 10


async def test_an_interrupted_wait_proves_no_loss(autojump_clock):
    app = Application()
    assert (await app.run("set", split, rejoin)).cause == "lost"
    records = [*app.records[:-1], End(app.records[-1].t, "interrupted")]
    assert judge(Journal(records)).check("set").cause == "stillArriving"


async def test_a_lock_is_held_through_a_fault(autojump_clock):
    def forget(app):
        app.data.holder = None

    assert (await Application().run("lock", heal=forget)).cause == "twoHolders"
    held = (await Application().run("lock")).measurements[-1]
    assert str(held) == "faults that it was held through 1"


async def test_a_lock_without_a_rival_passes_with_a_caveat(autojump_clock):
    check = await Application().run("lock", concurrency=1)
    assert check.result == "pass"
    assert check.caveat.startswith("no holder kept the lock through the fault `the fault`")


async def test_a_lock_that_was_free_during_the_fault_is_untested(autojump_clock):
    async def stall(app, client, op):
        return FAIL if op["f"] == "acquire" and 0.5 < app.journal.now() < 3.2 else None

    check = await Application(stall).run("lock")
    assert (check.result, check.cause) == ("inconclusive", "untested")
    assert check.text.startswith("no holder kept the lock through the fault `the fault`")


async def test_a_lock_that_never_excludes_is_not_excused_as_expired(autojump_clock):
    async def grant(app, client, op):
        return OK

    app = Application(grant)
    assert (await app.run("lock")).cause == "twoHolders"
    assert not app.of(Observation)


async def test_calls_say_whether_they_write(autojump_clock):
    app = Application()
    await app.run("register")
    kinds = {(call.f, call.writes) for call in app.of(Call)}
    assert kinds == {("read", False), ("write", True), ("cas", True)}


async def test_the_mistake_of_a_client_has_its_cause(autojump_clock):
    async def greet(app, client, op):
        return "Hello"

    app = Application(greet)
    await refusal(app)
    assert {each.cause for each in app.of(HistoryDoubted)} == {"badClient"}


async def test_a_lock_that_waits_for_a_lost_clients_lease_is_no_outage(autojump_clock):
    async def orphaned(app, client, op):
        if app.is_faulty and not any(call.outcome == "info" for call in app.of(Call)):
            return INFO
        return {**FAIL, "error": "the lock is taken"} if app.is_faulty or app.is_healed else None

    app = Application(orphaned)
    await app.run("lock", lease="1s", rate=40)
    late = [op for op in app.of(Op) if op.t > app.of(FaultEnded)[0].t]
    assert {op.outcome for op in late} == {"ok"}
