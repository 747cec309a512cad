"""`k8slite chaos check`: the forms of a history, its mistakes, and what is printed."""

import io
import json

import pytest

from k8slite.cli import chaos_check
from k8slite.cli.main import main
from k8slite.lab.workloads.table import application_loads

STALE = [
    {
        "process": 0,
        "type": kind,
        "f": f,
        "value": None if (f, kind) == ("read", "invoke") else value,
    }
    for f, value in (("write", 1), ("write", 2), ("read", 1))
    for kind in ("invoke", "ok")
]
NEMESIS = {"process": ":nemesis", "type": "info", "f": "start"}


def lines(entries):
    return "".join(json.dumps(entry) + "\n" for entry in entries).encode()


@pytest.fixture
def check(monkeypatch, capsys):
    def check(data, *flags, workload="register"):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))
        code = main(["chaos", "check", "--workload", workload, "-", *flags])
        return code, "".join(capsys.readouterr())

    return check


def test_the_command_offers_every_workload():
    assert set(chaos_check.WORKLOADS) == set(application_loads())


@pytest.mark.mostly_long(2)
@pytest.mark.parametrize(
    "saved",
    [
        lines,
        lambda entries: json.dumps(entries).encode(),
        lambda entries: json.dumps(entries, indent=2).encode(),
        lambda entries: b"\xef\xbb\xbf" + lines(entries).replace(b"\n", b"\r\n\r\n"),
        lambda entries: lines([NEMESIS, *entries, NEMESIS]),
        lambda entries: lines({**e, "type": f":{e['type']}", "f": f":{e['f']}"} for e in entries),
        lambda entries: lines({f":{name}": each for name, each in e.items()} for e in entries),
        lambda entries: lines({**e, "value": ["k", e["value"]]} for e in entries),
        lambda entries: lines({**e, "key": "k", "time": 10**18 + i} for i, e in enumerate(entries)),
    ],
)
def test_each_form_has_the_same_verdict(check, saved):
    code, output = check(saved(STALE))
    assert code == 1
    assert "the read of process 0 found 1, which had been replaced" in output
    # Without its completion, the second write may never have happened.
    assert check(saved(STALE[:3] + STALE[4:]))[0] == 0
    assert check(saved(STALE[:4]))[0] == 3


def test_keys_are_independent(check):
    assert check(lines({**e, "key": e["value"] == 2} for e in STALE))[0] == 0


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (b"", "no client operations"),
        (b"[]", "no client operations"),
        (lines([NEMESIS]), "no client operations"),
        (lines(STALE)[:-5], "line 6 is not JSON"),
        (json.dumps(STALE).encode()[:-1], "cut short"),
        (b"{:process 0, :type :invoke}", "line 1: f is missing"),
        (b"\n\xe9", "line 2 is not UTF-8"),
        (b"3", "line 1: an operation is an object"),
        (lines(STALE[1:]), "line 1: process '0' has no operation in progress"),
        (lines([STALE[0], STALE[5]]), "line 2: f or key differs from the invocation in line 1"),
        (lines([{**STALE[0], "type": "done"}]), "must be invoke, ok, fail or info"),
        (lines([{"type": "invoke", "f": "read"}]), "line 1: process is missing"),
        (lines([{**STALE[0], "time": "noon"}]), "line 1: time must be a number"),
        (lines({**e, "time": i % 4} for i, e in enumerate(STALE)), "line 5: time goes back"),
        (lines([{**STALE[0], "f": "cas"}]), "line 1: the value of a cas is [expected, new]"),
        (lines([{**STALE[0], "f": "add"}]), "has only read, write, cas; try --workload set"),
    ],
    ids=range(16),
)
def test_a_mistake_is_named_with_its_line(check, data, words):
    code, output = check(data)
    assert code == 2
    assert words in output


def test_the_report_has_a_journal_that_is_judged_alike(check, tmp_path, capsys):
    code, output = check(lines(STALE), "-o", "json", "--report", str(tmp_path))
    verdict = json.loads(output)
    assert (code, verdict["checks"][-1]["subject"]) == (1, "application")
    assert "had been replaced" in (tmp_path / "report.html").read_text()
    assert main(["chaos", "report", str(tmp_path), "-o", "json"]) == 1
    assert json.loads(capsys.readouterr().out) == verdict
