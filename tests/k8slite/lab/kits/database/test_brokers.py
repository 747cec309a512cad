"""A `database` load with a broker's client, against a replicated log on virtual time."""

import contextlib

import pytest
import trio

from k8slite.lab.checkers import judge
from k8slite.lab.engines import ENGINES
from k8slite.lab.journal import AppState, Call, Journal, LoadStarted, measures
from k8slite.lab.journal.application_records import DatabaseObject, MemberRead, MemberSettings
from k8slite.lab.journal.fixes import SetSetting
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.checks import DatabaseHistory
from k8slite.lab.kits.database.deliveries import with_deliveries, without_duplicates
from k8slite.lab.kits.database.fixes import fix_of
from k8slite.lab.kits.database.objects import config_files_of
from k8slite.lab.kits.database.observer import RecentWrites
from k8slite.lab.kits.database.runs import DatabaseRun
from k8slite.lab.workloads.table import LOAD
from k8slite.lab.workloads.workload import Abilities
from tests.k8slite.lab.kits.database.test_members import Database
from tests.k8slite.lab.kits.history.applications import FAIL, OK, PODS

GONE = {"type": "gone", "error": "stream not found"}


def judged(*history):
    """Each entry is a read's list, or an add's value, first line, last line and outcome."""
    calls = [
        Call(99, 99, "data", "9", "read", "ok", 99, 100, "", None, entry)
        if isinstance(entry, list)
        else Call(*entry[1:3], "data", "0", "add", entry[3], *entry[1:3], "", entry[0], None)
        for entry in history
    ]
    checker = DatabaseHistory()
    return with_deliveries(checker, checker.check_calls(without_duplicates(calls)), calls)


def figures(check):
    values = {each.name: each.value for each in check.measurements}
    return [values[name] for name in (measures.LOST, measures.OUT_OF_ORDER, measures.DUPLICATED)]


IN_TURN = [(1, 1, 2, "ok"), (2, 3, 4, "ok"), (3, 5, 6, "ok")]


@pytest.mark.parametrize(
    ("history", "cause", "expected"),
    [
        ([*IN_TURN, [1, 2, 3]], None, [0, 0, 0]),
        ([*IN_TURN, [1, 2, 1, 2, 3, 1]], None, [0, 0, 3]),
        ([*IN_TURN, [3, 1, 2]], Cause.OUT_OF_ORDER, [0, 2, 0]),
        ([*IN_TURN, [2, 1, 2, 3]], Cause.OUT_OF_ORDER, [0, 1, 1]),
        ([*IN_TURN, [3, 3, 1]], Cause.LOST, [1, 1, 1]),
        ([(1, 1, 3, "ok"), (2, 2, 4, "ok"), [2, 1]], None, [0, 0, 0]),
        ([(1, 1, 2, "info"), (2, 3, 4, "ok"), [2, 1]], None, [0, 0, 0]),
        ([(1, 1, 2, "ok"), (2, 3, 4, "info"), [2, 1]], Cause.OUT_OF_ORDER, [0, 1, 0]),
        ([(1, 1, 2, "ok"), (2, 3, 4, "fail"), [1, 2]], Cause.DIRTY_READ, [0, 0, 0]),
    ],
)
def test_only_an_acknowledgement_fixes_the_order_and_duplicates_are_counted(
    history, cause, expected
):
    check = judged(*history)
    assert (check.cause, figures(check)) == (cause, expected)


class Broker(Database):
    """db-0 leads one log until it is cut off. `damage` changes the log at the healing."""

    def __init__(self, damage=lambda log: log, *, behind=(), consumes=False, refused_drops=0):
        super().__init__()
        self.log = None
        self.damage, self.behind, self.consumes = damage, behind, consumes
        self.refused_drops = refused_drops

    async def answer(self, client, op):
        match op["f"]:
            case "status":
                return {**OK, "value": {"role": "peer", "directory": "/data"}}
            case "setup":
                self.log = []
            case "leader":
                return {**OK, "value": self.log is not None and client.pod == self.primary}
            case "drop" if self.refused_drops:
                self.refused_drops -= 1
                return FAIL
            case "drop":
                self.log = None
            case _ if self.log is None:
                return GONE
            case _ if self.is_faulty and client.pod == PODS[0]:
                return FAIL
            case "in-sync" if self.is_healed and client.pod in self.behind:
                return {**FAIL, "error": "it is offline"}
            case "add":
                self.log.append(op["value"])
            case "read":
                return {**OK, "value": self.deliver()}
        return OK

    def deliver(self):
        delivered = self.log[:]
        if self.consumes:
            self.log.clear()
        return delivered

    def fail_over(self):
        self.journal.write(FaultTraits.of(self.journal.now(), 1, Trait.CUTS_LINKS))
        self.primary = PODS[1]

    def rejoin(self):
        self.log = self.damage(self.log)

    async def verdict(self, **options):
        self.lead(self.primary)
        hooks = {"begin": Broker.fail_over, "heal": Broker.rejoin}
        await self.run("database", client="nats", maxLoss="bounded", **hooks, **options)
        return judge(Journal(self.records))


