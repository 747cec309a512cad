"""Rules for all tests: a marker names what a test needs; if that is missing, it is skipped."""

from __future__ import annotations

import argparse
import functools
import gc
import gettext
import logging
import os
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests import needs
from tests.clock import use_steady_clock
from tests.failures import Failures
from tests.progress import Progress
from tests.sharing import assign_groups
from tests.suites import add_implied_markers, left_out
from tests.times import Times
from tests.unforeseen import nothing_unforeseen
from tests.workers import Workers

# The suite starts hundreds of Python processes, so compiled bytecode must be cached, even where the
# environment disables that, as in many containers.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# No test contacts a registry beyond this machine. Clusters and other children inherit the setting.
os.environ["K8SLITE_OFFLINE"] = "1"

# argparse searches the disk for a translation of each message, which takes nearly half of the time
# to build k8slite's parser. Many tests build it.
argparse._ = functools.cache(gettext.gettext)

# Timing depends on the machine, so examples have no deadline. Each run uses the same examples, so
# that a failure is due to a change and not to chance; EXPLORE=1 uses random ones.
settings.register_profile(
    "suite",
    settings(),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=not os.environ.get("EXPLORE"),
)
settings.load_profile("suite")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--regenerate-traces",
        action="store_true",
        help="write the golden files anew (tests/*/golden)",
    )
    parser.addoption(
        "--quick", action="store_true", help="only tests that are fast and need no process or root"
    )
    parser.addoption(
        "--jobs", type=int, metavar="N", help="run N tests at once, and simulations beside them"
    )
    parser.addoption(
        "--resume", type=Path, metavar="FILE", help="list passed tests there, and leave them out"
    )
    parser.addoption("--times", action="store_true", help="show the times of lanes and files")
    parser.addoption(
        "--failures", type=Path, metavar="FILE", help="print failures at once, and list them there"
    )


@pytest.fixture
def golden(request: pytest.FixtureRequest) -> Callable[[str, str], None]:
    """Compares a text with the file `golden/NAME.txt` beside the test."""

    def check(name: str, found: str) -> None:
        path = request.path.parent / "golden" / f"{name}.txt"
        if request.config.getoption("--regenerate-traces"):
            path.write_text(found)
        assert found.splitlines() == path.read_text().splitlines()

    return check


@pytest.fixture(autouse=True, scope="session")
def _own_blob_cache(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Keep pulls out of the developer's own cache. A worker keeps its cache between batches."""
    cache = tmp_path_factory.getbasetemp() / f"cache-{os.getpid()}"
    cache.mkdir(mode=0o700, exist_ok=True)
    os.environ["K8SLITE_CACHE"] = str(cache)


@pytest.fixture
def assumed_containers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a test that starts no cluster plan one with pods, on any machine."""
    monkeypatch.setattr("k8slite.cluster.host.requirements.container_problem", lambda _: None)


@pytest.fixture(autouse=True)
def unforeseen() -> Iterator[list[logging.LogRecord]]:
    with nothing_unforeseen() as reports:
        yield reports


def pytest_configure(config: pytest.Config) -> None:
    """Treat SIGTERM like Ctrl-C, so that fixtures remove clusters, mounts and firewall rules."""

    def end(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # make and its caller may both send it
        if config.pluginmanager.hasplugin("dsession"):  # the workers run the tests
            for worker in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
                os.kill(int(worker), signal.SIGTERM)
        signal.raise_signal(signal.SIGINT)

    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:  # as in background jobs of scripts
        signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, end)
    if signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:  # not under nohup
        signal.signal(signal.SIGHUP, lambda *_: signal.raise_signal(signal.SIGTERM))


def pytest_sessionstart(session: pytest.Session) -> None:
    config = session.config
    if config.getoption("--times"):
        config.pluginmanager.register(Times())
    if (record := config.getoption("--failures")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Failures(record), "failures")
    if record := config.getoption("--resume"):
        config.pluginmanager.register(Progress(record), "progress")
    if jobs := config.getoption("--jobs"):
        config.pluginmanager.register(Workers(jobs))


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes() -> None:
    from xdist.workermanage import NodeManager

    NodeManager.EXIT_TIMEOUT = 20  # seconds for an interrupted worker to clean up


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    add_implied_markers(items)
    if others := set(left_out(config, items)):
        config.hook.pytest_deselected(items=list(others))
        items[:] = [item for item in items if item not in others]
    use_steady_clock(items)
    if hasattr(config, "workerinput"):
        assign_groups(items)


def pytest_report_header(config: pytest.Config) -> list[str]:
    hint = "long and campaign tests run only if you name them or their file, or select them with -m"
    return [] if config.option.markexpr else [hint]


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Hide the modules and tests from the garbage collector, which would visit them often."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(10_000)
        gc.enable()


def pytest_keyboard_interrupt() -> None:
    """Ignore further interrupts while a worker cleans up after its test."""
    if "PYTEST_XDIST_WORKER" in os.environ:
        signal.signal(signal.SIGINT, signal.SIG_IGN)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("root"):
        needs.require_privileges()
    for marker in item.iter_markers("tool"):
        needs.require_tool(*marker.args, **marker.kwargs)


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter) -> None:
    skipped = terminalreporter.stats.get("skipped", ())
    if reasons := [needs.skip_reason(report) for report in skipped]:
        terminalreporter.section("skipped tests, and how to enable them")
        terminalreporter.line("\n".join(needs.summarize_skips(reasons)))


@pytest.fixture(autouse=True)
def _logging_enabled_again():
    """Commands such as `dashboard` and `plan` turn logging off, but more tests follow."""
    yield
    logging.disable(logging.NOTSET)
    logging.getLogger("raftkv").setLevel(logging.NOTSET)
