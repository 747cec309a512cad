"""The pytest plugin behind `--jobs`, which runs tests in forked workers.

Each worker of pytest-xdist collects all tests again, and all of them share one network and one
priority. These workers inherit the collected tests, and each belongs to a lane of `sharing.py`.
"""

import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import tempfile
from multiprocessing.connection import Pipe, wait
from pathlib import Path

import pytest
from _pytest.runner import runtestprotocol

from tests import ports
from tests.sharing import BACKGROUND, HOST, ISOLATED, batches_of, may_start

ISOLATE = Path(__file__).parents[1] / ".ci/isolated"
NEW_NETWORK_AND_MOUNTS = 0x4002_0000
NICENESS = 19
REPORTERS = ("terminalreporter", "lfplugin", "nfplugin", "failures", "progress", "tmpdir")
"""Plugins that report on the whole run or clean up after it, which only the main process may do."""


def can_isolate():
    return subprocess.run([ISOLATE, "true"], stderr=subprocess.DEVNULL).returncode == 0


def _enter(lane):
    if lane == ISOLATED:
        if ctypes.CDLL(None, use_errno=True).unshare(NEW_NETWORK_AND_MOUNTS):
            raise OSError(ctypes.get_errno(), "cannot isolate the worker")
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        subprocess.run([ISOLATE, "--inside", "true"], check=True)
    elif lane == BACKGROUND:
        # Linux shares the CPUs between sessions first, so a low priority needs a session.
        os.setsid()
        os.nice(NICENESS)
        with contextlib.suppress(OSError):
            Path("/proc/self/autogroup").write_text(str(NICENESS))


def _unshare_captured_output(config):
    """Replace the files in which pytest captures output, since all workers have inherited them."""
    if config.option.capture == "fd":
        capture = config.pluginmanager.getplugin("capturemanager")
        capture.resume_global_capture()
        for stream in (sys.stdout, sys.stderr):
            with tempfile.TemporaryFile() as file:
                os.dup2(file.fileno(), stream.fileno(), inheritable=False)
        capture.suspend_global_capture()


class Worker:
    """The plugin in a forked process. It receives batch numbers, and sends each test's reports."""

    def __init__(self, config, pipe, lane):
        self._config = config
        self._pipe = pipe
        self._lane = lane

    def serve(self, batches):
        plugins = self._config.pluginmanager
        plugins.register(self)
        try:
            _enter(self._lane)
            _unshare_captured_output(self._config)
            with contextlib.suppress(EOFError, ConnectionError):  # the run is over
                while True:
                    items = batches[self._pipe.recv()].items
                    for item, following in zip(items, [*items[1:], None], strict=True):
                        item.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
        finally:
            signal.signal(signal.SIGINT, signal.SIG_IGN)  # pytest now tears down the fixtures
            for name in REPORTERS:
                plugins.set_blocked(name)

    def pytest_runtest_protocol(self, item, nextitem):
        serialize = self._config.hook.pytest_report_to_serializable
        reports = runtestprotocol(item, log=False, nextitem=nextitem)
        for report in reports:
            report.lane = self._lane
        self._pipe.send([serialize(config=self._config, report=report) for report in reports])
        return True


class Workers:
    """The plugin in the main process. It knows each worker by its pipe."""

    def __init__(self, jobs):
        self._jobs = jobs
        self._pids = []
        self._lanes = {}
        self._running = {}  # the tests that each busy worker has yet to report

    def pytest_runtestloop(self, session):
        if session.testsfailed or session.config.option.collectonly:
            return None  # pytest handles errors of collection
        batches = batches_of(session.items, isolates=can_isolate())
        if worker := self._fork(session.config, batches):
            worker.serve(batches)
            return True
        try:
            self._distribute(session, batches)
        finally:
            self._stop()
        return True

    def _fork(self, config, batches):
        """Start the workers. Returns a `Worker` in each of them, and None in the main process."""
        config._tmp_path_factory.getbasetemp()  # otherwise each worker would create or clear it
        limits = {HOST: self._jobs, ISOLATED: self._jobs, BACKGROUND: len(os.sched_getaffinity(0))}
        lanes = []
        for batch in batches:
            if lanes.count(batch.lane) < limits[batch.lane]:
                lanes.append(batch.lane)
        sys.stdout.flush()
        for number, lane in enumerate(lanes):
            ours, theirs = Pipe()
            self._lanes[ours] = lane
            pid = os.fork()
            if pid == 0:
                for pipe in self._lanes:
                    pipe.close()
                ports.take_share(number, len(lanes))
                return Worker(config, theirs, lane)
            theirs.close()
            self._pids.append(pid)
        return None

    def _distribute(self, session, batches):
        waiting = dict(enumerate(batches))
        self._start(waiting)
        while self._running:
            for pipe in wait(self._running):
                self._receive(session.config, pipe)
                if pipe not in self._running:
                    self._start(waiting)
            if reason := session.shouldfail or session.shouldstop:
                raise session.Failed(reason)
        if waiting:
            raise session.Interrupted("all workers of a lane have crashed")

    def _start(self, waiting):
        for number, batch in list(waiting.items()):
            lane = (pipe for pipe in self._lanes if self._lanes[pipe] == batch.lane)
            idle = [pipe for pipe in lane if pipe not in self._running]
            if idle and may_start(batch, self._running.values(), jobs=self._jobs):
                self._running[idle[0]] = waiting.pop(number)
                with contextlib.suppress(ConnectionError):  # `_receive` reports the crash
                    idle[0].send(number)

    def _receive(self, config, pipe):
        items = self._running[pipe].items
        try:
            reports = pipe.recv()
        except (EOFError, ConnectionError):
            del self._lanes[pipe]
            pipe.close()
            reason = f"the worker has crashed in {items[0].nodeid}"
            while items:
                item = items.pop(0)
                crash = pytest.TestReport(item.nodeid, item.location, {}, "failed", reason, "call")
                _log(item, [crash])
        else:
            restore = config.hook.pytest_report_from_serializable
            _log(items.pop(0), [restore(config=config, data=report) for report in reports])
        if not items:
            del self._running[pipe]

    def _stop(self):
        """End the workers, and give them the time to remove their clusters."""
        is_terminated = signal.getsignal(signal.SIGTERM) == signal.SIG_IGN  # see conftest.py
        for pipe in self._lanes:
            pipe.close()
        for pid in self._pids if self._running else ():
            # Ctrl-C reaches our own session directly, and a second signal would disturb clean-up.
            if is_terminated or os.getsid(pid) != os.getsid(0):
                os.kill(pid, signal.SIGTERM)
        for pid in self._pids:
            os.waitpid(pid, 0)


def _log(item, reports):
    hook = item.config.hook
    hook.pytest_runtest_logstart(nodeid=item.nodeid, location=reports[0].location)
    for report in reports:
        hook.pytest_runtest_logreport(report=report)
    hook.pytest_runtest_logfinish(nodeid=item.nodeid, location=reports[0].location)
