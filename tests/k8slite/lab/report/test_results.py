"""`k8slite chaos report`: its summary, JSON, JUnit and exit codes, also for bad journals."""

import json
import random
from xml.etree import ElementTree

import orjson
import pytest

from k8slite.cli.main import main
from k8slite.lab.checkers import judge
from k8slite.lab.journal import Finding, LogLine, PodEvent, Probe, Run, read_journal
from k8slite.lab.journal.codec import encode
from k8slite.lab.journal.verdict import Check, Result, Verdict
from k8slite.lab.report.results import show_verdict, write_results
from tests.k8slite.lab.journals import RECORDS

LINES = [encode(record) for record in RECORDS]
MARKUP = '</failure>]]>&"<b>\x1b[2J\x00\ufffe'


@pytest.fixture
def report(tmp_path, capsys):
    def run(lines, *flags):
        (tmp_path / "journal.jsonl").write_bytes(b"".join(lines))
        code = main(["chaos", "report", str(tmp_path), *flags])
        return code, *capsys.readouterr()

    return run


def test_a_journal_is_judged_and_drawn_again(report, tmp_path):
    code, out, _ = report(LINES)
    assert code == 0
    assert "longest gap" in out
    assert "(limit 2s)" in out
    assert "raft-1 -> raft-2" in out
    assert out.endswith(f"was not checked\nReport: {tmp_path}/report.html\n")
    assert json.loads((tmp_path / "trace.json").read_text())["traceEvents"]
    suites = ElementTree.parse(tmp_path / "junit.xml").getroot()
    assert (suites.get("failures"), suites.get("errors")) == ("0", "0")
    assert "skipped" not in suites.attrib
    assert all(case.get("time") for case in suites.iter("testcase"))
    assert int(suites.get("tests")) == len(json.loads(report(LINES, "-o", "json")[1])["checks"])


def test_each_output_groups_the_checks_by_their_subject(report, tmp_path):
    out = report(LINES)[1]
    order = ["-- the application", "serving/http", "-- k8slite's control", "writes", "-- the run"]
    assert sorted(order, key=out.index) == order
    assert "control plane\n  note: the data in the affected pods was not checked" in out
    cases = ElementTree.parse(tmp_path / "junit.xml").iter("testcase")
    classes = {case.get("name"): case.get("classname") for case in cases}
    checks = json.loads(report(LINES, "-o", "json")[1])["checks"]
    assert classes == {check["name"]: f"sample.{check['subject']}" for check in checks}
    assert [classes[name] for name in ("errors/http", "errors/api", "faults")] == [
        f"sample.{subject}" for subject in ("application", "controlPlane", "run")
    ]
    assert "<h3>The application</h3>" in (tmp_path / "report.html").read_text()


def test_a_violation_of_the_application_shows_the_lines_of_its_pods(report, tmp_path):
    added = [
        LogLine(1.0, "default/web-1/web", "level=info msg=started"),
        LogLine(11.0, "default/web-1/web", "level=fatal msg=<lock>"),
        PodEvent(11.5, "default/web-1", "Restarted", "restart 1", True),
        Probe(20.4, 3, False, "it is down"),
    ]
    code, out, _ = report([*LINES, *map(encode, added)])
    assert (code, out.count("default/web-1"), "raft-2: election" in out) == (1, 4, False)
    pods = (tmp_path / "report.html").read_text().partition('id="pods"')[2]
    assert all(words in pods for words in ("restarts: 1", "msg=&lt;lock&gt;"))


def test_a_failure_is_explained_and_its_text_stays_text(report, tmp_path):
    added = [Finding(2.5, MARKUP, "fail", MARKUP, [MARKUP]), LogLine(2.4, "operator", MARKUP)]
    lines = [encode(RECORDS[0]._replace(name=MARKUP)), *LINES[1:], *map(encode, added)]
    code, out, _ = report(lines)
    assert code == 1
    for words in ("First violation, at 2.500s", "kill raft-leader (raft-1)", "2.400s operator: </"):
        assert words in out
    assert "Repeat it with: k8slite chaos run" in out
    assert not {"\x1b", "\x00"} & set(out)
    (failure,) = ElementTree.parse(tmp_path / "junit.xml").iter("failure")
    assert failure.get("message").startswith('</failure>]]>&"<b>')
    assert "To run it again: k8slite chaos run" in failure.text
    verdict = json.loads(report(lines, "-o", "json")[1])
    assert verdict["checks"][-1]["violation"]["details"] == [MARKUP]


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        ([*LINES[:-1], LINES[-1][:9]], "cut short"),
        ([*LINES[:9], b"\xff\x00\n", *LINES[10:]], "line 10 of the journal is damaged"),
        (LINES[:1], "cut short"),
    ],
    ids=["cut", "damaged", "only begun"],
)
def test_a_journal_that_is_not_whole_is_drawn_and_inconclusive(report, tmp_path, lines, words):
    code, out, _ = report(lines)
    assert (code, words in out) == (3, True)
    assert (tmp_path / "report.html").exists()
    assert (
        ElementTree.parse(tmp_path / "junit.xml").find(".//error[@type='inconclusive']") is not None
    )


@pytest.mark.parametrize("lines", [[], [b"kind: Scenario\n"], [encode(Run(version=9))]])
def test_what_is_no_journal_is_a_usage_error(report, tmp_path, lines):
    code, out, err = report(lines)
    assert (code, out, err.count("\n")) == (2, "", 1)
    assert [path.name for path in tmp_path.iterdir()] == ["journal.jsonl"]


def test_the_verdict_is_shown_although_the_report_cannot_be_written(report, tmp_path):
    code, out, err = report(LINES, "--report", str(tmp_path / "journal.jsonl" / "below"))
    assert (code, "PASS" in out, "cannot write the report" in err) == (4, True, True)


@pytest.mark.long
@pytest.mark.slow
def test_no_values_in_a_journal_make_judging_or_drawing_fail(tmp_path):
    values = [0, -1, 1.5, -3e8, 9e8, 2**63, "", "x", None, True, [], [[]], {}, [{"latency": 3}]]
    rare = [n for n, line in enumerate(LINES) if b'"op"' not in line and b"watchEv" not in line]
    for seed in range(25):
        rng, lines = random.Random(seed), list(LINES)
        for number in [*rng.sample(rare[1:], 40), *rng.sample(range(1, len(lines)), 40)]:
            record = orjson.loads(lines[number])
            record[rng.choice(list(record))] = rng.choice(values)
            lines[number] = orjson.dumps(record) + b"\n"
        journal = read_journal(lines)
        verdict = judge(journal)
        assert verdict.result != "pass"
        assert verdict.result.upper() in show_verdict(verdict)
        json.dumps(verdict.to_json(), allow_nan=False)
        write_results(journal, verdict, tmp_path)


def test_doubts_get_their_own_lines_but_a_users_text_stays_whole():
    failed = Check("mine", Result.FAIL, "sent 3; but got 2")
    shown = show_verdict(Verdict("run", [failed]), False)
    assert shown.endswith("\nFAIL run: mine: sent 3; but got 2")
    verdict = Verdict("run", [failed.doubted("no CPU", None).doubted("a hole", None)])
    assert verdict.reason == "mine: sent 3; but got 2; but no CPU; but a hole"
    assert show_verdict(verdict, False).splitlines()[-3:] == [
        "INCONCLUSIVE run: mine: sent 3; but got 2",
        "  but: no CPU",
        "  but: a hole",
    ]
