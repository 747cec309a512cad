"""Load keeps its schedule through a stall, and the runner's limits are not blamed on the system."""

import contextlib
import errno
import random

import attrs
import pytest
import trio

from k8slite.lab.base.commands import CommandResult
from k8slite.lab.checkers import judge
from k8slite.lab.journal import End, Journal, JournalWriter, LoadEnded, LoadStarted, Op, Run, Unsent
from k8slite.lab.journal.records import NOT_SENT, Health, Phase
from k8slite.lab.report.results import write_results
from k8slite.lab.workloads.registers import RegisterLoad
from k8slite.lab.workloads.schedule import Sender
from k8slite.lab.workloads.table import LOAD
from k8slite.lab.workloads.workload import Failed, LoadContext


@attrs.define
class Server:
    """Answers every kind of load after `seconds`, except during its stall. Also is the world."""

    seconds: float = 0.02
    stall: tuple = (0, 0)
    failure: Exception | None = None
    host = attrs.make_class("Host", {"rng": attrs.field(default=random.Random(0))})()

    async def put(self, *_):
        if self.stall[0] <= trio.current_time() < self.stall[1]:
            await trio.sleep_until(self.stall[1])
        await trio.sleep(self.seconds)
        if self.failure:
            raise self.failure
        return 1

    cas = put

    async def get(self, key):
        return "value", await self.put()

    async def run_command(self, command, directory):
        await self.put()
        return CommandResult(0, "")

    async def reach_service(self, *_):
        async def connect():
            await self.put()
            near, far = trio.testing.memory_stream_pair()
            await far.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            return near

        return connect


@attrs.frozen(kw_only=True)
class Keys(RegisterLoad):
    kind = "keys"

    def connect(self, world, name):
        return contextlib.nullcontext([world])


async def send(server, seconds, kind="keys", *, interrupt=False, before=(), **options):
    """The records of a load, which sends 100 requests a second and 8 at a time by default."""
    needed = {"http": {"service": "web"}, "command": {"run": "true"}}
    load = Keys() if kind == "keys" else LOAD.read({kind: needed[kind]})
    load = attrs.evolve(load, **{"name": "app", "rate": 100, "concurrency": 8, **options})
    records, journal = [], JournalWriter(None, trio.current_time)
    journal.listeners.append(records.append)
    context = LoadContext(
        world=server,
        journal=journal,
        rng=random.Random(0),
        directory=".",
        stack=contextlib.AsyncExitStack(),
    )
    with trio.move_on_after(seconds if interrupt else 1000):
        client = await load.open(context)
        for record in before:
            journal.write(record)
            records.remove(record)
        await Sender(load, client, journal).run(trio.move_on_after(seconds))
    return sorted(records, key=lambda record: record.t)


def journal_of(records, seconds, rate, *expect):
    around = [Health(0), Phase(0, "steps"), Phase(seconds, "recovery"), End(seconds + 10)]
    load = [LoadStarted(0, "app", "mine", rate), LoadEnded(seconds, "app")]
    return Journal([Run(expect=expect), *around, *load, *records])


every_kind = pytest.mark.parametrize("kind", ["keys", "http", "command"])


@pytest.mark.parametrize("rate", [0.5, 100, 1000])
async def test_the_rate_is_kept(rate, autojump_clock):
    assert len(await send(Server(), 3.999, rate=rate, concurrency=64)) == 4 * rate


@every_kind
async def test_a_stall_counts_for_every_request_that_was_due_in_it(kind, autojump_clock):
    ops = await send(Server(stall=(0.995, 3)), 5.999, kind)
    held_up = [op for op in ops if 0.995 < op.t - op.held < 2.995]
    assert len(held_up) == 200
    assert all(op.outcome == "ok" and op.end - op.t >= 3 - (op.t - op.held) for op in held_up)
    assert sum(op.sent < 3 for op in held_up) == 8


