"""A history fails only on proof, and passes only if it could have failed.

A history is written as calls such as `1-4 add 7 info`: from time 1 to 4, with an unknown outcome.
`@p` names the process, and `#k` the key. Calls without times follow one another.
"""

import json
import math
import random
import re

import pytest

from k8slite.lab.checkers.histories.history import SERVED_MIN, TRIES_MIN
from k8slite.lab.checkers.table import history_checkers
from k8slite.lab.journal import (
    Call,
    Damage,
    End,
    FaultEnded,
    FaultStarted,
    HistoryDoubted,
    Journal,
    LoadStarted,
    Observation,
    Op,
    Run,
)
from k8slite.lab.kits.history.checks import registers, search
from k8slite.lab.kits.history.checks.locks import LEASE_TOPIC
from tests.k8slite.lab.kits.history.test_client_histories import has_order, register_step

CALL = re.compile(r"(?:(\d+)-(\d+) )?(\w+) (\S+)(?: (fail|info))?(?: @(\w))?(?: #(\w))?")


def calls_of(text):
    calls = []
    now = 0
    for number, part in enumerate(text.split("; ")):
        start, end, f, value, outcome, process, key = CALL.fullmatch(part).groups()
        start = int(start or now + 1)
        end = int(end or start + 1)
        now = max(now, end)
        call = Call(
            start, end, "x", process or str(number), f, outcome or "ok", start, end, key or ""
        )
        field = "value" if f in ("add", "enqueue", "write", "cas") else "result"
        calls.append(call._replace(**{field: json.loads(value)}))
    return calls


def checked(workload, text, *records, app="", end="completed", **options):
    load = LoadStarted(1, "x", workload, app=app, options=options)
    others = [call._replace(load=name, f="other") for call in calls_of("add 1") for name in "az"]
    ending = [End(999, end)] if end else []
    journal = Journal([Run(), load, *others, *(calls_of(text) if text else ()), *records, *ending])
    (check,) = (c for checker in history_checkers() for c in checker.check(journal))
    return check


def cause_of(check):
    """The cause, with a question mark if the check is inconclusive."""
    return {"pass": "pass", "fail": check.cause, "inconclusive": f"{check.cause}?"}[check.result]


