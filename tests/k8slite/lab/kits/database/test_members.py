"""A `set` load with a built-in client, against a replicated database on virtual time."""

from functools import partial
from types import SimpleNamespace

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers import judge
from k8slite.lab.journal import Call, FaultEvidence, FaultStarted, Journal, Note
from k8slite.lab.journal.application_records import STUCK_SECONDS, MemberRead
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.workloads.table import LOAD
from tests.k8slite.lab.kits.history import applications
from tests.k8slite.lab.kits.history.applications import FAIL, OK, PODS, Application

pytestmark = pytest.mark.long
PRIMARY, SUCCESSOR, _ = PODS


class Database(Application):
    """db-0 leads until the fault cuts it off. Then db-1 does, and db-0 copies it after healing."""

    def __init__(self, *, unfenced_writes=0, frozen=(), settings=None, wipes=False):
        super().__init__(answer=type(self).answer)
        self.sets = {pod: set() for pod in PODS}
        self.primary = PRIMARY
        self.unfenced_writes = unfenced_writes
        self.frozen = frozen
        self.settings = settings or {}
        self.wipes = wipes
        self.dropped = 0
        self.spec = {"nodeName": "node-1"}
        self.directory = ""

    async def list(self, *_, **__):
        pods = (await super().list()).items
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        return SimpleNamespace(items=[{**pod, "spec": self.spec, "status": status} for pod in pods])

    async def answer(self, client, op):
        is_direct = "K8SLITE_DIRECT" in client.environment
        is_cut_off = self.is_faulty and client.pod == PRIMARY
        match op["f"]:
            case "status":
                status = {"role": "replica", "settings": self.settings, "directory": self.directory}
                return {**OK, "value": status}
            case "directories":
                return {**OK, "value": []}
            case "read-member":
                return {**OK, "value": sorted(self.sets[client.pod])}
            case "drop":
                self.dropped += 1
                return OK
            case "add" if is_cut_off and is_direct and self.unfenced_writes:
                self.unfenced_writes -= 1
                self.sets[PRIMARY].add(op["value"])
                return OK
            case _ if is_cut_off or (is_direct and client.pod != self.primary):
                return FAIL
            case "add":
                for pod in set(PODS) - {*self.frozen, *[PRIMARY] * self.is_faulty}:
                    self.sets[pod].add(op["value"])
                return OK
        return {**OK, "value": sorted(self.sets[self.primary])}

    def fail_over(self):
        self.journal.write(FaultTraits.of(self.journal.now(), 1, Trait.CUTS_LINKS))
        self.primary = SUCCESSOR
        for values in self.sets.values() if self.wipes else ():
            values.clear()

    def rejoin(self):
        self.sets[PRIMARY] = set(self.sets[SUCCESSOR])

    async def verdict(self, use="redis", env=None, **options):
        client = {"use": use, "env": env}
        hooks = {"begin": type(self).fail_over, "heal": type(self).rejoin, "fault_seconds": 8}
        await self.run("set", client=client, **hooks, **options)
        return judge(Journal(self.records))


class RestartsEmpty(Database):
    """db-0 restarts as an empty primary. The failover comes before the replicas can copy it."""

    def __init__(self, *, serves_application=True, **options):
        super().__init__(**options)
        self.serves_application = serves_application

    async def answer(self, client, op):
        is_direct = "K8SLITE_DIRECT" in client.environment
        reaches_it = client.pod == PRIMARY if is_direct else self.serves_application
        if op["f"] == "add" and self.is_faulty and reaches_it:
            self.sets[PRIMARY].add(op["value"])
            return OK
        return await super().answer(client, op)

    def fail_over(self):
        self.journal.write(FaultTraits.of(self.journal.now(), 1, Trait.CRASHES))
        self.primary = SUCCESSOR
        self.sets[PRIMARY].clear()

    async def verdict(self):
        self.lead(PRIMARY)
        return await super().verdict(direct=True, maxLoss="bounded")


class Skips(Database):
    """db-0 rejoins without one old write."""

    def rejoin(self):
        super().rejoin()
        self.sets[PRIMARY].remove(min(self.sets[PRIMARY]))


