"""A suite's progress and its Markdown summary."""

import io
import random
import re
import string

import attrs
from markdown_it import MarkdownIt

from k8slite.lab.experiments.events import Printed, Warned
from k8slite.lab.journal import Journal, LoadStarted, Op
from k8slite.lab.journal.verdict import Result
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.output import as_markdown, prepare_report, show_results
from k8slite.lab.suites.shared.progress import SuiteProgress
from k8slite.lab.suites.shared.results import Results, requests_in


class Terminal(io.StringIO):
    def isatty(self):
        return True

    def screen(self):
        lines = []
        for up, line in re.findall(r"\r\x1b\[(\d+)A\x1b\[J|(.*)\n", self.getvalue()):
            lines = lines[: -int(up)] if up else [*lines, line]
        return lines


def play(stream, **options):
    now = 0
    progress = SuiteProgress(["node", "crash", "drain"], stream, clock=lambda: now, **options)
    progress.start("node")
    progress.start("crash")
    for now in range(1, 66):
        progress.report("node", Warned("odd"))
        progress.report("node", Printed("warning: this is only what a pod printed"))
        progress.report("node", Printed(f"step {now} \x1b[2J{'x' * 99}"))
        if now == 40:
            progress.finish("crash", Result.FAIL)
    return progress


def test_a_log_gets_starts_results_and_every_30_seconds_what_each_test_is_doing():
    play(log := io.StringIO())
    assert [line[:15] if " step " in line else line for line in log.getvalue().splitlines()] == [
        "node: started",
        "crash: started",
        "warning: odd",
        "after 0:30: 0 of 3 tests done, running node, crash",
        "  node: step 29",
        "[1/3] crash: fail",
        "after 1:00: 1 of 3 tests done, running node",
        "  node: step 59",
    ]


def test_verbose_progress_has_every_line_with_its_test():
    play(terminal := Terminal(), is_verbose=True)
    assert sum(line.startswith("node  | step") for line in terminal.screen()) == 65


def test_a_terminal_shows_one_line_per_test_that_never_wraps(monkeypatch):
    for name, value in {"TERM": "xterm", "NO_COLOR": "1", "COLUMNS": "48", "LINES": "9"}.items():
        monkeypatch.setenv(name, value)
    progress = play(terminal := Terminal())
    assert terminal.screen() == [
        "warning: odd",
        r"node    running       1:05   step 65 \x1b[2Jxxx",
        "crash   fail          0:40",
        "drain   waiting",
    ]
    progress.close()
    assert terminal.screen() == ["warning: odd"]


def results_with(text):
    row = ServiceRow.not_run(SuiteTest("crash", "crash"), Result.FAIL, text)
    return Results("default/web", f"k8slite\n{text}", [row])


def test_users_text_stays_text_in_the_summary():
    parser = MarkdownIt().enable(["table", "strikethrough"])
    pieces = [*string.punctuation, *"   ab", "<img src=x>", "[a](b)", "&lt;", "**", "http://a.b"]
    pieces += [" `", "` ", " `<b>@a` "]
    plain = [token.type for token in parser.parse(as_markdown(results_with("plain")))]
    for seed in range(200):
        text = "a" + "".join(random.Random(seed).choices(pieces, k=12)) + "z"
        tokens = parser.parse(as_markdown(results_with(text)))
        assert [token.type for token in tokens] == plain
        parts = tokens[plain.index("tbody_close") - 3].children
        assert {part.type for part in parts} <= {"text", "code_inline"}
        shown = "".join(part.content for part in parts)
        assert re.sub("[` ]", "", shown) == re.sub("[` ]", "", text)
        assert shown == text or "`" in text
        assert not any(re.search("[@#]|://", p.content) for p in parts if p.type == "text")


def test_a_setting_in_backticks_is_code_in_the_summary():
    summary = as_markdown(results_with("set `sync_binlog = 1`, and `a*b`"))
    assert "| set `sync_binlog = 1`, and `a*b` |" in summary


def test_a_report_replaces_its_own_summary_but_not_the_users(tmp_path):
    summary = tmp_path / "summary.md"
    show_results(results_with("it broke"), tmp_path, as_json=False)
    assert "| crash | **fail** | it broke |" in summary.read_text()
    prepare_report(tmp_path)
    assert not summary.exists()
    summary.write_text("mine")
    prepare_report(tmp_path)
    assert show_results(results_with("it broke"), tmp_path, as_json=False) == 1
    assert summary.read_text() == "mine"


def test_the_summary_names_what_was_tested_and_counts_excused_failures():
    ops = [Op(t, t, t, "http", "request", "fail" if t < 3 else "ok") for t in range(10)]
    requests = requests_in(Journal([LoadStarted(0, "http", "http"), *ops]))
    row = ServiceRow.not_run(SuiteTest("crash", "crash"), Result.PASS, "0 of 4 failed")
    rows = [attrs.evolve(row, requests=requests)]
    summary = as_markdown(Results("default/web", "", rows, facts={"Request": "GET /cart"}))
    assert "| crash | pass | 3 of 10 |" in summary
    assert "- Request: GET /cart" in summary