SETS = {
    "add 1; add 2 info; add 3 fail; read [1]": "pass",
    "add 1; read []; read [1]": "pass",
    "add 1; read [1]; read []": "lost",
    "add 1; read [1]; read [1]; read []; read null info": "lost",
    "1-9 add 1; 2-3 add 2; 4-10 read [2]": "unread?",
    "1-4 read [1]; 2-3 add 1; read [1]": "pass",
    "1-9 read [1]; 2-3 read [1]; 4-5 add 1; read [1]": "invented",
    "add 1; 3-9 read []; 4-5 read [1]; 6-7 read [1]": "diverged",
    "add 1; add 2; 5-8 read [1]; 6-7 read []": "lost",
    "add 1; add 2 info; read [1,2]; read [1]": "lost",
    "add 1; add 2 info; 5-8 read [1,2]; 6-9 read [1]": "pass",
    "add 1; add 2 info; read [1,2]; 7-10 read [1,2]; 8-9 read [1]": "diverged",
    "add 1 fail; read [1]; add 1; read [1]": "dirtyRead",
    "add 1 fail; add 1; read [1]; read [1,1]": "duplicated",
    "add 1 info; add 1; read [1,1]": "pass",
    "add 1 #a; add 2 #b; read [1] #a": "unread?",
    "add 1 #a; add 2 #b; read [] #b": "lost",
    "add 1 #a; add 2 fail #b; read [1] #a": "pass",
    "add 1 #a; read [1] #a; read [1] #b": "invented",
    "add 1; read [1,true]": "invented",
    'add {"a":1,"b":2}; add 1.0; add "1"; read [{"b":2,"a":1},1,"1"]': "pass",
    "add 1 info; read []": "untested?",
    "add null": "badClient?",
    "add 1; read 1": "badClient?",
    "add 1; drain [1]": "badClient?",
    "": "untested?",
}
QUEUES = {
    "enqueue 0; enqueue 2 info; enqueue 3 fail; dequeue 0": "pass",
    "1-4 dequeue 1; 2-3 enqueue 1": "pass",
    "1-9 dequeue 1; 2-3 enqueue 1; 4-5 dequeue 1; 6-7 enqueue 1": "pass",
    "enqueue 1 info; dequeue 1; enqueue 1; drain []": "lost",
    "enqueue 1; enqueue 1 info; drain []": "lost",
    "enqueue 1; enqueue 1; drain [1]": "lost",
    "enqueue 1; drain []; enqueue 2 info": "lost",
    "1-9 enqueue 1; 2-3 enqueue 2; 4-10 drain [2]": "unread?",
    "enqueue 1; enqueue 2; dequeue 2": "unread?",
    "enqueue 1; enqueue 2; dequeue null; dequeue 2": "unread?",
    "enqueue 1; enqueue 2; dequeue null; dequeue 2; dequeue null": "lost",
    "enqueue 1; enqueue 2; 5-7 dequeue null; 6-8 dequeue 2": "lost",
    "enqueue 1; dequeue 1 info; drain []": "unread?",
    "enqueue 1; dequeue null info; dequeue null info; drain []": "unread?",
    "enqueue 1; enqueue 2; dequeue null info": "unread?",
    "enqueue 1; enqueue 2; dequeue null info; dequeue null fail; drain []": "lost",
    "enqueue 1; enqueue 2; drain null info; drain []": "unread?",
    "enqueue 1 #a; drain [] #b": "unread?",
    "enqueue 1 #a; enqueue 1 #b; drain [] #b": "lost",
    "enqueue 1; drain [1,1]; dequeue 2": "duplicated",
    "enqueue 1 fail; dequeue 1; enqueue 1 fail": "dirtyRead",
    "dequeue 1; enqueue 1 fail": "invented",
    "dequeue 1; enqueue 1 info": "invented",
    "enqueue 1 fail #a; dequeue 1 #b": "invented",
    "enqueue 1 info; drain []": "untested?",
    "enqueue null": "badClient?",
    "drain 1": "badClient?",
}
REGISTERS = {
    "write 1 #a; read null #b; read 7 info #a": "pass",
    "write 1 info; write 2; read 2; read 1": "pass",
    "write 1; cas [1,2]": "pass",
    "write 1; read null": "stale",
    "write 1; write 2; cas [1,3]": "stale",
    "write 0; write 1; write 2; read 1; write 1": "stale",
    "write 1 info; read 1; write 2; read 1": "notLinearizable",
    "1-9 write 1; 2-3 write 2; 4-5 read 1; 6-7 read 2": "stale",
    "1-3 write 1; 2-9 write 2; 4-5 read 2; 6-7 read 1": "stale",
    "write 1; 3-6 cas [1,2]; 4-7 cas [1,3]": "notLinearizable",
    "read 1; write 1": "invented",
    "cas [1,1]": "invented",
    "read 1 fail; write 0 fail; write 2 fail; read 1; write 1 fail": "invented",
    "write 1 fail #a; write 1 fail #c; read 1 #b": "invented",
    "cas [0,1] fail; cas [1,2]": "dirtyRead",
    "write 1; write null fail; read null": "stale",
    "write 1; write 2; write 1 fail; read 2; write 3 info; read 1; write 4": "dirtyRead",
    "write 1; write 1 fail; write 2; read 1": "stale",
    "write 1; write 2; cas [0,1] fail; read 1": "stale",
    "write 1; read 1 info; cas [0,1] fail": "untested?",
    "cas 1": "badClient?",
    "cas [1]": "badClient?",
    "cas [1,2,3]": "badClient?",
}
LOCKS = {
    "acquire 1 @a; 3-9 release null info @a; 4-5 acquire 2": "pass",
    "acquire 1 @a; 3-9 acquire 2; 4-5 release null @a": "pass",
    "acquire 1 @a; release null fail @a; acquire 2": "twoHolders",
    "acquire 1 @b; release null @a; release null @c; acquire 2": "twoHolders",
    "acquire 1 @a; acquire 1 @a; acquire 2": "twoHolders",
    "acquire 1 @a; acquire 1 @a; acquire 2 info; acquire 2 fail; acquire 1 #k": "pass",
    "acquire 2 @a; release null @a; acquire null @a; release null @a; acquire 1": "oldToken",
    "acquire 1 @a; release null @a; acquire 3 @a; release null @a; acquire 3": "oldToken",
    "acquire 1 info; release null": "untested?",
    "acquire true": "badClient?",
}


@pytest.mark.parametrize(
    ("workload", "cases"),
    [("set", SETS), ("queue", QUEUES), ("register", REGISTERS), ("lock", LOCKS)],
)
def test_slow_failed_and_unknown_calls_prove_only_what_is_certain(workload, cases):
    assert {text: cause_of(checked(workload, text)) for text in cases} == cases


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("11-12 acquire 1; 19-20 acquire 2", "twoHolders"),
        ("11-12 acquire 1; 13-21 acquire 2", "pass"),
        ("11-19 acquire 1; 20-21 acquire 2", "pass"),
        ("11-19 acquire 1; 12-20 acquire 2", "twoHolders"),
        ("11-12 acquire 1; 30-31 acquire 2; acquire 3", "twoHolders"),
        ("11-12 acquire 2; 30-31 acquire 1", "oldToken"),
    ],
)
def test_a_lease_runs_from_the_holders_request_to_the_rivals_answer(text, cause):
    leases = {"a": 1, "z": 99, "x": 10}
    measured = [Observation(0, LEASE_TOPIC, {"load": n, "seconds": s}) for n, s in leases.items()]
    assert cause_of(checked("lock", text, lease="10s")) == cause
    assert cause_of(checked("lock", text, *measured)) == cause