@pytest.mark.long
@pytest.mark.parametrize("consumes", [False, True])
@pytest.mark.parametrize(
    ("damage", "cause", "expected"),
    [
        (lambda log: [*log, *log[:4]], None, [0, 0, 4]),
        (lambda log: log[2:], Cause.LOST, [2, 0, 0]),
        (lambda log: [*log[1:], log[0]], Cause.OUT_OF_ORDER, [0, 1, 0]),
    ],
    ids=["duplicates", "loss", "order"],
)
async def test_a_run_reports_what_consumers_get(
    autojump_clock, monkeypatch, consumes, damage, cause, expected
):
    monkeypatch.setattr(ENGINES["nats"], "consumes", consumes)
    check = (await Broker(damage, consumes=consumes).verdict()).check("database")
    assert (check.cause, figures(check)) == (cause, expected), check.text


@pytest.mark.long
@pytest.mark.parametrize("behind", [(), (PODS[2],)])
async def test_a_replica_that_stays_behind_has_not_rejoined_and_fails(autojump_clock, behind):
    broker = Broker(behind=behind)
    check = (await broker.verdict(settleTimeout="3s")).check("members/database")
    assert check.result == ("fail" if behind else "pass")
    assert ("db-2 has no current replica of the stream" in check.text) == bool(behind)
    writes = RecentWrites("db")
    for record in broker.records:
        writes.saw_record(record)
    writes.saw_record(AppState(99, "db", pods=[f"default/{pod}" for pod in PODS]))
    assert writes.has_replicated()[0] == (not behind)


@pytest.mark.long
async def test_the_stream_is_removed_after_an_election_and_its_leader_is_not_deposed(
    autojump_clock,
):
    class Watched(Broker):
        async def before_fault(self, loads):
            (driver,) = loads.clients
            self.pod = driver.pool.listed[1]
            self.probe = driver.new_probe(self.nursery)
            self.nursery.start_soon(self.watch)

        async def watch(self):
            async with contextlib.aclosing(self.probe):
                while self.log is not None:
                    await trio.sleep(0.1)
                    answers.append((await self.probe.ask_if_leader(self.pod)).value)

        async def answer(self, client, op):
            answer = await super().answer(client, op)
            await trio.sleep(op["f"] == "drop")
            return answer

    answers = []
    broker = Watched(refused_drops=10)
    await broker.verdict(cleanUp=True)
    assert (broker.log, set(answers)) == (None, {True})


@pytest.mark.long
async def test_a_vanished_stream_fails_without_a_wait_for_its_replicas(autojump_clock):
    broker = Broker(lambda log: None)
    check = (await broker.verdict(settleTimeout="5s")).check("database")
    assert (check.cause, "stream not found" in check.text) == (Cause.LOST, True)
    assert [read.waited < 5 for read in broker.of(MemberRead)] == [True] * 3


def test_no_other_load_takes_the_client_of_a_broker():
    cluster = Abilities(pods=True, simulated=False, services=True)
    assert "only in a `database` load" in LOAD.read({"set": {"client": "nats"}}).why_not(cluster)
    assert not LOAD.read({"database": {"client": "nats"}}).why_not(cluster)


@pytest.mark.parametrize(
    ("text", "patched"),
    [
        (
            '{\n  "jetstream": {\n    "store_dir": "/data"\n  }, "token": $WORD, "key_file": "k"}',
            '{\n  "jetstream": { "sync_interval": "always",\n    "store_dir": "/data"\n  }',
        ),
        (
            "# jetstream {\njetstream { sync_interval = 2m }",
            'jetstream { sync_interval = "always" }',
        ),
        ("jetstream {}\nauthorization { user: a, password: b }", None),
        ('jetstream {}\ncluster { routes: ["nats://a:b@mq:6222"] }', None),
        ('jetstream { key: "encrypts the files" }', None),
        ("jetstream: enabled", None),
    ],
)
def test_a_setting_becomes_a_patch_of_a_configuration_file_without_secrets(text, patched):
    files = config_files_of({"metadata": {}, "data": {"a.conf": text}}, ENGINES["nats"])
    records = [
        load := LoadStarted(0, "data", "database"),
        MemberSettings(0, "data", "default/db-0", "nats", {"sync_interval": "120s"}),
        DatabaseObject(0, "data", "v1", "ConfigMap", "default", "mq", files),
    ]
    fix = fix_of(DatabaseRun(Journal(records), load), DatabaseCause.UNSYNCED_WRITES)
    assert "set `sync_interval: always` instead of `120s`" in str(fix)
    (change,) = fix.changes
    assert patched in change.new if patched else isinstance(change, SetSetting)
