"""One fault is invisible: the matrix in simulation, and that its checks can fail."""

from __future__ import annotations

import functools
import json

import attrs
import pytest
import trio

from k8slite.cli.command import main
from k8slite.cluster.components import tuning
from k8slite.cluster.settings.timings import FAST
from k8slite.lab.faults.values import TargetedFault
from k8slite.lab.faults.vocabulary import FAULTS
from k8slite.lab.tools.matrix import run
from k8slite.lab.tools.matrix.branches import BranchError, Branches
from k8slite.lab.tools.matrix.cases import TARGETS, TIMINGS, Case, cases
from k8slite.lab.tools.matrix.run import run_case, run_row
from netsim.world import run as simulate

pytestmark = pytest.mark.simulated

ROWS = [(timings, target) for timings in TIMINGS for target in TARGETS]


def row_of(timings, target):
    return [case for case in cases() if case[:2] == (timings, target)]


@functools.cache
def one_of_each_row():
    rows = [row_of(*row) for row in ROWS]
    return [row[number % len(row)] for number, row in enumerate(rows)]


def is_sample(case):
    """Whether CI runs a case: one in each row, and the remaining faults on the store's leader."""
    if case in one_of_each_row():
        return True
    is_remaining = all(other.fault != case.fault for other in one_of_each_row())
    hits_store = case.target == "raft-leader" or case.fault == "partition-store"
    return is_remaining and hits_store and case.timings == "fast"


def is_slow(timings, target):
    """Whether a row is left to the campaigns, since faults on a realistic cluster last a minute."""
    return timings == "default" and target not in ("raft-leader", "apiserver")


def test_the_sample_has_every_fault_and_every_row():
    sample = [case for case in cases() if is_sample(case)]
    assert {case.fault for case in sample} == {case.fault for case in cases()}
    assert {case[:2] for case in sample} == set(ROWS)


@pytest.mark.lengthy
@pytest.mark.long
@pytest.mark.parametrize(
    ("timings", "target", "part"),
    [
        *(
            pytest.param(*row, "sample", marks=[pytest.mark.campaign] * is_slow(*row))
            for row in ROWS
        ),
        *(pytest.param(*row, "rest", marks=pytest.mark.campaign) for row in ROWS),
    ],
)
def test_one_fault_is_invisible(timings, target, part):
    row = row_of(timings, target)
    results = run_row([case for case in row if is_sample(case) == (part == "sample")])
    assert {each.case.fault: each.violations for each in results if each.violations} == {}


@pytest.mark.long
@pytest.mark.campaign
def test_a_killed_leader_is_replaced_sooner_than_a_paused_one():
    kill, pause = run_row([Case("fast", "raft-leader", fault) for fault in ("kill", "pause")])
    assert kill.violations == pause.violations == ()
    # The election timeout runs from the leader's last message, which precedes the pause.
    earliest = FAST.raft_election - FAST.raft_heartbeat_ticks * FAST.raft_tick
    assert 0 < kill.gap_seconds < earliest < pause.gap_seconds


def test_the_matrix_has_every_kind_of_fault_that_can_be_simulated():
    aimed = {kind for kind, cls in FAULTS.items() if issubclass(cls, TargetedFault)}
    assert aimed - {case.fault for case in cases()} == {
        "corrupt",
        "fail-dns",
        "io-error",
        "prepare-disks",
        "stall-leases",
        "stress",
        "trace",
    }


@pytest.mark.long
def test_the_matrix_notices_that_writes_fail(monkeypatch, capsys):
    async def majority(*_):
        return ["raftkv-1", "raftkv-2"]

    monkeypatch.setattr(run, "_choose", majority)
    monkeypatch.setattr("logging.disable", lambda _: None)
    cell = ["--timings", "fast", "--target", "raft-follower", "--fault", "kill"]
    assert main(["chaos", "matrix", *cell, "-o", "json"]) == 1
    [result] = json.loads(capsys.readouterr().out)
    assert result["gap_seconds"] > FAST.recovery
    assert "node-1 did not renew its Lease" in result["violations"]
    assert any(each.startswith("no write succeeded") for each in result["violations"])


@pytest.mark.long
@pytest.mark.campaign
def test_the_matrix_notices_clients_that_stay_with_a_paused_server(monkeypatch):
    tuned = tuning.client
    monkeypatch.setattr(tuning, "client", lambda *args: attrs.evolve(tuned(*args), ping_seconds=0))
    assert run_case(Case("fast", "apiserver", "pause")).violations


def test_branches_do_not_affect_each_other_and_report_errors_of_any_task():
    seen, fail = [], trio.Event()

    async def look():
        await trio.sleep(1)
        seen.append(trio.current_time())
        return seen

    async def trigger():
        fail.set()
        await trio.sleep_forever()

    async def bystander():
        await fail.wait()
        raise KeyError("planted")

    async def scenario(_):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bystander)
            assert await branches.run(look) == await branches.run(look) != seen
            with pytest.raises(BranchError, match="planted"):
                await branches.run(trigger)
            nursery.cancel_scope.cancel()

    with Branches() as branches:
        simulate(0, scenario)


@pytest.mark.parametrize(
    ("change", "relation"),
    [
        ({"election": (2.0, 1.4, 0.4)}, "a leader outlasts a fault"),
        ({"store_silence": 6.0}, "a dead connection to the store"),
        ({"store_connect": 5.0}, "an attempt to reach a lost member"),
    ],
)
def test_timings_that_do_not_outlast_a_fault_are_refused(change, relation):
    with pytest.raises(ValueError, match=relation):
        attrs.evolve(FAST, **change)