@pytest.mark.parametrize(
    ("faults", "refused", "lease", "expected"),
    [
        ([105], [103, 106], "99s", ("pass", False)),
        ([101], [106], "99s", ("pass", False)),
        ([105], [103], "99s", ("untested?", False)),
        ([105], [111], None, ("untested?", False)),
        ([100.5], [106], "99s", ("untested?", False)),
        ([105], [], "12s", ("pass", False)),
        ([105], [], "20s", ("untested?", False)),
        ([111], [], "12s", ("untested?", False)),
        ([105, 120], [106], None, ("pass", True)),
        ([], [], None, ("pass", False)),
    ],
)
def test_a_lock_is_tested_only_if_it_is_held_through_a_fault(faults, refused, lease, expected):
    text = (
        "acquire null @a; release null @a; " * SERVED_MIN
        + "100-101 acquire null @a; 111-115 release null @a"
    )
    records = [Op(t, t, t, "x", "request", "ok", rejected=True) for t in refused]
    for number, t in enumerate(faults):
        records += [FaultStarted(t, number, "kill", "kill"), FaultEnded(t + 20, number)]
    options = {"app": "db"} | ({"lease": lease} if lease else {})
    check = checked(
        "lock", f"{text}; 98-99 acquire null fail @b; 200-201 release null @b", *records, **options
    )
    assert (cause_of(check), bool(check.caveat)) == expected
    alone = checked("lock", text, *records, **options)
    assert (cause_of(alone), bool(alone.caveat)) == ("pass", expected != ("pass", False))


def test_at_least_once_delivery_excuses_nothing_but_duplicates():
    for text, cause in QUEUES.items():
        found = cause_of(checked("queue", text, delivery="at-least-once"))
        assert found == cause.replace("duplicated", "invented")


@pytest.mark.parametrize(
    ("workload", "text", "counts", "marks"),
    [
        (
            "set",
            "add 1; add 2; add 3 fail; read [2,2,3,4,5]",
            [2, 1, 3, 1],
            {1: "lost", 7: "proof"},
        ),
        (
            "set",
            "add 1; add 2; 5-8 read [1,2]; 6-7 read []",
            [2, 0, 0, 2],
            {1: "missing", 3: "missing", 5: "proof", 6: "proof"},
        ),
        ("set", "add 1; add 2; 5-8 read [1]; 6-7 read []", [2, 1, 0, 1], {3: "lost", 5: "proof"}),
        ("set", "add 1; read [1,2]; read [1,2,3]", [1, 0, 2], {3: "invented"}),
        ("set", "add 1", [1, None, None], {}),
        ("set", "add 1; add 1 #k; read []", [2, 1, 0], {1: "lost", 5: "proof"}),
        (
            "queue",
            "enqueue 1; enqueue 2; drain []; drain []",
            [2, 2, 0, 0],
            {1: "lost", 3: "lost", 7: "proof"},
        ),
        (
            "queue",
            "enqueue 1 fail; dequeue 1; dequeue 2",
            [0, 0, 2, 0],
            {1: "proof", 3: "dirty", 5: "invented"},
        ),
        ("queue", "enqueue 1; drain null info", [1, None, None, None], {}),
        (
            "register",
            "write 1; write 2; read 1; read 2; read null; 11-14 write 3; 12-13 read 2",
            [7, 1],
            {1: "proof", 3: "proof", 5: "stale", 9: "stale"},
        ),
        (
            "lock",
            "acquire 1 @b; acquire null @a; release null @a; release null @c; "
            "release null @b; release null @b",
            [2, 1],
            {1: "proof", 3: "second holder", 9: "proof"},
        ),
    ],
)
def test_a_check_counts_its_anomalies_and_marks_their_calls(workload, text, counts, marks):
    check = checked(workload, text)
    assert [None if math.isnan(m.value) else m.value for m in check.measurements] == counts
    assert {mark.invoked: mark.label for mark in check.marks} == marks


