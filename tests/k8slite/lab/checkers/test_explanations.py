"""A verdict names the right fault, cause and log lines, and tells what the load did not do."""

import pytest

from k8slite.lab.journal import (
    AppState,
    FaultEnded,
    FaultStarted,
    Health,
    LeaseHeld,
    LoadEnded,
    LoadStarted,
    LogLine,
    Op,
    Readiness,
    Step,
    Unsent,
    WorkloadState,
)
from k8slite.lab.journal.cluster_records import LogGap
from k8slite.lab.journal.records import ContainerExit
from tests.k8slite.lab.checkers.test_starved_runs import starved
from tests.k8slite.lab.journals import judged, troubles

A, B, C = PODS = ("default/db-0", "default/db-1", "default/db-2")


def fault(number, kind, start, end, target=A, **options):
    started = FaultStarted(start, 90 + number, kind, kind, [target], step={kind: options})
    return [started, FaultEnded(end, 90 + number)]


def failover_of(*records, role="db"):
    """The cause and the start of the failover, whose new leader is seen after 18 s."""
    states = [AppState(0, "db", PODS, [A]), AppState(18, "db", PODS, [B], earliest=17.9)]
    (found,) = (each for each in judged(*states, *records).failovers if each.role == role)
    return found.cause.split()[0], round(found.start)


def writes(until):
    """A load on the application, whose writes succeed up to a time."""
    ops = (
        Op(n / 10, n / 10, n / 10 + 0.01, "set", "request", "ok" if n / 10 < until else "fail")
        for n in range(180)
    )
    return [LoadStarted(0, "set", "set", 10, "db"), *ops]


KILL = fault(9, "kill", 14, 19)


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([*fault(1, "pause", 2, 19), *KILL], ("pause", 2)),
        ([*fault(1, "pause", 2, 14), *KILL], ("pause", 2)),
        ([*fault(1, "partition", 2, 9), *fault(2, "pause", 8, 15), *KILL], ("partition", 2)),
        ([*fault(1, "pause", 2, 4), *KILL], ("kill", 14)),
        ([*fault(1, "delay", 2, 19), *KILL], ("kill", 14)),
        ([*fault(1, "pause", 2, 19, target=C), *KILL], ("kill", 14)),
        ([*KILL, *fault(1, "delay", 16, 19)], ("kill", 14)),
        ([*fault(1, "partition", 2, 19, peers=C), *KILL, *writes(14)], ("kill", 14)),
        ([*fault(1, "partition", 2, 19, peers=C), *KILL, *writes(2)], ("partition", 2)),
        ([*fault(1, "drop", 2, 19), *KILL, *writes(6)], ("drop", 6)),
        ([*fault(1, "kill", 2, 2.1), *KILL, *writes(2)], ("kill", 2)),
        ([*fault(1, "kill", 2, 2.1), *KILL, *writes(14)], ("kill", 14)),
    ],
)
def test_a_failover_counts_from_the_fault_that_took_the_leader_away(records, expected):
    assert failover_of(*records) == expected


@pytest.mark.parametrize(
    ("kind", "silence", "expected"),
    [("pause", 16, ("pause", 2)), ("drop", 16, ("drop", 2)), ("delay", 4.5, ("kill", 14))],
)
def test_so_does_that_of_a_lease(kind, silence, expected):
    held = [LeaseHeld(0, "default/l", A, 1), LeaseHeld(18, "default/l", B, 2, silence=silence)]
    assert failover_of(*held, *fault(1, kind, 2, 19), *KILL, role="default/l") == expected


def test_faults_that_follow_each_other_add_up_if_nobody_takes_over():
    faults = [*fault(1, "pause", 2, 10), *fault(2, "kill", 10, 18)]
    expect = [{"failover": {"of": "db", "max": "10s"}}]
    check = judged(AppState(0, "db", PODS, [A]), *faults, expect=expect).check("failover")
    assert (check.result, check.text) == ("fail", "nobody took over from default/db-0 within 16s")