class Diverges(Database):
    """db-0 keeps what it took while it was cut off. Later it stops, or else it is copied anew."""

    def __init__(self, *, stops, **options):
        super().__init__(**options)
        self.stops = stops

    def rejoin(self):
        self.frozen = [PRIMARY]
        self.changes_at = self.journal.now() + (2 if self.stops else 50)

    async def answer(self, client, op):
        is_own = op["f"] == "read-member" and client.pod == PRIMARY
        if is_own and self.is_healed and self.journal.now() > self.changes_at:
            if self.stops:
                return {**FAIL, "error": "refused"}
            super().rejoin()
        return await super().answer(client, op)


def causes(check):
    return [diagnosis.cause for diagnosis in check.violation.diagnoses]


async def test_a_ready_replica_without_the_writes_fails(autojump_clock):
    verdict = await Database(frozen=["db-2"]).verdict()
    members = verdict.check("members/set")
    assert (verdict.check("set").result, members.result) == ("pass", "fail")
    assert members.text.startswith("db-2 lacks")


@pytest.mark.parametrize(("options", "is_early"), [({}, True), ({"settleTimeout": "40s"}, False)])
async def test_a_gap_ends_the_wait_unless_the_user_has_chosen_its_length(
    options, is_early, autojump_clock
):
    database = Skips()
    members = (await database.verdict("mysql", direct=True, **options)).check("members/set")
    assert (members.result, causes(members)) == ("fail", ["skippedWrites"])
    assert (database.of(MemberRead)[0].waited < 2 * STUCK_SECONDS) == is_early
    assert any("agree: db-0 differs (1 missing" in note.text for note in database.of(Note))


async def test_a_member_that_only_lacks_the_newest_writes_gets_the_whole_wait(autojump_clock):
    database = Database(frozen=["db-2"])
    await database.verdict("mysql", direct=True)
    assert database.of(MemberRead)[0].waited > 100


async def test_a_diverged_member_is_named_although_it_is_down_at_the_end(autojump_clock):
    database = Diverges(stops=True, unfenced_writes=10**6)
    verdict = await database.verdict("mysql", direct=True, maxLoss="bounded")
    members = verdict.check("members/set")
    assert "refused" in members.text
    assert causes(verdict.check("set")) + causes(members) == [
        "unfencedPrimary",
        "errantTransactions",
    ]
    assert database.of(MemberRead)[0].waited < 2 * STUCK_SECONDS


async def test_the_wait_also_ends_early_if_the_fault_names_only_a_node(autojump_clock, monkeypatch):
    monkeypatch.setattr(applications, "FaultStarted", partial(FaultStarted, targets=["node-1"]))
    monkeypatch.setattr(applications, "FaultEvidence", lambda *known, **_: FaultEvidence(*known))
    database = Diverges(stops=True, unfenced_writes=10**6)
    await database.verdict("mysql", direct=True, maxLoss="bounded")
    assert database.of(MemberRead)[0].waited < 2 * STUCK_SECONDS


async def test_a_diverged_member_has_time_for_a_new_copy_while_the_test_can_pass(autojump_clock):
    database = Diverges(stops=False, unfenced_writes=3, settings={"wsrep_on": "OFF"})
    assert (await database.verdict("mysql", direct=True, maxLoss="bounded")).result == "pass"


async def test_a_primary_that_no_client_reached_while_it_was_cut_off_does_not_pass(autojump_clock):
    verdict = await Database(unfenced_writes=10**6).verdict(env={"CLIENT_HOST": "db-rw"})
    assert verdict.result == "inconclusive"
    assert "no client wrote to db-0 while it was cut off" in verdict.check("set").text


async def test_a_loss_that_grows_with_the_partition_fails(autojump_clock):
    verdict = await Database(unfenced_writes=10**6).verdict(direct=True, maxLoss="bounded")
    check = verdict.check("set")
    assert (check.result, causes(check)) == ("fail", ["unfencedPrimary"])
    assert "min-replicas-to-write" in check.violation.diagnoses[0].fix


@pytest.mark.parametrize(
    ("limit", "result"),
    [
        ("bounded", "pass"),
        (9, "pass"),
        (8, "fail"),
        ("5s", "pass"),
        ("100ms", "fail"),
        (None, "fail"),
    ],
)
async def test_a_bounded_loss_passes_within_its_limit(limit, result, autojump_clock):
    verdict = await Database(unfenced_writes=9).verdict(direct=True, maxLoss=limit)
    assert verdict.result == result
    assert "lost 9 " in verdict.check("set").text


