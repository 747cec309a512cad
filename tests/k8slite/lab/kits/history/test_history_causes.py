"""A violation of a history has its cause, and names a fault only on evidence."""

import math

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import (
    ClientStarted,
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    Journal,
    LoadStarted,
    Run,
)
from k8slite.lab.kits.history.checks.locks import LockHistory
from k8slite.lab.kits.history.checks.queues import QueueHistory
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.trials import Trial, trial_of
from tests.k8slite.lab.kits.history import test_applications as runs
from tests.k8slite.lab.kits.history.test_client_histories import calls_of, check, in_turn


def did(f, value, outcome="ok"):
    return (0, f, value, outcome, value)


def got(f, result):
    return (1, f, None, "ok", result)


@pytest.mark.parametrize(
    ("workload", "operations", "cause", "evidence"),
    [
        (
            "set",
            [did("add", 1), did("add", 2, "info"), got("read", [1, 2]), got("read", [1])],
            "lost",
            "read -> ok [1, 2]",
        ),
        ("set", [did("add", 1), got("read", [1, 1])], "duplicated", "add 1 -> ok"),
        ("set", [did("add", 1, "fail"), got("read", [1])], "dirtyRead", "add 1 -> fail"),
        ("set", [did("add", 1), got("read", [1, [2]]), got("read", [1])], "invented", "[1, [2]]"),
        ("queue", [did("enqueue", 1, "fail"), got("dequeue", 1)], "dirtyRead", "enqueue 1 -> fail"),
        ("register", [did("write", 2, "fail"), got("read", 2)], "dirtyRead", "write 2 -> fail"),
        (
            "register",
            [did("write", 2), did("write", 1), did("write", 2, "fail"), got("read", 2)],
            "dirtyRead",
            "write 2 -> fail",
        ),
        (
            "register",
            [did("write", 2), did("write", 2, "fail"), did("write", 1), got("read", 2)],
            "stale",
            "write 1 -> ok",
        ),
        (
            "register",
            [did("write", 2), did("write", 1), did("cas", [0, 2], "fail"), got("read", 2)],
            "stale",
            "write 1 -> ok",
        ),
    ],
)
def test_a_violation_has_its_cause_and_evidence(workload, operations, cause, evidence):
    found = check(workload, in_turn(*operations))
    assert (found.result, found.cause) == ("fail", cause)
    assert any(line.endswith(evidence) for line in found.violation.details)


def test_an_element_may_be_read_as_often_as_it_may_have_been_added():
    operations = did("add", 1), did("add", 1, "info"), got("read", [1, 1])
    assert check("set", in_turn(*operations)).result == "pass"


@pytest.mark.parametrize(("outcome", "cause"), [("ok", "diverged"), ("info", None)])
def test_final_reads_that_overlap_must_agree_on_what_is_certain(outcome, cause):
    lines = [
        (0, "invoke", "add", 1),
        (0, "ok", "add", 1),
        (0, "invoke", "add", 2),
        (0, outcome, "add", 2),
        (1, "invoke", "read", None),
        (2, "invoke", "read", None),
        (1, "ok", "read", [1, 2]),
        (2, "ok", "read", [1]),
    ]
    calls = calls_of(dict(zip(("process", "type", "f", "value"), e, strict=True)) for e in lines)
    assert check("set", calls).cause == cause


@pytest.mark.parametrize(("workload", "f"), [("set", "add"), ("queue", "enqueue")])
def test_without_a_read_only_the_acknowledgements_are_counted(workload, f):
    first, *others = check(workload, in_turn(did(f, 1))).measurements
    assert first.value == 1
    assert all(math.isnan(each.value) for each in others)


def test_a_queue_that_delivers_at_least_once_may_repeat_but_not_lose():
    repeated = did("enqueue", 1), got("dequeue", 1), got("dequeue", 1)
    checker = QueueHistory(delivery="at-least-once")
    found = checker.check_calls(in_turn(*repeated))
    assert (found.result, str(found.measurements[-1])) == ("pass", "duplicated 1")
    losing = in_turn(*repeated, did("enqueue", 2), got("dequeue", None))
    assert checker.check_calls(losing).cause == "lost"


@pytest.mark.parametrize(("lease", "cause"), [(0, "twoHolders"), (2, "twoHolders"), (1, None)])
def test_a_second_holder_may_come_once_the_lease_is_over(lease, cause):
    first, second = runs.calls_of(*[("acquire", None, None)] * 2)
    assert (
        LockHistory(lease=lease).check_calls([first, second._replace(process="1")]).cause == cause
    )


