"""The workload `append` against a database in memory, on virtual time."""

import pytest
import trio

from k8slite.lab.journal import Call
from k8slite.lab.journal.verdict import Cause, Result
from tests.k8slite.lab.kits.history.applications import FAIL, OK, Application
from tests.k8slite.lab.kits.history.test_applications import refusal


class Database:
    """A log of commits. `level` says which concurrent commits make a transaction fail."""

    def __init__(self, level="serializable"):
        self.level, self.log = level, []

    def visible(self, app, client, steps):
        return list(self.log)

    async def __call__(self, app, client, op):
        if op["f"] == "setup":
            return OK
        steps, began, done, own = op["value"], len(self.log), [], []
        seen = self.visible(app, client, steps)
        for f, key, element in steps:
            if f == "append":
                own += [(key, element, trio.current_time())]
            found = [each for other, each, _ in (*seen, *own) if other == key]
            done.append([f, key, found or None if f == "r" else element])
        await trio.sleep(0.002)
        guarded = {"serializable": ("r", "append"), "snapshot": ("append",), "none": ()}[self.level]
        changed = {key for key, _, _ in self.log[began:]}
        if any(f in guarded and key in changed for f, key, _ in steps):
            return {**FAIL, "error": "could not serialize"}
        self.log += own
        return {**OK, "value": done}


class Lagging(Database):
    """After the healing, transactions beside db-2 that only read see the state of `lag` ago."""

    def __init__(self, lag):
        super().__init__()
        self.lag = lag

    def visible(self, app, client, steps):
        is_late = app.is_healed and client.pod == "db-2" and all(f == "r" for f, _, _ in steps)
        horizon = trio.current_time() - (self.lag if is_late else 0)
        return [each for each in self.log if each[2] <= horizon]


@pytest.mark.parametrize(
    ("level", "isolation", "anomaly"),
    [
        ("serializable", "strict-serializable", ""),
        ("snapshot", "snapshot-isolation", ""),
        ("snapshot", "serializable", "write skew"),
        ("none", "snapshot-isolation", "which snapshot-isolation forbids"),
    ],
)
async def test_transactions_overlap_enough_to_show_the_level(
    autojump_clock, level, isolation, anomaly
):
    app = Application(Database(level))
    check = await app.run("append", isolation=isolation)
    assert check.result == (Result.FAIL if anomaly else Result.PASS), check.text
    assert anomaly in check.text
    assert {each.environment["K8SLITE_ISOLATION"] for each in app.processes} == {isolation}


async def test_appends_that_no_later_transaction_reads_are_found_lost(autojump_clock):
    database = Database()

    def forget(app):
        database.log[:] = [each for each in database.log if each[0] != database.log[0][0]]

    check = await Application(database).run("append", heal=forget, rate=40)
    assert (check.result, check.cause) == (Result.FAIL, Cause.LOST), check.text


@pytest.mark.parametrize(("limit", "result"), [("20s", Result.PASS), ("2s", Result.INCONCLUSIVE)])
async def test_a_replica_that_lags_loses_nothing(autojump_clock, limit, result):
    check = await Application(Lagging(8)).run("append", rate=40, settleTimeout=limit)
    assert check.result == result, check.text
    assert ("settleTimeout" in check.text) == (result == Result.INCONCLUSIVE)


async def test_the_lists_of_an_earlier_run_are_left_alone(autojump_clock):
    database = Database()
    for _ in range(2):
        app = Application(database)
        assert (await app.run("append", rate=40)).result == Result.PASS
    assert min(key for call in app.of(Call) for _, key, _ in call.value) > 1000


@pytest.mark.parametrize("value", [None, [], "ok", [["r", 1]], [[1, 2, 3]] * 50, [None] * 50])
async def test_an_answer_must_repeat_the_transaction(autojump_clock, value):
    async def answer(app, client, op):
        return {**OK, "value": value}

    assert "each read with its list" in await refusal(Application(answer), "append")
