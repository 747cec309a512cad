"""Shows the results of a suite as a table, as JSON and as a page."""

from __future__ import annotations

import itertools
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, Final, NamedTuple

import attrs

from k8slite.lab.checkers.loads import load_subject, outcomes_of
from k8slite.lab.checkers.verdicts import DATA_UNCHECKED
from k8slite.lab.journal import Journal, LoadStarted
from k8slite.lab.journal.diagnosis import Diagnosis, distinct
from k8slite.lab.journal.egress_records import EgressBlocked, describe_blocked
from k8slite.lab.journal.fixes import Change
from k8slite.lab.journal.leniency import leniency_caveat, leniency_notes
from k8slite.lab.journal.verdict import (
    Cause,
    Check,
    Result,
    Subject,
    Verdict,
    overall,
)
from k8slite.lab.report.conclusion import remark_rows, with_code
from k8slite.lab.report.results.summary import COLOURS, printable, remark_lines
from k8slite.lab.suites.preflight.findings import Findings
from k8slite.lab.suites.shared.contract import SuiteTest
from raftkv.base.cli.colour import colour
from raftkv.base.cli.table import format_table
from raftkv.base.page import Child, badge, banner, command, page, section, table, tag
from raftkv.base.version import VERSION

FIRST_ATTEMPT: Final = "first-attempt"
"""The subdirectory of a repeated test's report that keeps the report of its first run."""
FIXES: Final = "fixes"
"""The subdirectory of a report that holds the kustomize component."""
TEXT_WIDTH_MIN: Final = 40


class Requests(NamedTuple):
    """All requests of a test to the user's software, including those whose failure is excused."""

    sent: int
    failed: int


def requests_in(journal: Journal) -> Requests | None:
    loads = (load.load for load in journal.of(LoadStarted))
    own = [load for load in loads if load_subject(journal, load) is Subject.APPLICATION]
    outcomes = outcomes_of(journal, own)
    return Requests(len(outcomes), len(outcomes) - outcomes.count("ok")) if outcomes else None


