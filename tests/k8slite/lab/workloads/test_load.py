"""Load keeps its schedule through a stall, and records every request."""

import random

import pytest
import trio

from k8slite.lab.journal import JournalWriter, Op
from k8slite.lab.scenario.loads import ApiLoad
from k8slite.lab.workloads.registers import Failed, RegisterWorkload
from k8slite.lab.workloads.schedule import NOT_SENT, send_on_schedule


class Server:
    """Answers in 20 ms, except during its stall."""

    concurrency = 8

    def __init__(self, stall=(0, 0), failure=None):
        self.stall, self.failure = stall, failure

    async def put(self, *_):
        if self.stall[0] <= trio.current_time() < self.stall[1]:
            await trio.sleep_until(self.stall[1])
        await trio.sleep(0.02)
        if self.failure:
            raise self.failure
        return 1

    cas = put

    async def get(self, key):
        return "value", await self.put()


async def send(server, seconds, *, interrupt=False, **options):
    load, ops = ApiLoad(**{"rate": 100, **options}), list[Op]()
    journal = JournalWriter(None, trio.current_time)
    journal.listeners.append(ops.append)
    workload = RegisterWorkload(load, [server], journal, random.Random(0))
    with trio.move_on_after(seconds if interrupt else 1000):
        await send_on_schedule(load.rate, workload.send, trio.move_on_after(seconds))
    return sorted(ops)


@pytest.mark.parametrize("rate", [0.5, 100, 1000])
async def test_the_rate_is_kept(rate, autojump_clock):
    assert len(await send(Server(), 3.999, rate=rate)) == 4 * rate


async def test_a_stall_counts_for_every_request_that_was_due_in_it(autojump_clock):
    ops = await send(Server(stall=(0.995, 3)), 5.999)
    held_up = [op for op in ops if 0.995 < op.t < 3]
    assert len(held_up) == 200
    assert all(op.outcome == "ok" and op.end > 3 for op in held_up)
    assert sum(op.sent < 3 for op in held_up) == Server.concurrency


async def test_a_long_stall_fails_requests_and_is_not_prolonged_by_them(autojump_clock):
    ops = await send(Server(stall=(1, 11)), 15, timeout=1)
    assert {op.outcome for op in ops if op.error == NOT_SENT} == {"fail"}
    assert 0 < sum(op.outcome == "unknown" for op in ops) <= 10 * Server.concurrency
    assert all(op.outcome == "ok" and op.end - op.t < 0.03 for op in ops if op.t > 12)


@pytest.mark.parametrize(("certain", "outcome"), [(True, "fail"), (False, "unknown")])
async def test_only_a_certain_failure_of_a_write_is_a_failure(certain, outcome, autojump_clock):
    ops = await send(Server(failure=Failed("no", certain=certain)), 1)
    expected = {("get", "fail"), ("put", outcome), ("cas", outcome)}
    assert {(op.kind, op.outcome) for op in ops} == expected


async def test_writes_under_way_are_recorded_when_the_run_is_interrupted(autojump_clock):
    ops = await send(Server(stall=(0, 100)), 1, interrupt=True, reads=0)
    assert [op.outcome for op in ops] == ["unknown"] * Server.concurrency
