"""Whether an application has recovered, and what the verdict quotes if it has not."""

import random

import pytest
import trio

from k8slite.lab.journal import (
    AppState,
    End,
    FaultEvidence,
    HistoryDoubted,
    Journal,
    JournalWriter,
    LoadStarted,
    Note,
    Op,
    Phase,
    Readiness,
    WorkloadState,
)
from k8slite.lab.journal.application_records import LastError
from k8slite.lab.journal.fatal_errors import fatal_error
from k8slite.lab.journal.records import NOT_SENT
from k8slite.lab.kits.service.checks import Serving
from k8slite.lab.runner.observers.application import ApplicationObserver
from k8slite.lab.workloads import open_loads
from k8slite.lab.workloads.workload import Failed, LoadClient, Workload
from tests.k8slite.lab.checkers.test_explanations import BANNER, PODS, A, B, C, fault, life
from tests.k8slite.lab.journals import judged


@pytest.mark.parametrize("seed", range(30))
async def test_no_load_fails_before_its_time_is_up(autojump_clock, seed):
    """Failures are answered later than successes, and may come back after a good while."""
    chance, records = random.Random(seed), []
    journal = JournalWriter(None, trio.current_time)
    share, relapse = chance.choice((0, 0.2, 0.5)), chance.uniform(2, 4)

    class Client(LoadClient):
        async def invoke(self, op):
            if relapse < op.t < 8 or (op.t < 25 and chance.random() < share):
                await trio.sleep(2 - journal.now() % 2)
                raise Failed("locked")
            return op

    class Load(Workload):
        kind = "flaky"

        async def open(self, context):
            return Client()

    observer = ApplicationObserver(None, journal, None, [])
    journal.listeners += [records.append, observer.saw_record]
    async with open_loads([Load(concurrency=chance.choice((4, 64)))], None, journal) as loads:
        await trio.sleep(1)
        journal.write(Phase(journal.now(), "recovery"))
        observer.recorded_until = loads.recorded_until
        observer.healed()
        await observer.wait_for_loads(120, 15)
        await trio.sleep(4)
        await observer.confirm_loads()
        await loads.finish()
    (check,) = Serving().check(Journal([*records, End(journal.now())]))
    # While single requests still fail, so may those that are under way when the load stops.
    assert check.result in (("pass", "inconclusive") if share else ("pass",)), check.text
    assert journal.now() < 40  # on virtual time


GOROUTINE = "\ngoroutine 7 [running]:\nmain.(*Log).fatal(0xc0, {0x1})\n\t/src/error.go:9 +0x1d\n"
LOGS = [
    "ERROR no peer yet\n«panic: segment 4 is short»\n" + GOROUTINE * 90 + "exit status 2",
    'Traceback (most recent call last):\n  File "a.py", line 1\n    raise Error\n«wal.Torn: at 7»',
    'Exception in thread "main" java.lang.RuntimeException: no start\n\tat a.B.c(B.java:1)\n'
    "«Caused by: java.io.EOFException»\n\tat a.Error.d(B.java:2)\n\t... 3 more\n"
    "INFO closing\nERROR Exiting JVM with code 1",
    "«thread 'main' panicked at src/a.rs:2:5:\nshort read»\nnote: run with `RUST_BACKTRACE=1`",
    "2026-01-02 03:04:05.678 UTC «[7] PANIC:  no checkpoint»\n[1] LOG:  startup failure",
    "«[ERROR] page 3 is damaged»\n[ERROR] Aborting\n[Note] shutdown complete",
    "    «[ERROR] agent: the node id is too short»\n    [INFO]  agent: exit code 1",
    "java.net.ConnectException: refused\n\tat a.B.c(B.java:1)\nINFO joined\n«ERROR wrong epoch»",
    '{"level":"fatal","ts":1,"msg":"«no snapshot»","stacktrace":"cut sho',
    "\x1b[31m«the state file is empty»\x1b[0m\n",
]


@pytest.mark.parametrize("log", LOGS, ids=range(len(LOGS)))
def test_the_error_of_a_program_is_found_in_its_log(log):
    marked = log[log.index("«") + 1 : log.index("»")].replace("\n", " ")
    assert fatal_error([*BANNER, *log.replace("«", "").replace("»", "").split("\n")]) == marked


