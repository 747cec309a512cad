"""The summary of a verdict for a terminal."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from attrs import evolve

from k8slite.lab.journal import measures
from k8slite.lab.journal.verdict import (
    Check,
    Failover,
    Result,
    Subject,
    Verdict,
    Violation,
    seconds,
)
from k8slite.lab.report.conclusion import listed_checks, remarks_of, sentence_of
from raftkv.base.cli.colour import colour
from raftkv.base.cli.table import format_table

COLOURS: Final = {
    "pass": "green",
    "fail": "red",
    "error": "red",
    "inconclusive": "yellow",
    "skipped": "dim",
}
UNPRINTABLE: Final = re.compile(
    "[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]"
)
TROUBLES: Final = (Result.FAIL, Result.ERROR, Result.INCONCLUSIVE)
FAILOVERS_MAX: Final = 8
CHECKS_MAX: Final = 30
"""The most checks that are all listed. Of more, those that passed are only counted."""
LINE_MAX: Final = 200
NAME_MAX: Final = 28
"""The longest name in the failover table. The report and the JSON have the full names."""
PHASES: Final = ("DETECTION", "ELECTION", "COMMIT", "CLIENTS")
ALARMING: Final = (
    measures.ERRORS,
    measures.DUPLICATED,
    measures.MISSING_ON_A_REPLICA,
    measures.LATE_ACTIONS,
    measures.OVERLAP,
)
"""Measurements that look like a failure, unless the row shows their limit or says what held."""


def printable(text: str) -> str:
    """One line, in which nothing can control a terminal or is forbidden in XML."""
    return UNPRINTABLE.sub(lambda found: ascii(found[0])[1:-1], text.replace("\t", " "))


def printable_command(command: str) -> str:
    """Like `printable`, for words that `shlex` has quoted. The shell reads the same values."""

    def escaped(found: re.Match[str]) -> str:
        data = found[0].encode(errors="surrogatepass" if found[0] < "\udc80" else "surrogateescape")
        return "'$'" + repr(data)[2:-1] + "''"

    return UNPRINTABLE.sub(escaped, command)


def show_verdict(verdict: Verdict, color: bool = True, *, headline: str = "") -> str:
    """The checks, the failovers, the first violation, and at the end the result with its remarks.

    Colours are used only if standard output shows them. `headline` replaces the result's sentence.
    """
    result, check = verdict.result.value, verdict.decisive
    parts = [_checks(verdict, color), _failovers(verdict.failovers)]
    if check is not None and check.violation is not None:
        evidence = evolve(check.violation, diagnoses=())  # they follow the result
        parts.append("".join(f"{line}\n" for line in violation_lines(evidence, LINE_MAX)))
    word = colour(result.upper(), COLOURS[result]) if color else result.upper()
    last = f"{word} {printable(verdict.name)}: {printable(headline or sentence_of(verdict))}"
    last += remark_lines(remarks_of(verdict))
    if check is not None and verdict.command:
        last += f"\nRepeat it with: {printable_command(verdict.command)}"
    return "\n".join([*filter(None, parts), last])


def remark_lines(remarks: Iterable[tuple[str, str]]) -> str:
    """Format labelled lines, to be appended to a result line."""
    return "".join(f"\n  {label}: {printable(text)}" for label, text in remarks)


def _checks(verdict: Verdict, color: bool) -> str:
    checks = listed_checks(verdict)
    shown = [
        c for c in checks if c.group != "run" or c.measurements or c.remark or c.result in TROUBLES
    ]
    notable = shown if len(shown) <= CHECKS_MAX else [c for c in shown if c.result in TROUBLES]
    notable.sort(key=lambda check: list(Subject).index(check.subject))
    rows = [(printable(c.name), c.result.value, printable(_measured(c))) for c in notable]
    if len(notable) < len(shown):
        rows.append((f"{len(shown) - len(notable)} more", "pass", ""))
    table = format_table(
        ("CHECK", "RESULT", "MEASURED"), rows, colours={1: COLOURS} if color else {}
    )
    lines = table.splitlines(keepends=True)
    for index in reversed(range(len(notable))):
        if not index or notable[index - 1].subject is not notable[index].subject:
            title = f"-- {verdict.name_of(notable[index].subject)} --"
            lines.insert(index + 1, f"{colour(title, 'bold') if color else title}\n")
    return "".join(lines)


def _measured(check: Check) -> str:
    values = ", ".join(map(str, check.measurements))
    is_alarming = any(
        m.name in ALARMING and m.value and m.limit is None for m in check.measurements
    )
    if check.result is Result.PASS and is_alarming:
        return ": ".join(filter(None, (check.text, check.remark, values)))
    text = check.text if check.result in TROUBLES or not values else ""
    return ": ".join(filter(None, (check.remark, values, text)))


def _failovers(failovers: Sequence[Failover]) -> str:
    if not failovers:
        return ""
    longest = sorted(failovers, key=lambda each: -each.total)[:FAILOVERS_MAX]
    seen = [n for n in range(len(PHASES)) if any(_phases(f)[n] is not None for f in longest)]
    rows = []
    for failover in sorted(longest, key=lambda failover: failover.start):
        old, new = _short_names(failover.old, failover.new)
        spans = (_phases(failover)[n] for n in seen)
        rows.append(
            (
                _abridged(failover.role.removeprefix("kube-system/")),
                f"{old} -> {new}",
                f"{failover.start:.2f}s",
                *("-" if span is None else seconds(span) for span in spans),
                seconds(failover.total) if failover.ended else "not ended",
            )
        )
    headings = ("FAILOVER", "LEADER", "AT", *(PHASES[n] for n in seen), "TOTAL")
    more = len(failovers) - len(longest)
    return format_table(headings, rows) + (f"and {more} shorter failovers\n" if more else "")


def _short_names(old: str, new: str) -> tuple[str, str]:
    """Shorten the names of two leaders, unless that would make different leaders look alike."""
    short_old, short_new = (_abridged(name.rpartition("/")[2]) for name in (old, new))
    if short_old == short_new and old != new:
        return printable(old), printable(new)
    return short_old, short_new


def _abridged(name: str) -> str:
    """Cut out the middle of a long name, because replicas and shards differ at the end."""
    if len(name) > NAME_MAX:
        name = f"{name[: NAME_MAX // 2 - 3]}...{name[-NAME_MAX // 2 :]}"
    return printable(name)


def _phases(failover: Failover) -> tuple[float | None, ...]:
    return failover.detection, failover.election, failover.first_commit, failover.recovery


def violation_lines(violation: Violation, width: int | None = None) -> Iterator[str]:
    """A violation with its evidence, faults and log lines. `width` limits the evidence's lines."""
    yield f"First violation, at {violation.t:.3f}s: {printable(violation.text)}"
    details = (line for each in violation.details for line in each.splitlines())
    yield from (f"    {printable(line)[:width]}" for line in details)
    for diagnosis in violation.diagnoses:
        yield f"  Cause: {printable(diagnosis.text)}"
        if diagnosis.fix:
            yield f"    Usual fix: {printable(diagnosis.fix)}"
    if violation.faults:
        yield "  Faults:"
        yield from (f"    {printable(line)[:width]}" for line in violation.faults)
    if violation.logs:
        yield "  Logs:"
        for line in violation.logs:
            yield f"    {line.t:.3f}s " + printable(f"{line.source}: {line.text}")[:width]
    if violation.repeat:
        yield f"  Repeat it with: {printable_command(violation.repeat)}"
