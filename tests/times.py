"""A plugin of pytest that shows where the time of a run went."""

from collections import Counter

FILES_MAX = 25


class Times:
    def __init__(self):
        self._workers, self._files = Counter(), Counter()

    def pytest_runtest_logreport(self, report):
        worker = getattr(report, "worker_id", "pytest")
        is_serial = "machine" in report.keywords or "root" in report.keywords
        self._workers[f"{worker}, serial tests" if is_serial else worker] += report.duration
        self._files[report.nodeid.partition("::")[0]] += report.duration

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.section("slowest files, and workers")
        for name, seconds in [*self._files.most_common(FILES_MAX), *sorted(self._workers.items())]:
            terminalreporter.line(f"{seconds:6.0f}s {name}")
