"""How checks combine into a verdict, and what its headline admits."""

import math
from unittest.mock import Mock

import attrs
import pytest

from k8slite.grammar.fields import TEXT, option
from k8slite.lab import journal as j
from k8slite.lab.checkers import judge, verdicts
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.crashes import Crash
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.table import CHECKERS
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import NeverServed
from k8slite.lab.journal.verdict import (
    Cause,
    Check,
    Measurement,
    Result,
    Subject,
    Verdict,
    Violation,
)
from k8slite.lab.kits.service import kit as service_kit
from k8slite.lab.kits.service.restarts import Restart
from tests.k8slite.lab.checkers.test_verdicts import (
    DAMAGE,
    END,
    FAULT,
    HIT,
    RECOVERY,
    STEPS,
    WELL,
    op,
)

PASS = Check("c", Result.PASS, "held")
FAIL = Check("c", Result.FAIL, "broke", violation=Violation(3, "broke"))
UNSURE = Check("c", Result.INCONCLUSIVE, "unsure")
SKIPPED = Check("c", Result.SKIPPED, "")
CALM = (*WELL, FAULT, END)


def giving(*checks, base=Checker, options=None, **traits):
    """Return a checker that makes these checks."""
    traits |= {"kind": "c", "check": lambda *_: checks}
    return type("Giving", (base,), traits)(**options or {})


@pytest.fixture
def verdict_of(monkeypatch):
    """Judge records with the given checkers in place of the usual ones."""

    def verdict_of(checkers, records=CALM, **run):
        monkeypatch.setattr(verdicts, "_checkers", lambda _: (checkers, []))
        return judge(j.Journal([j.Run(**run), *records]))

    return verdict_of


def test_a_checker_is_optional_untimed_and_about_the_application_unless_it_says_otherwise():
    plain, timed = giving(), giving(timed=True, subject=Subject.RUN, options={"name": "own"})
    assert (plain.always, plain.safety, plain.position) == (False, False, -1)
    assert (plain.sees_data, timed.sees_data) == (True, False)
    assert plain.conclude("held", cause=Cause.LOST) == PASS
    assert (PASS.timed, PASS.subject) == (False, "application")
    assert timed.skip("why") == Check("own", Result.SKIPPED, "why", subject=Subject.RUN, timed=True)


def test_a_checker_that_is_declared_wrongly_is_refused():
    with pytest.raises(TypeError, match="needs a method check"):
        type("Empty", (Checker,), {"kind": "empty"})
    assert not hasattr(type("Base", (Checker,), {}), "kind")
    with pytest.raises(TypeError, match=r"needs @attrs\.frozen"):
        giving(key=option(TEXT, "", "")).entry_type()
    with pytest.raises(TypeError, match="abstract"):
        Checker()
    with pytest.raises(TypeError, match="positional"):
        type(giving())("name")


def test_the_position_in_a_scenario_is_no_part_of_an_entry():
    first, second = Outage(position=0), Outage(position=1)
    assert (first, repr(first)) == (second, repr(second))
    expect = [{"errors": "1%"}, {"outage": {"grace": "soon"}}, {"outage": {}}]
    assert [*Outage.entries(j.Journal([j.Run(expect=expect)]))] == [first]


def test_the_earliest_violation_decides():
    early, late = Violation(1, "early", cause=Cause.LOST), Violation(2, "late")
    assert early == attrs.evolve(early, requests=[op(1, "get", None, 0)])
    assert "requests" not in repr(early)
    check = giving().conclude("", [late, early], cause=Cause.UNREAD)
    assert (check.text, check.cause) == ("early", Cause.LOST)
    others = attrs.evolve(FAIL, violation=None), FAIL, attrs.evolve(UNSURE, violation=early)
    assert Verdict("", [*others, check]).decisive is check


