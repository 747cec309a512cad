"""Formats a suite's results as GitHub Flavored Markdown, for a pull request. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import SUMMARY_HEADER
from k8slite.lab.report.results.summary import printable
from k8slite.lab.suites.shared.results import Results, Row

MARKUP: Final = re.compile(r"[\\`*_\[\]<>|~&!]")
LINKED: Final = re.compile(r"[@#$]|://|www\.|:[\w+-]+:|\bGH-\d|!\d", re.IGNORECASE)
"""What GitHub or GitLab turns into a link, a mention, an emoji or a formula, even if escaped."""
CODE: Final = re.compile(r"(?<!\S)(`[^`|\\]+`[,;:.)]?)(?!\S)")
"""A setting or command in backticks, which can stay a code span even in a table."""


def as_markdown(results: Results) -> str:
    has_requests = any(row.requests for row in results.rows)
    totals = ["All failed requests"] if has_requests else []
    headings = ("Test", "Result", *results.kind.columns, *totals, "Finding")
    rows = (_cells(row, has_requests) for row in results.rows)
    table = [headings, ["---"] * len(headings), *rows]
    blocks = [
        SUMMARY_HEADER,
        f"## {results.result.upper()} {escape(results.service)}",
        f"**Result:** {escape(results.headline)}",
        "\n".join(f"| {' | '.join(cells)} |" for cells in table),
    ]
    blocks += _section("What was tested", (f"{key}: {text}" for key, text in results.facts.items()))
    for row in results.rows:
        blocks += _section(row.test.name, row.details)
    blocks += _section("Setup", results.setup.lines())
    if results.offer.command:
        blocks += ["### Try the fixes", escape(results.offer.text), _code(results.offer.command)]
    blocks += ["### Repeat these tests", _code(results.command)]
    return "\n\n".join(blocks) + "\n"


def _code(command: str) -> str:
    return "\n".join(f"    {printable(line)}" for line in command.split("\n"))


def _cells(row: Row, has_requests: bool) -> list[str]:
    is_fine = row.result in (Result.PASS, Result.SKIPPED)
    result = row.result.value if is_fine else f"**{row.result.value}**"
    failed = f"{row.requests.failed:,} of {row.requests.sent:,}" if row.requests else "-"
    totals = [failed] if has_requests else []
    return [escape(row.test.name), result, *row.figures, *totals, escape(row.finding)]


def _section(title: str, lines: Iterable[str]) -> Iterator[str]:
    if items := [f"- {escape(line)}" for line in lines]:
        yield f"### {escape(title)}"
        yield "\n".join(items)


def escape(text: str) -> str:
    """Return Markdown that shows this text as it is, anywhere but at the start of a line."""
    parts = CODE.split(printable(text))
    return "".join(part if index % 2 else _escape_prose(part) for index, part in enumerate(parts))


def _escape_prose(text: str) -> str:
    def escape_word(match: re.Match[str]) -> str:
        word = match[0]
        return f"`{word}`" if LINKED.search(word) else MARKUP.sub(r"\\\g<0>", word)

    # In a table, a code span cannot hold these three characters, so each is a word of its own.
    return re.sub(r"[`|\\]|[^\s`|\\]+", escape_word, text)
