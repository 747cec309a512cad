"""Repeats a failed test with ptrace, to learn whether SIGTERM reaches a server below a launcher.

Tracing changes a program, so the repetition decides nothing. It only adds to the first run's
journal what the launcher does with the signal, which makes the cause of the failure more exact.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.containers.signal_tracing import requesting_traces
from k8slite.kubelet.paths import Paths
from k8slite.lab.checkers import judge
from k8slite.lab.experiments.experiment import Outcome
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.codec import encode
from k8slite.lab.journal.verdict import Result
from k8slite.lab.kits.service.launchers import containers_to_trace, traced_signals
from k8slite.lab.report.directory import JOURNAL, report_files
from k8slite.lab.report.results import write_results

TRACED: Final = "traced"
"""The subdirectory of a test's report that keeps the report of its traced repetition."""
NOTE: Final = "the test was repeated with ptrace to see whether SIGTERM reaches the server"


def with_traced_signals(
    first: Outcome, layout: Layout, report: Path | None, repeat: Callable[[Path | None], Outcome]
) -> Outcome:
    """Return the `first` outcome, with the evidence of a traced repetition if it needs one."""
    if report:
        report_files(report / TRACED).remove("*")
    containers = containers_to_trace(first.journal, first.verdict)
    if first.verdict.result is not Result.FAIL or not containers:
        return first
    say("repeating the test with ptrace, to see whether SIGTERM reaches the server")
    with _tracing(layout, containers):
        traced = repeat(report and report / TRACED)
    if traced.is_interrupted:
        raise KeyboardInterrupt
    found = traced_signals(traced.journal, first.journal.duration)
    journal = first.journal.with_records(found)
    verdict = judge(journal)
    if not found or verdict.result is not first.verdict.result:
        return first
    verdict = attrs.evolve(verdict, caveats=[*verdict.caveats, NOTE])
    if report:
        with (report / JOURNAL).open("rb") as lines:
            report_files(report).write(JOURNAL, [*lines, *map(encode, found)])
        write_results(journal, verdict, report)
    return attrs.evolve(first, verdict=verdict, journal=journal)


@contextlib.contextmanager
def _tracing(layout: Layout, containers: Collection[str]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for node in filter(Path.is_dir, layout.nodes.iterdir()):
            stack.enter_context(requesting_traces(Paths(node), containers))
        yield