@pytest.mark.parametrize(("app", "result"), [("", "pass"), ("db", "inconclusive")])
def test_an_operation_that_never_succeeds_is_named(app, result):
    calls = in_turn(*[did("write", 1), got("read", 1), did("cas", [1, 2], "fail")] * 20)
    load = LoadStarted(0, "load", "register", app=app)
    verdict = judge(Journal([Run(always=False), load, *calls, End(0)]))
    assert verdict.result == result
    assert "no cas succeeded (20 tried)" in verdict.headline


def loss(lost, *faults):
    """The end of the sentence on a set with one add each second. A fault is pod, start and end."""
    kept = [each for each in range(40) if each not in lost]
    records = runs.calls_of(*(("add", n, n) for n in range(40)), ("read", None, kept))
    for id_, (pod, start, end) in enumerate(faults):
        text = f"fault {id_}"
        records += [FaultStarted(start, id_, "x", text, [f"pod/a/{pod}"]), FaultEnded(end, id_)]
    text = runs.check_of("set", ClientStarted(0, "x", "0", "a/db"), *records).text
    return text.partition("; ")[2]


@pytest.mark.parametrize(
    ("lost", "faults", "words"),
    [
        (
            range(20),
            [("other", 1, 19), ("db", 19.7, 19.7)],
            "all 20 writes from before `fault 1` are gone",
        ),
        (
            range(20),
            [("db", 4, 16), ("db", 19.7, 19.7)],
            "all 20 writes from before `fault 1` are gone",
        ),
        (
            range(20),
            [("db", 19.6, 19.7), ("db", 19.8, 19.9)],
            "all 20 writes from before `fault 0` are gone; possible causes: `fault 0`, `fault 1`",
        ),
        (range(5, 9), [("db", 4.7, 12)], "it acknowledged them during `fault 0 (pod/a/db)`"),
        (range(5, 9), [("other", 4.7, 12)], "possible cause: `fault 0`"),
        (
            range(5, 9),
            [("other", 4.7, 12), ("db", 30, 31)],
            "possible causes: `fault 0`, `fault 1`",
        ),
        (range(5, 9), [], "no fault preceded it"),
    ],
)
def test_a_fault_is_named_only_if_the_loss_points_to_it(lost, faults, words):
    assert loss(lost, *faults) == words


def test_writes_that_were_taken_while_a_fault_was_being_injected_came_before_it():
    calls = runs.calls_of(*(("add", n, n) for n in range(4)), ("read", None, [0, 3]))
    fault = FaultStarted(0.9, 1, "power-loss", "power-loss db"), FaultEnded(2.9, 1, (2.6, 2.8))
    assert runs.check_of("set", *calls, *fault).text.endswith("last 1s before `power-loss db`")


def test_lost_writes_may_be_answered_in_another_order_than_they_were_sent():
    calls = runs.calls_of(*(("add", n, n) for n in range(4)), ("read", None, [0, 3]))
    calls[1:3] = calls[1]._replace(end=2.6), calls[2]._replace(end=2.4, process="1")
    fault = FaultStarted(2.3, 1, "kill", "kill db"), FaultEnded(2.9, 1, (2.7, 2.8))
    assert runs.check_of("set", *calls, *fault).text.endswith("last 200ms before `kill db`")


def test_one_write_that_was_answered_as_the_fault_began_came_just_before_it():
    calls = runs.calls_of(*(("add", n, n) for n in range(4)), ("read", None, [0, 1, 3]))
    fault = FaultStarted(2.3, 1, "kill", "kill db"), FaultEnded(2.9, 1, (2.7, 2.8))
    assert runs.check_of("set", *calls, *fault).text.endswith(
        "it acknowledged it just before `kill db`"
    )


def test_the_search_dates_a_duplicate_by_its_write_and_not_by_the_final_read():
    calls = runs.calls_of(*(("add", n, n) for n in range(9)), ("read", None, [2, *range(9)]))
    journal = Journal([Run(always=False), LoadStarted(0, calls[0].load, "set"), *calls, End(10)])
    trial = trial_of(Trial.planned(1, 1, Schedule(0)), journal, judge(journal))
    assert (trial.kinds[0].cause, trial.at) == ("duplicated", calls[2].end)


def test_a_fault_without_evidence_is_neither_blamed_nor_denied():
    calls = runs.calls_of(*(("add", n, n) for n in range(4)), ("read", None, [0, 3]))
    unknown = FaultEvidence(2.9, 1, "the injector for pods does not answer", effective=False)
    fault = FaultStarted(0.9, 1, "partition", "partition db"), unknown, FaultEnded(2.9, 1)
    text = runs.check_of("set", *calls, *fault).text
    assert text.endswith("; no fault before it was seen to take effect")