@pytest.mark.parametrize(
    ("checker", "result", "group"),
    [
        (giving(), "inconclusive", "expect"),
        (giving(PASS, always=True), "pass", "always"),
        (giving(PASS, subject=Subject.RUN), "pass", "run"),
        (giving(PASS, None), "error", "expect"),
        (giving(always=True), "inconclusive", "run"),
        (giving(SKIPPED, attrs.evolve(PASS, subject=Subject.RUN)), "inconclusive", "run"),
        (giving(attrs.evolve(UNSURE, subject=Subject.RUN)), "inconclusive", "expect"),
        (
            giving(
                attrs.evolve(PASS, measurements=[Measurement("", 1), Measurement("", 1, limit=0)])
            ),
            "fail",
            "expect",
        ),
    ],
)
def test_a_pass_needs_a_check_of_more_than_the_run_itself(verdict_of, checker, result, group):
    verdict = verdict_of([checker])
    assert (verdict.result, verdict.checks[-1].group) == (result, group)


def test_checks_of_the_same_name_stay_apart(verdict_of):
    verdict = verdict_of([giving(PASS, FAIL, PASS)])
    assert [each.name for each in verdict.checks] == ["c", "c-2", "c-3"]
    assert verdict.check("c-2").result == "fail"


@pytest.mark.parametrize(
    ("records", "always", "expected"),
    [
        ([STEPS], True, ("inconclusive", Cause.UNHEALTHY)),
        ([*WELL, DAMAGE], True, ("inconclusive", None)),
        ([DAMAGE], False, ("inconclusive", None)),
        ([STEPS, NeverServed(1, 2)], True, ("fail", None)),
        ([STEPS], False, ("fail", None)),
        (WELL, True, ("fail", None)),
    ],
)
def test_only_a_bad_baseline_or_damage_puts_a_failure_in_doubt(
    verdict_of, records, always, expected
):
    passed, failed = verdict_of([giving(PASS, FAIL)], records, always=always).checks
    assert (passed.result, (failed.result, failed.cause)) == ("pass", expected)
    assert (failed.violation is None) == ("; but the" in failed.text) == (failed.result != "fail")


def test_a_run_whose_steps_never_began_shows_only_why_and_what_failed(verdict_of):
    error = attrs.evolve(PASS, result=Result.ERROR)
    checkers = [
        CHECKERS["run"](),
        CHECKERS["baseline"](),
        giving(PASS, UNSURE, error, FAIL, safety=True),
    ]
    verdict = verdict_of(checkers, [END])
    assert ([each.name for each in verdict.checks], verdict.caveats) == (
        ["run", "baseline", "c"],
        [],
    )


def test_a_checker_that_a_run_had_must_be_loaded_to_judge_it_again():
    journal = j.Journal([j.Run(always=False, checkers=["writes", "c"]), END])
    assert "--plugin" in judge(journal).check("c").text
    assert [each.name for each in judge(journal, [type(giving())]).checks] == ["run", "checks"]


def test_findings_come_last_and_each_entry_is_judged_by_its_own_probes():
    expect = [{"command": "first"}, {"command": "second"}]
    records = j.Finding(1, "found", "pass", ""), j.Probe(11, 0, True), j.Probe(11, 1, False)
    verdict = judge(j.Journal([j.Run(always=False, expect=expect), STEPS, RECOVERY, *records, END]))
    results = [(each.name, each.result) for each in verdict.checks]
    assert results[1:] == [("command", "pass"), ("command-2", "fail"), ("found", "pass")]


def test_a_verdict_carries_the_facts_of_its_run_and_the_limits_of_its_machine(verdict_of):
    facts = {"name": "n", "world": "simulation", "seed": 7, "command": "again"}
    checker = giving(attrs.evolve(PASS, caveat="it was brief"))
    verdict = verdict_of([checker], about={verdicts.MACHINE_LIMIT: "no memory"}, **facts)
    assert {name: getattr(verdict, name) for name in facts} == facts
    assert (verdict.duration, verdict.caveats) == (20, ["it was brief", "no memory"])
    assert Verdict("", []).duration == 0


ELSEWHERE = j.ClientStarted(0, "c", "0", "n/web")
HISTORY = CHECKERS["setHistory"]