@every_kind
async def test_a_long_stall_fails_requests_and_is_not_prolonged_by_them(kind, autojump_clock):
    records = await send(Server(stall=(1, 11)), 15, kind, timeout=1)
    ops = [each for each in records if type(each) is Op]
    assert {op.outcome for op in ops if op.error == NOT_SENT} == {"fail"}
    assert 0 < sum(op.outcome == "unknown" for op in ops) <= 10 * 8
    assert all(op.outcome == "ok" and op.end - op.t < 0.03 for op in ops if op.t > 12)
    verdict = judge(journal_of(records, 15, 100, {"errors": "50%"}, {"latency": {"p50": "500ms"}}))
    assert [verdict.check(name).result for name in ("errors", "latency")] == ["fail", "fail"]
    counts = {each.name: each.value for each in verdict.check("load").measurements}
    assert counts["requests"] + counts["not sent"] == len(records)
    assert counts["not sent"] > 800
    assert "were due" not in verdict.check("load").text


@every_kind
@pytest.mark.parametrize("rate", [5, 40])
async def test_the_limit_of_the_runner_is_neither_errors_nor_latency(kind, rate, autojump_clock):
    records = await send(Server(seconds=2), 30, kind, rate=rate, timeout=3)
    ops = [each for each in records if type(each) is Op]
    assert len(ops) < len(records)
    assert all(op.outcome == "ok" and op.end - op.t < 2.02 for op in ops)
    verdict = judge(journal_of(records, 30, rate, {"errors": "1%"}, {"latency": {"p99": "2.5s"}}))
    for name in ("errors", "latency"):
        assert verdict.check(name).result == "inconclusive"
        assert "concurrency" in verdict.check(name).text


async def test_unsent_requests_are_not_counted_as_sent(autojump_clock, tmp_path):
    records = await send(Server(seconds=2), 10, rate=40, timeout=3)
    journal = journal_of(records, 10, 40, {"latency": {"p50": "1s"}}, {"latency": {"max": "6s"}})
    verdict = judge(journal)
    assert verdict.check("load").result == "inconclusive"
    assert "of the 400 requests that were due: 8 requests were" in verdict.check("load").text
    assert [verdict.check(name).result for name in ("latency", "latency-2")] == ["fail", "pass"]
    write_results(journal, verdict, tmp_path)
    assert "Not sent by the runner" in (tmp_path / "report.html").read_text()


@pytest.mark.parametrize(("stall", "result"), [((0, 0), "inconclusive"), ((5, 15), "fail")])
async def test_a_gap_that_the_runner_made_is_no_failure(stall, result, autojump_clock):
    records = await send(Server(1, stall), 20, rate=40, timeout=3, reads=0)
    window = {"from": "2s"}
    gap = {"writeGap": {"load": "app", "max": "500ms", "window": window}}
    assert judge(journal_of(records, 20, 40, gap)).check("writeGap").result == result


@pytest.mark.parametrize(("code", "kind"), [(errno.EMFILE, Unsent), (errno.ECONNREFUSED, Op)])
async def test_a_lack_of_sockets_is_no_error_of_the_service(code, kind, autojump_clock):
    assert set(map(type, await send(Server(failure=OSError(code, "")), 1, "http"))) == {kind}


@pytest.mark.parametrize(("certain", "outcome"), [(True, "fail"), (False, "unknown")])
async def test_only_a_certain_failure_of_a_write_is_a_failure(certain, outcome, autojump_clock):
    ops = await send(Server(failure=Failed("no", certain=certain)), 1)
    expected = {("get", "fail"), ("put", outcome), ("cas", outcome)}
    assert {(op.kind, op.outcome) for op in ops} == expected


async def test_writes_under_way_are_recorded_when_the_run_is_interrupted(autojump_clock):
    ops = await send(Server(stall=(0, 100)), 1, interrupt=True, reads=0)
    assert [op.outcome for op in ops] == ["unknown"] * 8
