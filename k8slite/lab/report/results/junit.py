"""Formats verdicts as JUnit XML, with a suite per run and a test case per check (pure)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final
from xml.etree.ElementTree import Element, SubElement, indent, tostring

from k8slite.lab.journal.verdict import Check, Result, Subject, Verdict
from k8slite.lab.report.conclusion import listed_checks
from k8slite.lab.report.results.summary import printable, printable_command, violation_lines
from raftkv.base.version import VERSION

TAGS: Final = {
    Result.FAIL: "failure",
    Result.ERROR: "error",
    # A skipped case looks green in most systems, and an inconclusive run must not.
    Result.INCONCLUSIVE: "error",
    Result.SKIPPED: "skipped",
}


def junit_xml(verdicts: Sequence[Verdict]) -> bytes:
    root = Element("testsuites", name="k8slite chaos")
    for verdict in verdicts:
        name = printable(verdict.name)
        suite = SubElement(root, "testsuite", name=name, time=f"{verdict.duration:.3f}")
        properties = SubElement(suite, "properties")
        facts = {"result": verdict.result, "world": verdict.world, "seed": verdict.seed}
        for key, value in {
            **facts,
            "headline": verdict.headline,
            "command": verdict.command or None,
            "k8slite": VERSION,
        }.items():
            if value is not None:
                SubElement(properties, "property", name=key, value=printable(str(value)))
        checks = listed_checks(verdict)
        suite.extend(_case(verdict, c) for s in Subject for c in checks if c.subject is s)
        if verdict.caveats:  # many CI systems do not show properties
            SubElement(suite, "system-out").text = printable(verdict.headline)
        _count(suite)
    _count(root)
    del root.attrib["skipped"]  # The schema of Jenkins' xUnit plugin allows it only on a suite.
    root.set("time", f"{sum(verdict.duration for verdict in verdicts):.3f}")
    indent(root)
    document: bytes = tostring(root, encoding="utf-8", xml_declaration=True)
    return document + b"\n"


def _case(verdict: Verdict, check: Check) -> Element:
    """The `testcase` element of a check. Its time is 0, but some readers need the attribute."""
    group = f"{printable(verdict.name)}.{check.subject}"
    case = Element("testcase", classname=group, name=printable(check.name), time="0")
    lines = [printable(check.text), *(printable(str(each)) for each in check.measurements)]
    lines += [printable(check.remark)] if check.remark else []
    if check.result in TAGS:
        problem = SubElement(case, TAGS[check.result], message=lines[0])
        if check.result is not Result.SKIPPED:
            problem.set("type", check.result.value)
            evidence = violation_lines(check.violation) if check.violation else lines[:1]
            # GitLab does not show the properties of a suite.
            again = (
                [f"To run it again: {printable_command(verdict.command)}"]
                if verdict.command
                else []
            )
            problem.text = "\n".join([*evidence, *lines[1:], *again])
    else:
        SubElement(case, "system-out").text = "\n".join(lines)
    return case


def _count(element: Element) -> None:
    tags = {"tests": "testcase", "failures": "failure", "errors": "error", "skipped": "skipped"}
    for attribute, tag in tags.items():
        element.set(attribute, str(sum(1 for _ in element.iter(tag))))
