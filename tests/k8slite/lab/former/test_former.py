"""Checks and loads work by the names and arguments that they had before they were classes."""

import random
from types import SimpleNamespace

import attrs
import pytest
import trio
import trio.testing
from k8slite.chaos.expectations import EXPECTATIONS, FailoverTime, Outage, WriteGap
from k8slite.chaos.journal import Checksum, End, FaultEvidence, Health, Journal, JournalWriter, Op
from k8slite.chaos.judging.cluster import check_cluster
from k8slite.chaos.judging.expected import check_expectations
from k8slite.chaos.judging.limits import LIMITS, Scope, check_failover, excused
from k8slite.chaos.judging.trust import check_baseline, check_faults, check_load, check_run
from k8slite.chaos.judging.windows import intervals
from k8slite.chaos.scenario.loads import ApiLoad, CommandLoad, HttpLoad, StoreLoad
from k8slite.experiments.load.api import open_api_registers
from k8slite.experiments.load.registers import RegisterWorkload
from k8slite.experiments.load.requests import RequestWorkload, command_workload, http_workload
from k8slite.experiments.load.schedule import send_on_schedule, take_turn
from k8slite.experiments.load.store import open_store_registers
from k8slite.testing.matrix.checks import Checks, open_checks

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.lab.journal.leadership.failovers import failovers
from k8slite.lab.worlds.simulation.world import SimWorld
from k8slite.testing import ClusterConfig, run_cluster
from tests.k8slite.lab.journals import RECORDS

SAMPLE = Journal(RECORDS)


@pytest.mark.parametrize(
    ("check", "needed"),
    [(check_run, End), (check_baseline, Health), (check_faults, FaultEvidence), (check_load, Op)],
)
def test_a_check_of_the_run_passes_only_with_its_evidence(check, needed):
    assert check(SAMPLE).result == "pass"
    assert check(Journal(r for r in RECORDS if not isinstance(r, needed))).result == "inconclusive"


def test_the_checks_of_the_cluster_find_members_that_differ():
    first = SAMPLE.of(Checksum)[0]
    other = first._replace(member="other", digest=first.digest + 1)
    results = {check.name: check.result for check in check_cluster(Journal([*RECORDS, other]))}
    assert results == {"leaders": "pass", "checksums": "fail", "leases": "pass", "healthy": "pass"}


def test_a_limit_is_read_and_judged_by_the_tables():
    scope = Scope(SAMPLE, "api", intervals(SAMPLE, "always"))
    for text, result in (("10ms", "fail"), ("1m", "pass")):
        assert LIMITS[WriteGap](EXPECTATIONS["writeGap"].read(text), scope).result == result
    (during,), (expected,) = intervals(SAMPLE, "during"), excused(SAMPLE, Outage(grace=2.0))
    assert expected == (during.start, during.stop + 2)


def test_the_failovers_that_are_given_are_judged():
    seen, limit = failovers(SAMPLE), FailoverTime(longest=30.0)
    slow = [attrs.evolve(each, election=60.0) for each in seen]
    assert [check_failover(limit, SAMPLE, each).result for each in (seen, slow)] == ["pass", "fail"]
    expect = [{"failover": "30s"}, {"writeGap": {"max": "1m", "load": "api"}}, {"unknown": 1}]
    journal = Journal([SAMPLE.run._replace(expect=expect), *RECORDS[1:]])
    assert {check.name: check.result for check in check_expectations(journal, slow)} == {
        "failover": "fail",
        "writeGap": "pass",
        "expect[2]": "inconclusive",
    }


def recording():
    journal, records = JournalWriter(None, trio.current_time), []
    journal.listeners.append(records.append)
    return journal, records


async def drive(workload, rate, seconds):
    await workload.prepare()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(workload.observe)
        until = trio.CancelScope(deadline=trio.current_time() + seconds)
        await send_on_schedule(rate, workload.send, until)
        await workload.finish()
        nursery.cancel_scope.cancel()


async def test_requests_are_tried_first_and_then_sent_on_schedule(autojump_clock):
    (journal, ops), answers = recording(), iter(["cold", "", "", "", "status 500"])

    async def request():
        if (answer := next(answers, None)) is None:
            await trio.sleep_forever()
        return answer

    load = HttpLoad(service="web", timeout=1.0)
    workload = RequestWorkload(load, request, journal, concurrency=1, trials=2)
    await drive(workload, 2, 1.2)
    assert workload.problem == "cold"
    assert [(round(op.t - ops[0].t, 3), op.outcome, op.error) for op in ops] == [
        (0.0, "ok", ""),
        (0.5, "fail", "status 500"),
        (1.0, "unknown", "no answer in time"),
    ]


async def test_a_turn_is_not_taken_after_its_deadline(autojump_clock):
    slots = trio.Semaphore(1)
    assert [await take_turn(slots, trio.current_time() + 1) for _ in "12"] == [True, False]


async def test_a_service_is_asked_and_a_command_is_run():
    (journal, ops), asked = recording(), []

    async def connect():
        near, far = trio.testing.memory_stream_pair()
        await far.send_all(b"HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n")
        return near

    async def reach_service(*service):
        asked.append(service)
        return connect

    async def run_command(*command):
        asked.append(command)
        return SimpleNamespace(code=3, output="a\nb\n", started=True)

    world = SimpleNamespace(reach_service=reach_service, run_command=run_command)
    http = await http_workload(HttpLoad(service="shop/web:80"), world, journal)
    for workload in (http, command_workload(CommandLoad(run="check"), world, journal, "dir")):
        await workload.send(trio.current_time())
    assert asked == [("shop", "web", "80"), ("check", "dir")]
    assert [op.error for op in ops] == ["status 503", "exit code 3: b"]


@pytest.mark.long
@pytest.mark.slow
def test_registers_are_used_and_a_cluster_is_watched():
    async def scenario(cluster):
        writes = {"metadata": {"name": "writes", "namespace": "default"}}
        await cluster.client().create(CONFIG_MAPS, writes)
        for load, connect in ((ApiLoad(), open_api_registers), (StoreLoad(), open_store_registers)):
            journal, records = recording()
            async with connect(SimWorld(cluster), "former") as clients:
                await drive(RegisterWorkload(load, clients, journal, random.Random(1)), 20, 1.0)
            assert {op.kind for op in Journal(records).ops[load.name]} == {"get", "put", "cas"}
            assert {op.outcome for op in Journal(records).ops[load.name]} == {"ok"}
            assert {type(each).__name__ for each in records} >= {"Listing", "WatchEvent"}
        async with open_checks(cluster, hit=()) as checks:
            with cluster.pause("raft-leader"):
                checks.begin()
                await trio.sleep(2)
            await trio.sleep(3)
        assert isinstance(checks, Checks)
        return checks.gap_seconds

    assert run_cluster(1, scenario, ClusterConfig(raft_members=1, nodes=1)).result > 1.5