async def test_any_loss_fails_if_the_settings_promise_none(autojump_clock):
    settings = {"synchronous_commit": "on", "synchronous_standby_names": "db-1"}
    database = Database(unfenced_writes=1, settings=settings)
    verdict = await database.verdict("postgresql", direct=True, maxLoss="bounded")
    assert verdict.result == "fail"
    assert "synchronous replication promises to lose none" in verdict.check("set").text


async def test_a_wipe_is_neither_tolerated_nor_worded_like_lag(autojump_clock):
    check = (await Database(wipes=True).verdict(direct=True, maxLoss="bounded")).check("set")
    assert check.result == "fail"
    assert "had been replicated" in check.text
    assert check.text.endswith("writes from before `the fault` are gone")


async def test_an_empty_primary_fails_even_if_a_failover_saves_the_data(autojump_clock):
    check = (await RestartsEmpty(settings={"appendonly": "no"}).verdict()).check("set")
    assert (check.result, causes(check)) == ("fail", ["noPersistence"])
    assert "db-0 served clients without" in check.text


async def test_an_empty_former_primary_that_the_application_has_left_passes(autojump_clock):
    check = (await RestartsEmpty(serves_application=False).verdict()).check("set")
    assert check.result == "pass"
    assert "db-0 and db-1 both acknowledged writes for" in check.text
    assert check.notes[0].startswith("db-0 came back as a primary without its data")


@pytest.mark.parametrize(
    ("directory", "fix"),
    [
        ("/data/redis", "set `appendonly yes`"),
        ("/database", "mount a PersistentVolumeClaim at /database, and "),
    ],
)
async def test_the_fix_of_a_wipe_depends_on_the_data_directory(directory, fix, autojump_clock):
    database = RestartsEmpty(settings={"appendonly": "no"})
    database.directory = directory
    mounts = [{"name": "data", "mountPath": "/data/"}]
    database.spec["containers"] = [{"name": "db", "volumeMounts": mounts}]
    database.spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    (diagnosis,) = (await database.verdict()).check("set").violation.diagnoses
    assert diagnosis.fix.startswith(fix)
    assert {change.name: change.new for change in diagnosis.changes} == {
        "appendonly": "yes",
        "appendfsync": "always",
    }


async def test_a_replica_lag_of_zero_turns_fencing_off(autojump_clock):
    settings = {"min-replicas-to-write": "1", "min-replicas-max-lag": "0"}
    database = Database(unfenced_writes=10**6, settings=settings)
    check = (await database.verdict(direct=True, maxLoss="bounded")).check("set")
    assert "`min-replicas-max-lag 5`" in check.violation.diagnoses[0].fix


async def test_clients_without_a_service_follow_a_primary_to_its_new_address(autojump_clock):
    class Moves(Database):
        async def answer(self, client, op):
            known = client.environment["K8SLITE_POD_IPS"].split(",")
            if op["f"] == "add" and self.ips[self.primary] not in known:
                return {**FAIL, "error": "no route to host"}
            return await super().answer(client, op)

        def fail_over(self):
            super().fail_over()
            self.ips[SUCCESSOR] = "192.0.2.99"

    database = Moves()
    await database.verdict(concurrency=3)
    adds = [call for call in database.of(Call) if call.f == "add"]
    assert {call.outcome for call in adds[-6:]} == {"ok"}


async def test_a_fault_that_misses_the_primary_is_inconclusive(autojump_clock):
    database = Database()
    database.primary = SUCCESSOR
    check = (await database.verdict(direct=True, maxLoss="bounded")).check("set")
    assert (check.result, check.cause) == ("inconclusive", "untested")


async def test_the_outage_is_limited_and_the_key_is_deleted_on_request(autojump_clock):
    database = Database()
    verdict = await database.verdict(direct=True, maxOutage="1ms", cleanUp=True)
    assert (verdict.decisive.name, verdict.result, database.dropped) == ("outage/set", "fail", 1)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"client": {"run": "x"}, "direct": True}, "needs a built-in client"),
        ({"client": "redis", "maxLoss": 0}, "needs `direct: true`"),
        ({"client": "redis", "direct": True, "maxLoss": "some"}, "a number of writes"),
        ({"client": "redis", "direct": True, "maxLoss": 10**400}, "writes are too many"),
        ({"client": "redis", "rate": 10**400}, "must be a number from"),
    ],
)
def test_options_that_cannot_work_are_refused(options, message):
    with pytest.raises(Invalid, match=message):
        LOAD.read({"set": options})
