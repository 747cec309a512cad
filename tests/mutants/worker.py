"""Runs pytest for one job, which it reads as JSON from its standard input.

A job either traces which tests run each line, or tries mutants. No source file is ever written.
"""

import gc
import json
import os
import resource
import signal
import sys
import tempfile
from collections import Counter
from importlib.machinery import SourceFileLoader
from types import CodeType, FunctionType

import pytest

from tests.mutants.areas import ROOT

FAST_TESTS = "not (long or campaign or slow or root or machine or tool)"
MEMORY_BYTES_MAX = 3 << 30
IMPORT_SECONDS_MAX = 60
"""Of CPU time. A mutant of a constant or table can make the collection of the tests endless."""


class Tracer:
    """Records the duration of each test, and the tests that run each line ("" is the import)."""

    def __init__(self, job):
        import coverage

        self._job, self._seconds = job, Counter()
        self._coverage = coverage.Coverage(None, config_file=False, include=job["sources"])
        self._coverage.set_option("run:core", "ctrace")  # sys.monitoring cannot switch contexts
        self._coverage.start()

    def pytest_runtest_logstart(self, nodeid):
        self._coverage.switch_context(nodeid)

    def pytest_runtest_logreport(self, report):
        self._seconds[report.nodeid] += report.duration

    def pytest_sessionfinish(self, exitstatus):
        self._coverage.stop()
        if exitstatus == pytest.ExitCode.OK:
            data = self._coverage.get_data()
            lines = {p: data.contexts_by_lineno(str(ROOT / p)) for p in self._job["sources"]}
            with open(self._job["output"], "w") as file:
                json.dump({"seconds": self._seconds, "lines": lines}, file)


class Trials:
    """Collects the tests once, and then runs each mutant's tests in a forked process."""

    def __init__(self, job):
        self._job = job
        if not job["mutants"][0]["function"]:
            (mutant,) = job["mutants"]
            import_mutated(mutant)
            signal.setitimer(signal.ITIMER_PROF, IMPORT_SECONDS_MAX)

    def pytest_runtestloop(self, session):
        signal.setitimer(signal.ITIMER_PROF, 0)
        items = {item.nodeid: item for item in session.items}
        gc.unfreeze()  # tests/conftest.py has hidden the objects
        functions = [each for each in gc.get_objects() if type(each) is FunctionType]
        gc.freeze()
        for mutant in () if session.testsfailed else self._job["mutants"]:
            if (child := os.fork()) == 0:
                try:
                    replace_function(mutant, functions)
                    run_until_failure(session, items, mutant["tests"])
                    os._exit(session.testsfailed)
                finally:
                    os._exit(pytest.ExitCode.INTERNAL_ERROR)
            status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            if status > 1:
                pytest.exit(f"cannot run the tests of this mutant:\n{mutant['diff']}")
            record(self._job, mutant, {0: "survived", 1: "failed"}.get(status, "hung"))
        return True


def record(job, mutant, outcome):
    with open(job["output"], "a") as file:
        print(json.dumps([mutant["diff"], outcome]), file=file)


def compiled(mutant):
    return compile(mutant["source"], str(ROOT / mutant["path"]), "exec", dont_inherit=True)


def import_mutated(mutant):
    """Make the import system load the mutant, without reading or writing cached bytecode."""
    get_code = SourceFileLoader.get_code

    def get_mutated_code(loader, name):
        is_mutated = loader.path == str(ROOT / mutant["path"])
        return compiled(mutant) if is_mutated else get_code(loader, name)

    SourceFileLoader.get_code = get_mutated_code


def nested_code(code):
    for each in code.co_consts:
        if isinstance(each, CodeType):
            yield each
            yield from nested_code(each)


def replace_function(mutant, functions):
    """Swap the code of the imported function, which is far quicker than importing again."""
    for code in nested_code(compiled(mutant)):
        if code.co_qualname == mutant["function"]:
            for function in functions:
                old = function.__code__
                if (old.co_qualname, old.co_filename) == (code.co_qualname, code.co_filename):
                    function.__code__ = code


def run_until_failure(session, items, tests):
    """Run tests, given with their usual seconds. A signal ends the process if one of them hangs."""
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    following = [*(items[name] for name, _ in tests[1:]), None]
    for (name, seconds), after in zip(tests, following, strict=True):
        signal.setitimer(signal.ITIMER_PROF, 3 + 2 * seconds)
        signal.setitimer(signal.ITIMER_REAL, 15 + 5 * seconds)
        items[name].ihook.pytest_runtest_protocol(item=items[name], nextitem=after)
        if session.testsfailed:
            os._exit(1)


def main():
    job = json.load(sys.stdin)
    plugin = Trials(job) if "mutants" in job else Tracer(job)
    options = ["-q", "--assert=plain", "--tb=no", "-p", "no:cacheprovider", "-m", FAST_TESTS]
    with tempfile.TemporaryDirectory() as directory:
        return pytest.main([*options, f"--basetemp={directory}", *job["files"]], [plugin])


if __name__ == "__main__":
    sys.exit(main())