@pytest.mark.parametrize(
    ("checkers", "records", "saw_data"),
    [
        ([giving(UNSURE, PASS)], [], True),
        ([giving(FAIL), giving(UNSURE)], [], True),
        ([giving(PASS), giving(PASS)], [], True),
        ([giving(UNSURE, SKIPPED)], [], False),
        ([giving(PASS, timed=True)], [], False),
        ([giving(attrs.evolve(PASS, subject=Subject.CONTROL_PLANE))], [], False),
        ([giving(PASS, base=HISTORY)] * 2, [], True),
        ([giving(PASS, base=HISTORY)], [ELSEWHERE], False),
        ([giving(PASS), giving(PASS, base=HISTORY)], [ELSEWHERE], True),
        ([giving(FAIL, base=HISTORY)], [ELSEWHERE], True),
    ],
)
def test_the_headline_admits_that_no_check_saw_the_data_of_pods(
    verdict_of, checkers, records, saw_data
):
    caveats = verdict_of(checkers, [*WELL, *HIT, *records, END]).caveats
    assert caveats == ([] if saw_data else [verdicts.DATA_UNCHECKED])


@pytest.mark.parametrize(
    ("records", "covers"),
    [
        ([j.ClientStarted(0, each, "0", "n/db") for each in ("a", "z")], False),
        ([j.LoadStarted(0, "c", "set", app="db"), j.AppState(0, "db", ["n/db"])], True),
        ([j.LoadStarted(0, "c", "set", app="web"), j.AppState(0, "db", ["n/db"])], False),
        (
            [*(j.LoadStarted(0, e, "set", app="db") for e in "az"), j.AppState(0, "db", ["n/db"])],
            False,
        ),
        ([op(1, "get", None, 0), op(4.5, "get", None, 0, "unknown")], True),
        ([op(4.4, "get", None, 0, "fail"), op(6, "get", None, 0, "fail")], False),
        ([op(8, "get", None, 0, "fail"), HIT[1]._replace(t=15, id=2)], True),
        ([op(8.1, "get", None, 0, "fail")], False),
        ([op(12, "get", None, 0, "fail"), j.FaultStarted(11, 2, "kill", "", ["raft-1"])], False),
    ],
)
def test_a_history_covers_the_pods_of_its_application_and_those_whose_fault_it_felt(
    verdict_of, records, covers
):
    records = [each._replace(load="c") if isinstance(each, j.Op) else each for each in records]
    records += [*WELL, *HIT, j.FaultEnded(7, 1), ELSEWHERE, END]
    assert (verdict_of([giving(PASS, base=HISTORY)], records).caveats == []) == covers


def terminating(t, reason="Terminating"):
    return j.Readiness(t, "pod", "n/db", "unready", reason)


def step(kind, t=3):
    return j.Step(t, t + 1, "", kind=kind)


@pytest.mark.parametrize(
    ("records", "is_disturbed"),
    [
        *(
            ([step(kind), terminating(4), step(kind, 5)], True)
            for kind in ("run", "apply", "delete")
        ),
        ([step("wait"), terminating(4)], False),
        ([step("run"), terminating(2), terminating(3)], False),
        ([step("run"), terminating(4, "Error"), terminating(4, "Unknown")], False),
    ],
)
def test_the_headline_admits_that_nothing_disturbed_the_application(
    verdict_of, records, is_disturbed
):
    caveats = verdict_of([giving(PASS)], [*WELL, *records, END]).caveats
    assert caveats == ([] if is_disturbed else ["no fault was injected"])


@pytest.mark.parametrize("window", ["during", "always"])
def test_the_headline_admits_that_no_recovery_was_expected(verdict_of, window):
    caveats = verdict_of([giving(PASS)], expect=[{"outage": {"window": window}}]).caveats
    assert caveats == ["the scenario expects an outage until the end"] * (window == "always")


def test_the_headline_admits_that_a_condition_on_data_failed_before_it_held(verdict_of):
    def caveats(check, sometimes=False, **traits):
        options = {"run": "true", "sometimes": sometimes}
        return verdict_of(
            [giving(check, base=CHECKERS["command"], options=options, **traits)]
        ).caveats

    late = attrs.evolve(PASS, remark="1 failed")
    assert caveats(late, sees_data=True) == ["c failed before it held"]
    assert caveats(PASS, sees_data=True) == caveats(late, sees_data=False) == []
    assert caveats(late, True, sees_data=True) == verdict_of([giving(late)]).caveats == []