@pytest.mark.parametrize(
    ("cause", "error", "expected"),
    [
        ("timeout", "in other words", ("inconclusive", "starved")),
        ("timeout", "it has lost the race: CrashLoopBackOff", ("inconclusive", "starved")),
        ("broken", "not within 3s", ("fail", "broken")),
        ("", "not within the script's own time", ("fail", None)),
    ],
)
def test_the_cause_of_a_step_decides_and_not_its_words(cause, error, expected):
    check = judged(*starved(stop=20), Step(12.0, 15.0, "wait", error, cause)).check("run")
    assert (check.result, check.cause) == expected


@pytest.mark.parametrize(("cause", "result"), [("", "inconclusive"), ("broken", "fail")])
def test_so_does_the_cause_of_bad_health(cause, result):
    def unwell(record):
        is_late = isinstance(record, Health) and record.t >= 20
        return Health(record.t, ["x has lost a second"], cause) if is_late else record

    assert troubles(judged(*starved(stop=21), change=unwell))["healthy"] == result


def life(start, texts, code):
    """The log of one life of the container, and its exit."""
    lines = [LogLine(start + n / 1000, f"{A}/c", text) for n, text in enumerate(texts)]
    return [*lines, ContainerExit(lines[-1].t, A, "c", code, "Error", (start, lines[-1].t))]


BANNER = [f"setting {number} has its default" for number in range(30)]
FRAMES = [f"\tstore.go:{number} +0x1d error" for number in range(60)]


@pytest.mark.parametrize("trace", [[], FRAMES])
@pytest.mark.parametrize("crash", [3.0, 12.5, 19.0])
def test_the_log_excerpt_shows_why_the_program_died(trace, crash):
    killed = [*life(1.0, ["serving"], 137), *fault(1, "kill", 1.0, 1.1)]
    died = life(crash, [*BANNER, "panic: cannot replay segment 42", *trace], 2)
    again = [LogLine(crash + 0.5 + n / 1000, f"{A}/c", f"{e}.") for n, e in enumerate(BANNER)]
    down = [Readiness(0, "pod", A, "ready"), WorkloadState(15, "pod/db-0", "unready", "x", "")]
    logs = judged(*killed, *died, *again, *down).check("appReady").violation.logs
    texts = [line.text for line in logs]
    assert "panic: cannot replay segment 42" in texts
    assert "the container c exited with code 2 (Error)" in texts
    assert sum(not text.startswith("[...") for text in texts) <= 16


@pytest.mark.parametrize(
    ("recorded", "marker"),
    [
        ([], "[... 22 lines are left out from here to 12.522s ...]"),
        ([LogGap(12.5101, 12.5109, f"{A}/c", 100)], "[... 122 lines are left out from here to"),
        ([LogGap(12.5101, 12.5109, f"{A}/c")], "[... lines may be missing from here to"),
        ([LogGap(12.5101, 12.5109, f"{B}/c", 100)], "[... 22 lines are left out from here to"),
    ],
)
def test_the_log_excerpt_marks_its_gaps(recorded, marker):
    died = life(12.5, ["panic: cannot replay segment 42", *BANNER], 2)
    down = [Readiness(0, "pod", A, "ready"), WorkloadState(15, "pod/db-0", "unready", "x", "")]
    verdict = judged(*fault(1, "kill", 1.0, 1.1), *died, *recorded, *down)
    panic, gap, *last, _exit = (line.text for line in verdict.check("appReady").violation.logs)
    assert panic == "panic: cannot replay segment 42"
    assert gap.startswith(marker)
    assert last == BANNER[-8:]


@pytest.mark.parametrize(("sent", "is_remark", "is_caveat"), [(90, 0, 0), (60, 1, 0), (30, 1, 1)])
def test_a_load_on_an_application_tells_its_shortfall(sent, is_remark, is_caveat):
    ops = [Op(n / 10, n / 10, n / 10, "db", "request", "ok") for n in range(sent)]
    unsent = [Unsent(n / 10, n / 10, "db") for n in range(sent, 100)]
    verdict = judged(LoadStarted(0, "db", "http", 10, "db"), LoadEnded(10, "db"), *ops, *unsent)
    words = f"db sent only {sent} of the 100 requests that were due ({sent}%)"
    assert (words in verdict.check("load").remark) == is_remark
    assert (words in verdict.headline) == is_caveat
