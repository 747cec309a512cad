"""A `set` load with a built-in client, against a replicated database on virtual time."""

from types import SimpleNamespace

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers import judge
from k8slite.lab.journal import Journal
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.workloads.table import LOAD
from tests.k8slite.lab.workloads.applications import FAIL, OK, PODS, Application

pytestmark = pytest.mark.long
PRIMARY, SUCCESSOR, _ = PODS


class Database(Application):
    """db-0 leads until the fault cuts it off. Then db-1 does, and db-0 copies it after healing."""

    def __init__(self, *, unfenced_writes=0, frozen=(), settings=None, wipes=False):
        super().__init__(answer=Database.answer)
        self.sets = {pod: set() for pod in PODS}
        self.primary = PRIMARY
        self.unfenced_writes = unfenced_writes
        self.frozen = frozen
        self.settings = settings or {}
        self.wipes = wipes
        self.dropped = 0

    async def list(self, *_, **__):
        pods = (await super().list()).items
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        return SimpleNamespace(
            items=[{**pod, "spec": {"nodeName": "node-1"}, "status": status} for pod in pods]
        )

    async def answer(self, client, op):
        is_direct = "K8SLITE_DIRECT" in client.environment
        is_cut_off = self.is_faulty and client.pod == PRIMARY
        match op["f"]:
            case "status":
                return {**OK, "value": {"role": "replica", "settings": self.settings}}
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
        hooks = {"begin": Database.fail_over, "heal": Database.rejoin, "fault_seconds": 8}
        await self.run("set", client=client, **hooks, **options)
        return judge(Journal(self.records))


def causes(check):
    return [diagnosis.cause for diagnosis in check.violation.diagnoses]


async def test_a_ready_replica_without_the_writes_fails(autojump_clock):
    verdict = await Database(frozen=["db-2"]).verdict()
    members = verdict.check("members/set")
    assert (verdict.check("set").result, members.result) == ("pass", "fail")
    assert members.text.startswith("db-2 lacks")


async def test_a_pass_through_a_service_says_that_split_brain_is_untested(autojump_clock):
    verdict = await Database(unfenced_writes=10**6).verdict(env={"CLIENT_HOST": "db-rw"})
    assert verdict.result == "pass"
    assert "no client wrote to db-0 while it was cut off" in verdict.check("set").caveat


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
    ],
)
def test_options_that_cannot_work_are_refused(options, message):
    with pytest.raises(Invalid, match=message):
        LOAD.read({"set": options})
