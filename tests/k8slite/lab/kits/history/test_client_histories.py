"""The checkers of sets, registers, queues and locks, compared with trying every order."""

import json
import random
from collections import Counter

import pytest

from k8slite.bench.histories import register_history
from k8slite.lab.checkers import judge
from k8slite.lab.checkers.table import CHECKERS
from k8slite.lab.journal import Damage, End, Journal, LoadStarted, Run
from k8slite.lab.journal.jepsen import read_history
from k8slite.lab.kits.history.checks import registers, search


def calls_of(lines):
    return read_history("\n".join(map(json.dumps, lines)).encode(), "load")


def check(workload, calls):
    checker = CHECKERS[f"{workload}History"]()
    assert checker.misfit(calls) == ""
    return checker.check_calls(calls)


def in_turn(*operations):
    """Calls that do not overlap. Each operation is process, f, value, type and result."""
    return calls_of(
        {"process": process, "type": each, "f": f, "value": said}
        for process, f, value, kind, result in operations
        for each, said in (("invoke", value), (kind, result))
    )


def random_lines(chance, count, operation, kinds=("ok", "ok", "ok", "info", "fail")):
    """Overlapping operations of three processes. `operation` gives f, value and result."""
    lines, pending = [], {}
    while count or pending:
        process = chance.randrange(3)
        if process in pending:
            lines.append(pending.pop(process))
        elif count:
            count -= 1
            f, value, result = operation(process)
            lines.append({"process": process, "type": "invoke", "f": f, "value": value})
            pending[process] = {**lines[-1], "type": chance.choice(kinds), "value": result}
    return lines


def then(f, result):
    return [
        {"process": 9, "type": "invoke", "f": f},
        {"process": 9, "type": "ok", "f": f, "value": result},
    ]


def has_order(calls, start, step):
    """Whether some order fits. `step` returns the states that a call can lead to."""
    tried = set()

    def extends(left, state):
        certain = [calls[i].completed for i in left if calls[i].outcome == "ok"]
        if not certain:
            return True
        if (left, state) in tried:
            return False
        tried.add((left, state))
        ready = [i for i in left if calls[i].invoked < min(certain)]
        return any(extends(left - {i}, after) for i in ready for after in step(state, calls[i]))

    return extends(frozenset(i for i, call in enumerate(calls) if call.outcome != "fail"), start)


def register_step(state, call):
    if call.f == "read":
        return [state] if call.result == state else []
    return (
        [call.value] if call.f == "write" else ([call.value[1]] if call.value[0] == state else [])
    )


def register_sample(seed):
    chance = random.Random(seed)
    shape = {"clients": chance.randint(1, 6), "values": chance.randint(2, 4)}
    lines = list(register_history(20, chance, unknown=chance.choice((0, 0.2, 0.5)), **shape))
    for line in lines:
        if line["type"] == "ok" and line["f"] == "read" and chance.random() < 0.4:
            line["value"] = chance.randrange(shape["values"])
        elif line["type"] == "fail" and chance.random() < 0.2:
            line["type"] = "ok"
    return calls_of([*lines, *({**line, "key": 0} for line in then("read", 0))])


def test_registers_agree_with_brute_force():
    results = Counter()
    for seed in range(400):
        calls = register_sample(seed)
        result = check("register", calls).result
        assert result == ("pass" if has_order(calls, None, register_step) else "fail"), seed
        results[result] += 1
    assert min(results["pass"], results["fail"]) > 50


def test_merging_configurations_never_refutes_a_correct_history(monkeypatch):
    """Few histories get as far as a pass that merges, so here all passes do."""
    make = search._Pass
    monkeypatch.setattr(search, "_Pass", lambda width, _, steps: make(width, "merge", steps))
    for seed in range(40):
        lines = register_history(80, random.Random(seed), clients=3, values=4, unknown=0.25)
        assert check("register", calls_of(lines)).result == "pass", seed


@pytest.mark.parametrize("last", [1, 2, 3])
def test_the_choice_among_unknown_operations_is_left_open(last):
    """Either write leads to 0 by its cas, and only the last reads show which one is still free."""
    unknown = [("write", 1), ("write", 2), ("cas", [1, 0]), ("cas", [2, 0])]
    history = [(0, f, value, "info", None) for f, value in unknown]
    reads = [0, 1, 2] if last == 3 else [0, last]
    calls = in_turn(*history, *((1, "read", None, "ok", value) for value in reads))
    assert check("register", calls).result == ("fail" if last == 3 else "pass")


def test_a_stale_read_in_a_long_history_is_proved_by_three_operations():
    lines = list(register_history(1000, random.Random(0), unknown=0.02))
    for f, value in (("write", "old"), ("write", "new"), ("read", "old")):
        lines += [{**line, "key": 0, "value": value} for line in then(f, value)]
    violation = check("register", calls_of(lines)).violation
    assert violation.text.endswith('found "old", which had been replaced')
    assert [line.split()[4] for line in violation.details] == ["write", "write", "read"]


def test_a_search_that_gives_up_is_inconclusive(monkeypatch):
    monkeypatch.setattr(registers, "STEPS", 100)
    monkeypatch.setattr(registers, "STEPS_PER_CALL", 0)
    found = check("register", calls_of(register_history(100, random.Random(0))))
    assert (found.result, found.text[:18]) == ("inconclusive", "the search gave up")