@attrs.frozen
class Row:
    """The result of one test."""

    subject: ClassVar[str]
    """The JSON key for what the suite tests."""
    questions: ClassVar[Mapping[str, str]]
    columns: ClassVar[tuple[str, ...]] = ()
    """The headings of the `figures`."""

    test: SuiteTest
    verdict: Verdict
    result: Result
    report: str | None = None
    """The path of its report.html, relative to that of the suite."""
    is_repeat: bool = False
    first_report: str | None = None
    """Like `report`, for the first attempt of a repeated test."""
    requests: Requests | None = None

    @classmethod
    def kind_of(cls, name: str) -> str:
        """Return the kind of a test, whose name may add a suffix to it, as in `rollout-db`."""
        return name if name in cls.questions else name.partition("-")[0]

    @classmethod
    def not_run(cls, test: SuiteTest, result: Result, why: str) -> Row:
        check = Check("run", result, why, group="run", subject=Subject.RUN)
        return cls(test, Verdict(test.name, [check]), result)

    @classmethod
    def caveat_of(cls, passed: Sequence[Row]) -> str:
        """Say what these passed tests do not show, below the suite's result."""
        names = ", ".join(row.test.name for row in passed if row.test.caveats)
        return names and f"see the notes on {names}"

    def with_blocked(self, blocked: Sequence[EgressBlocked]) -> Row:
        """Return the row of a test that did not run, with what its cluster has blocked."""
        return attrs.evolve(self, verdict=attrs.evolve(self.verdict, blocked_egress=blocked))

    @property
    def lacked_cpu(self) -> bool:
        """Whether CPU starvation is the only reason why the test is inconclusive."""
        causes = {c.cause for c in self.verdict.checks if c.result is Result.INCONCLUSIVE}
        causes.discard(Cause.UNHEALTHY)  # a starved baseline casts this doubt on other checks
        return self.result is Result.INCONCLUSIVE and causes == {Cause.STARVED}

    def repeating(self, first: Row) -> Row:
        """Return this result as the second attempt, with a note about the first."""
        note = f"repeated, because the first run lacked CPU time: {first.finding}"
        verdict = attrs.evolve(self.verdict, caveats=[*self.verdict.caveats, note])
        first_report = first.report and f"{self.test.name}/{FIRST_ATTEMPT}/report.html"
        return attrs.evolve(self, verdict=verdict, is_repeat=True, first_report=first_report)

    @property
    def figures(self) -> list[str]:
        return []

    @property
    def finding(self) -> str:
        """What was measured, or why the test has no result."""
        checks = self.verdict.checks
        check = self.verdict.decisive or next((e for e in checks if e.group == "expect"), checks[0])
        text = self._text_of(check)
        return (
            f"{text} (a check of {self.verdict.name_of(check.subject)})"
            if check.subject is Subject.CONTROL_PLANE
            else text
        )

    def _text_of(self, check: Check) -> str:
        return check.text

    @property
    def diagnoses(self) -> list[Diagnosis]:
        checks = sorted(self.verdict.checks, key=lambda check: check is not self.verdict.decisive)
        violations = (check.violation for check in checks if check.violation)
        return distinct(found for violation in violations for found in violation.diagnoses)

    @property
    def changes(self) -> list[Change]:
        return [change for diagnosis in self.diagnoses for change in diagnosis.changes]

    @property
    def notes(self) -> list[str]:
        """The caveats that nothing else in the table says. These tests are not about data."""
        told = {
            DATA_UNCHECKED,
            describe_blocked(self.verdict.blocked_egress),
            leniency_caveat(self.verdict.leniencies),
            *(e.text for e in self.diagnoses),
        }
        relied_on = self.test.caveats if self.result is Result.PASS else ()
        return [each for each in (*self.verdict.caveats, *relied_on) if each not in told]

    @property
    def details(self) -> list[str]:
        """The lines below the finding."""
        lines = []
        for diagnosis in self.diagnoses:
            lines.append(f"cause: {diagnosis.text}")
            if diagnosis.fix:
                lines.append(f"fix: {diagnosis.fix}")
        return [*lines, *(f"note: {note}" for note in self.notes)]

    def to_json(self) -> dict[str, Any]:
        return {
            "name": self.test.name,
            "question": self.questions[self.test.kind],
            "result": self.result.value,
            "reason": self.finding,
            "diagnoses": [each.to_json() for each in self.diagnoses],
            "propagationDelay": self.test.propagation_delay or None,
            "notes": self.notes,
            "requests": self.requests and self.requests._asdict(),
            "repeated": self.is_repeat,
            "report": self.report,
            "firstReport": self.first_report,
            "verdict": self.verdict.to_json() if self.verdict.duration else None,
        }


@attrs.frozen
class Offer:
    """What the user can do next. It is empty if no fix is a patch or a flag."""

    directory: Path | None = None
    files: Mapping[str, str] = attrs.field(factory=dict)
    """The component, including the patches of `--fixes`."""
    text: str = ""
    command: str = ""

    def to_json(self) -> dict[str, Any] | None:
        if not (self.files or self.command):
            return None
        component = str(self.directory) if self.files else None
        return {"component": component, "files": list(self.files), "command": self.command or None}


