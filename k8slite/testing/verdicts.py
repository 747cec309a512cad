"""Shows in pytest's summary the scenarios that passed on a cluster that is kinder than Kubernetes.

`run_scenario` logs them. They travel as properties of the test, so they also reach JUnit's XML and
the main process of xdist.
"""

from __future__ import annotations

import logging
from collections.abc import Generator
from typing import Final

import pytest

LOGGER: Final = "k8slite.verdicts"
PROPERTY: Final = "k8slite verdict"


class _Recorder(logging.Handler):
    def __init__(self, item: pytest.Item) -> None:
        super().__init__()
        self._item = item

    def emit(self, record: logging.LogRecord) -> None:
        self._item.user_properties.append((PROPERTY, record.getMessage()))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    logger = logging.getLogger(LOGGER)
    recorder = _Recorder(item)
    logger.setLevel(logging.WARNING)  # whatever --log-level says
    logger.addHandler(recorder)
    try:
        return (yield)
    finally:
        logger.removeHandler(recorder)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    lines = [
        f"{report.nodeid}: {value}"
        for report in terminalreporter.stats.get("passed", ())
        for name, value in report.user_properties
        if name == PROPERTY
    ]
    if lines:
        terminalreporter.section("k8slite: passes that may not carry over", yellow=True)
        terminalreporter.line("\n".join(lines))
