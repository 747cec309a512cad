"""A plugin of pytest that shows where the time of a run went."""

import os
from collections import Counter

import pytest

FILES_MAX = 30


def processor_seconds():
    """The processor time of this process and its ended children, without detached clusters."""
    return sum(os.times()[:4])


class Times:
    def __init__(self):
        self._lanes, self._files, self._processor = Counter(), Counter(), Counter()
        self._used = 0.0

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self):
        self._used = processor_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        report = yield
        before, self._used = self._used, processor_seconds()
        report.processor_seconds = self._used - before
        return report

    def pytest_runtest_logreport(self, report):
        lane = f"lane {getattr(report, 'lane', 'host')}"
        file = report.nodeid.partition("::")[0]
        self._lanes[lane] += report.duration
        self._files[file] += report.duration
        # The report on a worker that has crashed lacks the figure.
        used = getattr(report, "processor_seconds", 0.0)
        self._processor.update({lane: used, file: used})

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.section("slowest files, and lanes")
        terminalreporter.line("ELAPSED     CPU")
        for name, seconds in [*self._files.most_common(FILES_MAX), *sorted(self._lanes.items())]:
            terminalreporter.line(f"{seconds:6.0f}s {self._processor[name]:6.0f}s {name}")
