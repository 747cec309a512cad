"""A `set` load's clients and checks for a database's write endpoints, on virtual time."""

import re

import pytest
import trio

from k8slite.grammar.fields import Invalid
from k8slite.lab.journal import AppState, Call, Journal, measures
from k8slite.lab.journal.application_records import ServedBy
from k8slite.lab.journal.service_records import ServiceEndpoints
from k8slite.lab.kits.database import endpoints, members
from k8slite.lab.kits.database.observer import RecentWrites
from k8slite.lab.report.calls import Lanes
from k8slite.lab.report.document import _banner
from k8slite.lab.suites.shared.results import requests_in
from k8slite.lab.workloads.table import LOAD
from tests.k8slite.lab.kits.database.test_members import PRIMARY, SUCCESSOR, Database, causes
from tests.k8slite.lab.kits.history.applications import FAIL, OK, PODS

pytestmark = pytest.mark.long
READ_ONLY = {**FAIL, "error": "READONLY"}


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(endpoints, "STEADY_SECONDS", 5.0)
    monkeypatch.setattr(endpoints, "LAST_SECONDS", 3.0)
    monkeypatch.setattr(members, "LAG_SECONDS_MAX", 15.0)
    monkeypatch.setattr(members, "SEED_SECONDS", 3.0)


class WithServices(Database):
    """The Service `rw` follows the primary at once. `other` leads to the pods in `behind`."""

    def __init__(self, behind=None, **options):
        super().__init__(**options)
        self.behind = behind
        self.connections = 0
        self.observer = RecentWrites("db")
        self.journal.listeners.append(self.observer.saw_record)

    async def before_fault(self, loads):
        await loads.before_fault()

    async def answer(self, client, op):
        if op["f"] == "add" and client.environment["CLIENT_HOST"] == "other" and self.behind:
            self.connections += 1
            if self.behind[self.connections % len(self.behind)] != self.primary:
                return READ_ONLY
        answer = await super().answer(client, op)
        return {**OK, "value": self.ips[self.primary]} if answer == OK else answer

    def fail_over(self):
        super().fail_over()
        self.hit_at = self.journal.now()
        self.journal.write(AppState(self.hit_at + 0.01, "db", leaders=[f"default/{SUCCESSOR}"]))

    def rejoin(self):
        self.has_followed = self.observer.has_followed(f"default/{PRIMARY}", self.hit_at)
        self.is_fenced = self.observer.is_fenced(f"default/{PRIMARY}")[0]
        super().rejoin()

    async def verdict(self, **options):
        self.lead(PRIMARY)
        pods = [f"default/{pod}" for pod in self.behind or ()]
        self.journal.write(ServiceEndpoints(0.0, "default/other", len(pods), pods))
        options = {"direct": True, "maxLoss": "bounded", "endpoints": ["other"], **options}
        return await super().verdict(env={"CLIENT_HOST": "rw"}, **options)


async def test_a_failover_that_every_endpoint_follows_passes(autojump_clock):
    database = WithServices()
    verdict = await database.verdict(failover="Sentinel", maxOutage="2s")
    names = ("set", "failover/set", "members/set", "endpoints/set", "outage/set")
    assert {verdict.check(name).result for name in names} == {"pass"}
    assert (database.has_followed[0], database.is_fenced) == (True, True)
    servers = [record.pod for record in database.of(ServedBy)]
    assert list(dict.fromkeys(servers)) == ["default/db-0", "default/db-1"]

    acknowledged = verdict.check("set").measurements[0]
    requests = requests_in(Journal(database.records))
    calls = len(database.of(Call))
    assert calls >= acknowledged.value > requests.sent - requests.failed > 0
    banner = re.sub("<[^>]*>", "", _banner(Journal(database.records), verdict).markup)
    assert f"requests{requests.sent:,}Failed or unknown{requests.failed:,}" in banner
    assert f"Calls of all clients{calls:,}" in banner

    drawn = {}
    lanes = Lanes(drawn)
    for record in database.records:
        if type(record) is not Call or (record.f, record.outcome) == ("add", "ok"):
            lanes.add(record)
    assert set(drawn) == {"calls/db/default/db-0", "calls/db/default/db-1"}


async def test_a_service_that_stays_with_the_former_primary_fails(autojump_clock):
    database = WithServices(behind=[PRIMARY], unfenced_writes=10**6)
    verdict = await database.verdict(failover="Sentinel", maxOutage="5s")
    for name in ("failover/set", "endpoints/set", "outage/set"):
        check = verdict.check(name)
        assert (check.result, causes(check)) == ("fail", ["staleService"])
        assert "other" in check.text
    assert database.has_followed == (False, "other does not lead to db-1")
    assert not database.is_fenced


async def test_a_write_service_that_includes_replicas_fails(autojump_clock):
    check = (await WithServices(behind=PODS).verdict()).check("endpoints/set")
    assert (check.result, causes(check)) == ("fail", ["replicasInService"])
    assert check.text.endswith("new connections to other failed after healing: READONLY")


async def test_refused_connections_are_an_outage_although_open_ones_work(autojump_clock):
    class Draining(WithServices):
        async def answer(self, client, op):
            is_refused = self.is_faulty and "K8SLITE_ANEW" in client.environment
            return FAIL if is_refused else await super().answer(client, op)

    check = (await Draining().verdict(maxOutage="5s")).check("outage/set")
    assert (check.result, causes(check)) == ("fail", ["refusedConnections"])
    assert "on new connections to" in check.text


@pytest.mark.parametrize(("manager", "result"), [("", "pass"), ("Sentinel", "fail")])
async def test_a_missing_failover_passes_only_if_none_is_configured(
    manager, result, autojump_clock
):
    class Stuck(WithServices):
        async def answer(self, client, op):
            return FAIL if self.is_faulty else await super().answer(client, op)

        def fail_over(self):
            pass

        rejoin = fail_over

    assert (await Stuck().verdict(failover=manager)).result == result


@pytest.mark.parametrize(("lag", "result"), [(8, "pass"), (1000, "inconclusive")])
async def test_the_fault_waits_until_the_load_has_outlasted_the_lag(lag, result, autojump_clock):
    class Lagging(WithServices):
        written = {}

        async def answer(self, client, op):
            if op["f"] == "add":
                self.written[op["value"]] = trio.current_time()
            answer = await super().answer(client, op)
            if op["f"] == "read-member" and client.pod == SUCCESSOR and self.primary == PRIMARY:
                due = trio.current_time() - lag
                return {**OK, "value": [n for n in answer["value"] if self.written[n] < due]}
            return answer

    verdict = await Lagging().verdict(rate=2, endpoints=[])
    assert verdict.check("set").result == result
    measured = {m.name: m.value for m in verdict.check("members/set").measurements}
    assert measured[measures.REPLICATION_LAG] == pytest.approx(min(lag, 15), abs=2)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"client": "redis", "failover": "Sentinel"}, "needs `direct: true`"),
        ({"client": "redis", "endpoints": ["rw"]}, "needs `direct: true`"),
        (
            {"client": "etcd", "direct": True, "endpoints": [{"host": "a", "sentinelGroup": "g"}]},
            "can ask a Sentinel",
        ),
    ],
)
def test_options_that_cannot_work_are_refused(options, message):
    with pytest.raises(Invalid, match=message):
        LOAD.read({"set": options})