@pytest.mark.parametrize(
    ("records", "options", "causes"),
    [
        ([], {}, "pass lost diverged invented"),
        ([Damage(1, "")], {}, "unread? " * 4),
        ([], {"end": None}, "unread? " * 4),
        ([], {"end": None, "app": ""}, "pass lost diverged invented"),
        ([], {"end": "interrupted"}, "pass stillArriving? stillArriving? invented"),
        ([HistoryDoubted(1, "x", "why", False, "timeout")], {}, "timeout? lost diverged invented"),
        (
            [HistoryDoubted(1, "x", "why", voids, "unread") for voids in (False, True)],
            {},
            "unread? " * 4,
        ),
        (
            [HistoryDoubted(1, load, "why", True) for load in "az"],
            {},
            "pass lost diverged invented",
        ),
    ],
)
def test_an_incomplete_record_proves_neither_a_pass_nor_a_loss(records, options, causes):
    endings = ["read [1]", "read []", "90-93 read []; 91-92 read [1]", "read [1,2]"]
    texts = ["add 1; " * SERVED_MIN + ending for ending in endings]
    found = [checked("set", text, *records, **{"app": "db"} | options) for text in texts]
    assert [*map(cause_of, found)] == causes.split()


@pytest.mark.parametrize("app", ["", "db"])
def test_a_run_passes_only_if_enough_operations_of_each_kind_succeeded(app):
    for reads, failures, is_enough in [
        (SERVED_MIN, TRIES_MIN - 1, True),
        (SERVED_MIN - 1, 1, False),
        (SERVED_MIN, TRIES_MIN, False),
        (SERVED_MIN, TRIES_MIN + 1, False),
    ]:
        text = "; ".join(["read null"] * reads + ["cas [1,2] fail"] + ["write 1 fail"] * failures)
        check = checked("register", text, app=app)
        assert (check.result == "pass") == bool(check.caveat) == (is_enough or not app)


def test_a_key_on_which_the_search_gives_up_neither_passes_nor_hides_another(monkeypatch):
    monkeypatch.setattr(registers, "STEPS", 400)
    monkeypatch.setattr(registers, "STEPS_PER_CALL", 0)
    hard = "write 1 #a; " * 50
    assert cause_of(checked("register", hard + "read null #b")) == "timeout?"
    assert cause_of(checked("register", hard + "read 1 #b")) == "invented"


def nearly_linearizable(rng):
    """Calls that take effect in turn, except that some see a random value."""
    calls = []
    state = None
    unknown = rng.choice([0, 0.3, 0.6])
    reach = rng.choice([1, 3, 6])
    for number in range(11):
        f = rng.choice(["read", "write", "cas"])
        seen = rng.randrange(3) if rng.random() < 0.25 else state
        state = state if f == "read" else rng.randrange(3)
        start = (number - rng.randrange(reach)) * 100 + number
        end = (number + rng.randrange(reach)) * 100 + number + 50
        outcome = "info" if f != "read" and rng.random() < unknown else "ok"
        start -= 1000 * (outcome == "info")
        calls.append(
            Call(
                0,
                0,
                "x",
                "",
                f,
                outcome,
                start,
                end,
                "",
                [seen, state] if f == "cas" else state,
                seen,
            )
        )
    return sorted(calls, key=lambda call: call.invoked)


@pytest.mark.parametrize("seed", range(4))
def test_the_search_agrees_with_trying_every_order(seed, monkeypatch):
    """Few short histories get past the greedy pass, so half of the seeds make that pass give up."""
    if seed % 2:
        run = search._Pass.run

        def run_unless_greedy(self, *arguments):
            self.inexact = self.mode == "greedy"
            return 0 if self.inexact else run(self, *arguments)

        monkeypatch.setattr(search._Pass, "run", run_unless_greedy)
    rng = random.Random(seed)
    for _ in range(80):
        calls = nearly_linearizable(rng)
        check = registers.RegisterHistory().check_calls(calls)
        assert (check.result != "fail") == has_order(calls, None, register_step), calls


@pytest.mark.parametrize(
    ("workload", "text", "cited"),
    [
        ("register", "write 1; write 1; write 3; write 2; read 1", [3, 7, 9]),
        ("register", "write 1 fail; write 1 fail; write 2; read 1", [3, 7]),
        (
            "register",
            "write 1; write 1; write 2; write 1 fail; write 1 fail; read 1",
            [3, 5, 9, 11],
        ),
        ("register", "write 1; 3-6 cas [1,2]; 4-7 cas [1,3]; write 4", [1, 3, 4]),
        (
            "register",
            "write 1 info; read 1; read 1; write 3; write 2; read 2; read 2; read 1",
            [1, 5, 9, 13, 15],
        ),
        ("set", "add 1 info; read [1]; read [1]; read []", [1, 3, 7]),
        ("set", "add 1; read [1]; read []", [1, 5]),
        ("queue", "enqueue 1; dequeue 1; enqueue 2; dequeue 1", [1, 3, 7]),
    ],
)
def test_a_failure_cites_the_nearest_calls_that_prove_it(workload, text, cited):
    assert sorted(mark.invoked for mark in checked(workload, text).marks) == cited


def test_calls_are_ordered_by_invocation_even_if_their_clock_went_back():
    calls = [call._replace(t=99 - call.t) for call in calls_of("add 1; read []; read [1]")]
    assert cause_of(checked("set", "", *reversed(calls))) == "pass"