@attrs.frozen
class Results:
    """The results of all tests of a Service or a Lease."""

    service: str
    command: str
    rows: Sequence[Row]
    is_interrupted: bool = False
    kind: type[Row] = attrs.Factory(lambda self: type(self.rows[0]), takes_self=True)
    setup: Findings = attrs.Factory(Findings)
    facts: Mapping[str, str] = attrs.field(factory=dict)
    offer: Offer = attrs.Factory(Offer)

    @property
    def result(self) -> Result:
        return overall(row.result for row in self.rows).result

    @property
    def exit_code(self) -> int:
        return overall([self.result], is_interrupted=self.is_interrupted).exit_code

    @property
    def _sentence(self) -> str:
        passed = sum(row.result is Result.PASS for row in self.rows)
        skipped = sum(row.result is Result.SKIPPED for row in self.rows)
        if skipped == len(self.rows):
            return "no test applies"
        text = f"{passed} of {len(self.rows) - skipped} tests passed"
        return f"{text} ({skipped} skipped)" if skipped else text

    @property
    def _caveats(self) -> list[str]:
        passed = [row for row in self.rows if row.result is Result.PASS]
        helps = leniency_notes(each for row in passed for each in row.verdict.leniencies)
        warned = "see the warnings about the setup" if passed and self.setup.warnings else ""
        names = ", ".join(row.test.name for row in passed if row.is_repeat)
        repeated = names and f"{names} had to be repeated for lack of CPU time"
        texts = (
            self.kind.caveat_of(passed),
            *helps,
            warned,
            repeated,
            describe_blocked(self._blocked),
        )
        return [text for text in texts if text]

    @property
    def _blocked(self) -> list[EgressBlocked]:
        """Tests that share a cluster list the same attempts, and the last of them has all."""
        records = (each for row in self.rows for each in row.verdict.blocked_egress)
        return list({(e.sender, e.destination, e.protocol): e for e in records}.values())

    @property
    def _remarks(self) -> list[tuple[str, str]]:
        return [("but", text) for text in self._caveats]

    @property
    def headline(self) -> str:
        """The result with its caveats, on one line."""
        caveats = "; ".join(self._caveats)
        return f"{self._sentence}, but {caveats}" if caveats else self._sentence

    def to_json(self) -> dict[str, Any]:
        return {
            self.kind.subject: self.service,
            "result": self.result.value,
            "exitCode": self.exit_code,
            "headline": self.headline,
            "command": self.command,
            "fixes": self.offer.to_json(),
            "facts": dict(self.facts),
            "blockedEgress": [each.to_json() for each in self._blocked],
            "setup": self.setup.to_json(),
            "tests": [row.to_json() for row in self.rows],
            "k8slite": VERSION,
        }

    def as_text(self, width: int) -> str:
        """Format the table and the result, wrapping the findings to fit `width`."""
        used = max(len(row.test.name) + len("   inconclusive   ") for row in self.rows)
        used += sum(len(heading) + 3 for heading in self.kind.columns)
        wrapper = textwrap.TextWrapper(
            max(TEXT_WIDTH_MIN, width - used), subsequent_indent="  ", break_on_hyphens=False
        )
        cells: list[tuple[str, ...]] = []
        for above, row in zip([None, *self.rows], self.rows, strict=False):
            is_unrun = row.result is Result.INCONCLUSIVE and not row.verdict.duration
            is_repeated = is_unrun and above and above.finding == row.finding
            texts = ["as above" if is_repeated else row.finding, *row.details]
            lines = [line for text in texts for line in wrapper.wrap(printable(text))]
            first = ([cell] for cell in (row.test.name, row.result.value, *row.figures))
            cells += itertools.zip_longest(*first, lines, fillvalue="")
        headings = ("TEST", "RESULT", *map(str.upper, self.kind.columns), "FINDING")
        shown = format_table(headings, cells, colours={1: COLOURS})
        word = colour(self.result.upper(), COLOURS[self.result])
        setup = map(printable, self.setup.lines())
        result = f"{word} {self.service}: {self._sentence}{remark_lines(self._remarks)}"
        offer = [self.offer.text] if self.offer.text else []
        offer += [f"  {self.offer.command}"] if self.offer.command else []
        return "\n".join([shown, *setup, result, *map(printable, offer)])

    def as_page(self) -> str:
        def cells(row: Row) -> list[Child]:
            name = tag("strong", row.test.name)
            question = tag("div", row.questions[row.test.kind], class_="muted")
            first = [tag("a", "first attempt", href=row.first_report)] if row.first_report else []
            notes = [tag("div", with_code(note), class_="muted") for note in row.notes]
            return [
                [tag("a", name, href=row.report) if row.report else name, question, *first],
                badge(row.result.value),
                *row.figures,
                [with_code(row.finding), notes],
                [tag("div", with_code(each.text)) for each in row.diagnoses],
                [tag("div", with_code(each.fix)) for each in row.diagnoses],
            ]

        headings = ("Test", "Result", *self.kind.columns, "Finding", "Cause", "Usual fix")
        listed = table(headings, map(cells, self.rows))
        setup = [tag("div", line) for line in self.setup.lines()]
        retry = [tag("div", self.offer.text), command(self.offer.command)]
        return page(
            f"{self.result.value}: {self.service}",
            banner(
                self.result.value,
                self.service,
                tag("strong", f"{self._sentence}."),
                remark_rows(self._remarks),
            ),
            section("Tests", listed, note="Each test links to its timeline.", anchor="tests"),
            *([section("Setup", setup, anchor="setup")] if setup else []),
            *([section("Try the fixes", retry, anchor="fixes")] if self.offer.command else []),
            section("Repeat these tests", command(self.command), anchor="repeat"),
        )
