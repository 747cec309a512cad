"""Shows in pytest's summary the tests that passed on a cluster that is kinder than Kubernetes.

`run_scenario` and the functions that open a fast cluster log them (`lab/base/fast_help.py`). They
travel as properties of the test, so they also reach JUnit's XML and the main process of xdist.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Generator, Iterator
from typing import Any, Final

import pytest

LOGGER: Final = "k8slite.verdicts"
PROPERTY: Final = "k8slite verdict"
_OF_FIXTURES: Final[pytest.StashKey[dict[str, list[str]]]] = pytest.StashKey()
"""What each fixture has logged. Its scope may be wider than the test that set it up."""


class _Recorder(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self.notes: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.notes.append(record.getMessage())


@contextlib.contextmanager
def _recording() -> Iterator[list[str]]:
    logger = logging.getLogger(LOGGER)
    recorder = _Recorder()
    logger.addHandler(recorder)
    try:
        yield recorder.notes
    finally:
        logger.removeHandler(recorder)


def pytest_configure(config: pytest.Config) -> None:
    logging.getLogger(LOGGER).setLevel(logging.INFO)  # whatever --log-level says
    config.stash[_OF_FIXTURES] = {}


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    with _recording() as notes:
        value = yield
    request.config.stash[_OF_FIXTURES][fixturedef.argname] = notes
    return value


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    with _recording() as notes:
        result = yield
    of_fixtures = item.config.stash[_OF_FIXTURES]
    for name in getattr(item, "fixturenames", ()):
        notes += of_fixtures.get(name, ())
    item.user_properties += [(PROPERTY, note) for note in dict.fromkeys(notes)]
    return result


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    tests: dict[tuple[str, object], list[str]] = {}
    for report in terminalreporter.stats.get("passed", ()):
        for name, note in report.user_properties:
            if name == PROPERTY:
                tests.setdefault((report.fspath, note), []).append(report.nodeid)
    if tests:
        terminalreporter.section("k8slite: passes that may not carry over", yellow=True)
    for (file, note), names in tests.items():
        which = names[0] if len(names) == 1 else f"{file} ({len(names)} tests)"
        terminalreporter.line(f"{which}: {note}")
