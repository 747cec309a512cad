"""A plugin of pytest that prints each failure at once, and records it for `make test-failed`."""

import os
import shlex
import sys

import pytest

from tests.sharing import ISOLATED


def recorded(record):
    """The tests that a record lists."""
    return record.read_text().splitlines() if record.exists() else []


def _test_of(report):
    """The id of a test as pytest accepts it, which is without the group that xdist appends."""
    test, at, group = report.nodeid.rpartition("@")
    return test if at and "]" not in group else report.nodeid


class Failures:
    def __init__(self, record):
        self._record = record
        self._failed = []

    def pytest_runtest_logreport(self, report):
        if not report.failed or (test := _test_of(report)) in self._failed:
            return
        self._failed.append(test)
        program = os.path.relpath(os.path.join(os.path.dirname(sys.executable), "pytest"))
        options = ["--jobs=1"] if getattr(report, "lane", None) == ISOLATED else []
        again = shlex.join([program, *options, test])
        words = f"\n--- failure of {test}\n{report.longreprtext}\n--- repeat it: {again}\n"
        print(words, file=sys.stderr, flush=True)

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, exitstatus):
        is_complete = exitstatus in (
            pytest.ExitCode.OK,
            pytest.ExitCode.TESTS_FAILED,
            pytest.ExitCode.NO_TESTS_COLLECTED,
        )
        # A run that was cut short has not shown that the earlier failures are gone.
        tests = {*self._failed, *(() if is_complete else recorded(self._record))}
        self._record.parent.mkdir(parents=True, exist_ok=True)
        self._record.write_text("".join(f"{each}\n" for each in sorted(tests)))