def down(error="connection refused", leaders=()):
    """An application that serves nothing from 12 s on."""
    ops = [Op(n / 10, n / 10, n / 10, "set", "request", "ok") for n in range(215)]
    return [
        AppState(0, "db", PODS, [A]),
        AppState(13, "db", PODS, leaders),
        LoadStarted(0, "set", "set", 10, "db"),
        *(op._replace(outcome="fail", error=error) if op.t > 12 else op for op in ops),
        Readiness(12, "pod", A, "unready"),
        WorkloadState(20, "statefulset/db", "unready", "2 of 3 are ready", ""),
        HistoryDoubted(21, "set", error, True, "unread"),
    ]


@pytest.mark.parametrize("moment", [[], [Readiness(21, "pod", A, "ready")]])
def test_each_check_quotes_the_error_of_a_pod_that_cannot_start(moment):
    lives = [each for t in (13, 20) for each in life(t, [*BANNER, "panic: no id"], 2)]
    verdict = judged(*down(), *lives, *moment)
    checks = [verdict.check(name) for name in ("appReady", "leader/db", "serving/set", "set")]
    assert [each.cause for each in checks] == ["broken", "broken", "broken", "unread"]
    for text in (verdict.headline, *(each.text for each in checks)):
        assert "db-0 keeps exiting with code 2: panic: no id" in text
        assert ("refused" in text) == (text is checks[-1].text), "only a final read quotes a client"


@pytest.mark.parametrize(
    "records",
    [life(13, ["ERROR x"], 137), [*life(13, ["ERROR x"], 1), *life(14, ["started"], 0)[:-1]]],
    ids=["killed", "runs again"],
)
def test_an_exit_that_explains_nothing_is_not_quoted(records):
    check = judged(*down(), *records).check("serving/set")
    assert (check.cause, check.text.endswith("connection refused")) == (None, True)


@pytest.mark.parametrize(("leaders", "place"), [([B], "the leader db-1"), ([], "db-1")])
def test_the_refusal_of_followers_is_not_quoted(leaders, place):
    errors = [LastError(20.5, "set", B, "stuck"), LastError(21, "set", C, "not the leader", True)]
    check = judged(*down(NOT_SENT, leaders), *errors).check("serving/set")
    assert check.text.endswith(f"after healing: stuck (at {place})")


def test_the_application_is_not_blamed_for_the_injector():
    silence = FaultEvidence(19, 91, "the injector for pods does not answer", False)
    verdict = judged(*down(), *fault(1, "power-loss", 12, 19), silence)
    assert (verdict.result, verdict.decisive.cause) == ("inconclusive", "injector")
    assert verdict.decisive.subject == "run"


def test_the_warnings_of_other_threads_do_not_hide_the_error_of_a_program_that_exits():
    frame = "\tat org.example.Server.run(Server.java:1)"
    error = ["[main] ERROR Server - cannot load the log", "java.io.EOFException", frame]
    warning = ["[worker] WARN Session - closing", "java.io.IOException: not running", frame]
    cause = ["Caused by: java.net.SocketException: unable to read", frame]
    assert fatal_error([*error, *warning, *cause, *warning]) == "java.io.EOFException"
    assert fatal_error(warning) == "java.io.IOException: not running"


async def test_the_wait_for_a_failing_load_names_the_load_and_the_time_left(autojump_clock):
    records = []
    journal = JournalWriter(None, trio.current_time)
    observer = ApplicationObserver(None, journal, None, [])
    journal.listeners += [records.append, observer.saw_record]
    journal.write(LoadStarted(0, "shop", "http", 10))
    journal.write(Op(0, 0, 0, "shop", "request", "ok"))
    await trio.sleep(1)
    observer.healed()
    await observer.wait_for_loads(40, 15)
    assert [record.text for record in records if isinstance(record, Note)] == [
        "waiting for the load shop to succeed again, for at most 25s more",
        "waiting for the load shop to succeed again, for at most 10s more",
    ]