def test_a_pass_admits_the_first_cause_of_errors_that_nothing_limits(verdict_of, monkeypatch):
    causes = [Diagnosis("", text, requests=1) for text in ("first", "second")]
    monkeypatch.setattr(service_kit, "own_causes", Mock(return_value=causes))
    records = [*CALM, *(j.LoadStarted(0, name, "http") for name in ("api", "web"))]
    records += [op(6, "request", None, 0)] * 2
    limit = giving(PASS, base=Outage, options={"load": "web"})
    assert verdict_of([giving(attrs.evolve(PASS, caveat="brief")), limit], records).caveats == [
        "1 of 2 requests of api failed without an `errors` limit: first",
        "brief",
    ]
    assert verdict_of([giving(UNSURE), limit], records).caveats == []


BROKEN = attrs.evolve(FAIL, violation=Violation(4, ""), cause=Cause.BROKEN)


@pytest.mark.parametrize(
    ("checks", "caveats"),
    [
        ([FAIL, BROKEN], ["a exits", "a", "b"]),
        ([FAIL], ["a", "b"]),
        ([BROKEN], ["a", "b"]),
        ([UNSURE, attrs.evolve(UNSURE, cause=Cause.BROKEN)], ["a", "b"]),
        ([PASS, attrs.evolve(FAIL, text="since a exits")], ["b"]),
    ],
)
def test_the_headline_names_crashes_and_restarts_that_no_check_reports(
    verdict_of, checks, caveats, monkeypatch
):
    restarts = [Restart(1, pod, Diagnosis(pod, pod)) for pod in "ab"]
    crashes = [Crash(pod, f"{pod} exits", "") for pod in "ab"]
    for module in (verdicts, service_kit):
        monkeypatch.setattr(module, "crashes", lambda _: crashes)
    monkeypatch.setattr(service_kit, "unrequested_restarts", lambda _: restarts)
    assert verdict_of([giving(*checks)]).caveats == caveats


EXPLAINED = Violation(3, "", diagnoses=[Diagnosis("", "broke"), Diagnosis("", "no probe")])
OURS, OF_RUN = (attrs.evolve(PASS, subject=each) for each in (Subject.CONTROL_PLANE, Subject.RUN))


@pytest.mark.parametrize(
    ("checks", "caveats", "headline"),
    [
        ([], [], "nothing was checked for the run"),
        ([OF_RUN, SKIPPED], ["a", "b"], "all 1 checks passed for the run, but a; b"),
        ([OURS, OF_RUN, SKIPPED], [], "all 2 checks passed for k8slite's control plane"),
        ([OURS, PASS], [], "all 2 checks passed for the application and k8slite's control plane"),
        ([PASS, UNSURE], ["a"], "c: unsure (a check of the application); a"),
        (
            [attrs.evolve(FAIL, violation=EXPLAINED)],
            ["no probe", "a"],
            "c: broke (a check of the application); cause: no probe; a",
        ),
    ],
)
def test_the_headline_says_what_was_checked_and_repeats_nothing(checks, caveats, headline):
    assert Verdict("", checks, caveats=caveats).headline == headline


def test_a_measurement_is_a_finished_count_with_an_upper_limit_unless_it_says_otherwise():
    assert (str(Measurement("looks", 1, limit=2)), Measurement("", math.inf).holds) == (
        "probes 1 (limit 2)",
        True,
    )
    assert Result.SKIPPED.exit_code == 0


def test_a_checker_that_returns_something_else_is_told_what_to_return(verdict_of):
    assert "it must return a Check" in verdict_of([giving(PASS, True)]).reason


@pytest.mark.parametrize(
    ("t", "faults"), [(4, []), (6, ["f, since 5.00s"]), (66.5, ["f, ended at 7.00s"]), (67, [])]
)
def test_a_violation_names_a_fault_until_a_minute_after_its_end(verdict_of, t, faults):
    checker = giving(attrs.evolve(FAIL, violation=Violation(t, "")))
    verdict = verdict_of([checker], [*WELL, FAULT._replace(text="f"), j.FaultEnded(7, 1)])
    assert verdict.decisive.violation.faults == faults