def test_sets_agree_with_brute_force():
    def step(state, call):
        return (
            [state | {call.value}]
            if call.f == "add"
            else ([state] if state == set(call.result) else [])
        )

    results = Counter()
    for seed in range(400):
        chance = random.Random(seed)
        lines = random_lines(chance, 6, lambda _, c=chance: ("add", c.randrange(4), None))
        calls = calls_of([*lines, *then("read", chance.sample(range(4), chance.randint(2, 4)))])
        result = check("set", calls).result
        assert (result != "fail") == has_order(calls, frozenset(), step), seed
        results[result] += 1
    assert min(results["pass"], results["fail"]) > 40


def test_queues_agree_with_brute_force():
    def step(state, call):
        if call.f == "enqueue":
            return [tuple(sorted((*state, call.value)))]
        if call.f == "drain":
            return [()] if list(state) == sorted(call.result) else []
        taken = [i for i, each in enumerate(state) if call.outcome == "info" or each == call.result]
        return [state[:i] + state[i + 1 :] for i in taken]

    results = Counter()
    for seed in range(1500):
        chance = random.Random(seed)

        def operation(_, chance=chance):
            value = chance.randrange(2)
            return ("enqueue", value, value) if chance.random() < 0.65 else ("dequeue", None, value)

        drained = chance.choices(range(2), k=chance.randrange(3))
        calls = calls_of([*random_lines(chance, 5, operation), *then("drain", drained)])
        result = check("queue", calls).result
        if result != "inconclusive":
            assert (result == "pass") == has_order(calls, (), step), seed
        results[result] += 1
    assert min(results["pass"], results["fail"]) > results["inconclusive"] / 2 > 0


def test_locks_agree_with_brute_force():
    def step(state, call):
        holder, token = state
        if call.f == "release":
            own = holder and holder.process == call.process and holder.invoked < call.invoked
            return [(None, token)] if own else [state]
        return [(call, call.result)] if holder is None and call.result > token else []

    results = Counter()
    for seed in range(600):
        chance, turns = random.Random(seed), Counter()

        def operation(process, chance=chance, turns=turns):
            turns[process] += 1
            token = turns.total() + chance.randrange(3)
            return ("acquire", None, token) if turns[process] % 2 else ("release", None, None)

        lines = random_lines(chance, 8, operation, ("ok", "fail", "info"))
        lines = [
            {**line, "type": "ok"} if (line["f"], line["type"]) == ("release", "fail") else line
            for line in lines
        ]
        calls = calls_of(lines)
        result = check("lock", calls).result
        assert (result != "fail") == has_order(calls, (None, 0), step), seed
        results[result] += 1
    assert min(results["pass"], results["fail"]) > 100


ADD, ENQUEUE = (0, "add", 1, "ok", 1), (0, "enqueue", 1, "ok", 1)
DEQUEUE, DRAIN = (1, "dequeue", None, "ok", 1), (1, "drain", None, "ok", [])
ACQUIRE, RELEASE = (0, "acquire", None, "ok", 5), (0, "release", None, "ok", None)


@pytest.mark.parametrize(
    ("workload", "operations", "result", "words"),
    [
        ("set", [ADD, (1, "read", None, "ok", [])], "fail", "lost 1 of 1 acknowledged writes"),
        ("set", [ADD, (1, "read", None, "ok", [True])], "fail", "lost 1"),
        ("set", [(1, "read", None, "ok", [1]), ADD], "fail", "1, which was never written"),
        ("set", [(1, "read", None, "ok", []), ADD], "inconclusive", "no final read"),
        ("set", [ADD, (1, "read", None, "info", [1])], "inconclusive", "no final read"),
        ("set", [(1, "read", None, "ok", [])], "inconclusive", "no add"),
        ("set", [ADD, *((1, "read", None, "ok", v) for v in ([], [1]))], "pass", "no ack"),
        ("register", [(0, "write", 1, "ok", 1)], "inconclusive", "no read or cas"),
        ("register", [(0, "read", None, "ok", 1)], "fail", "never written"),
        ("queue", [ENQUEUE, DRAIN], "fail", "lost 1 of 1 acknowledged messages"),
        ("queue", [ENQUEUE, (1, "dequeue", None, "ok", None)], "fail", "lost 1"),
        ("queue", [ENQUEUE, DEQUEUE, DEQUEUE], "fail", "more often than it was enqueued"),
        ("queue", [DEQUEUE, ENQUEUE], "fail", "never enqueued"),
        ("queue", [DRAIN, ENQUEUE], "inconclusive", "no drain follows"),
        ("queue", [ENQUEUE, (1, "drain", None, "info", None), DRAIN], "inconclusive", "unknown"),
        ("queue", [DRAIN], "inconclusive", "no enqueue"),
        ("lock", [ACQUIRE, (1, "acquire", None, "ok", 6)], "fail", "two holders"),
        ("lock", [ACQUIRE, RELEASE, (1, "acquire", None, "ok", 5)], "fail", "5 follows 5"),
        ("lock", [(0, "acquire", None, "fail", None)], "inconclusive", "no acquire"),
    ],
)
def test_each_result_has_its_sentence(workload, operations, result, words):
    found = check(workload, in_turn(*operations))
    assert found.result == result
    assert words in found.text


def test_a_damaged_journal_proves_no_loss():
    calls = in_turn(ADD, (1, "read", None, "ok", []))
    records = [Run(always=False), LoadStarted(0, "load", "set"), *calls, End(0)]
    assert judge(Journal(records)).check("load").result == "fail"
    assert judge(Journal([*records, Damage(3, "it is not JSON")])).result == "inconclusive"
