"""The pool's order, limits, repeats and cleanup, with real workers but without clusters."""

import contextlib
import io
import multiprocessing
import os
import signal
import time
from itertools import accumulate
from types import SimpleNamespace

import attrs
import pytest

from k8slite.cli import chaos_leader
from k8slite.cluster.launcher.janitor import deleted_if_killed
from k8slite.cluster.state.layout import find
from k8slite.lab.base.forking import fork_worker
from k8slite.lab.experiments import capacity
from k8slite.lab.experiments.events import ClusterUp, emit
from k8slite.lab.journal.verdict import Cause, Check, Result, Verdict
from k8slite.lab.kits.leader.suite.scenarios import Options, plan_tests
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.report.directory import report_files
from k8slite.lab.suites.shared.attempts import Attempts, InParallel, Interrupted, open_turns
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.progress import SuiteProgress
from k8slite.lab.suites.shared.results import Results
from raftkv.base.linux.limits import available_memory
from tests.k8slite.lab.kits.leader.suite.test_command import CONTROLLER

FORK = multiprocessing.get_context("fork")
PASSED = Check("errors", Result.PASS, "fine")
FAILED = Check("errors", Result.FAIL, "too slow")
STARVED = FAILED.doubted("the machine was busy", Cause.STARVED)
UNREAD = FAILED.doubted("the log was lost", Cause.UNREAD)


def row_of(test, *checks):
    verdict = Verdict(test.name, checks or [PASSED])
    return ServiceRow(test, verdict, verdict.result)


def run(
    perform,
    names,
    limit,
    *,
    is_adaptive=False,
    release=lambda: None,
    progress=None,
    out=None,
    rows=None,
):
    def attempt(test):
        return perform(test, lambda: emit(ClusterUp()))

    rows = {} if rows is None else rows
    clusters = SimpleNamespace(flags=SimpleNamespace(report=out))
    attempts = Attempts(clusters, "default/web", ServiceRow, discover=None)
    tests = [name if isinstance(name, SuiteTest) else SuiteTest(name, "crash") for name in names]
    pool = InParallel(attempt, release, attempt, attempts, capacity.Admission(limit, is_adaptive))
    pool.run(tests, rows, progress or SuiteProgress([test.name for test in tests], io.StringIO()))
    return rows


def test_a_fresh_cluster_runs_the_requested_one_of_several_tests_of_a_kind(monkeypatch):
    tests = [SuiteTest(name, "dependency") for name in ("dependency-db", "dependency-cache")]
    clusters = SimpleNamespace(
        spec_for=lambda test: None,
        open=lambda spec, images, test: contextlib.nullcontext(),
        deploy=lambda layout, title: None,
    )
    monkeypatch.setattr(Attempts, "run", lambda self, test, layout, subject, is_last: row_of(test))
    attempts = Attempts(clusters, "default/web", ServiceRow, lambda layout: (None, tests))
    with open_turns(1) as turns:
        assert [attempts.run_on_fresh_cluster(turns, None, test).test for test in tests] == tests


@pytest.mark.parametrize(("plans_around_leader", "plan"), [(False, "first"), (True, "second")])
def test_a_test_that_waited_is_planned_again_only_if_it_depends_on_the_leader(
    plans_around_leader, plan, monkeypatch
):
    plans = ((None, [SuiteTest("a", kind)]) for kind in ("first", "second"))
    clusters = SimpleNamespace(
        spec_for=lambda test: None,
        open=lambda spec, images, test: contextlib.nullcontext(),
        deploy=lambda layout, title: None,
    )
    turns = SimpleNamespace(take=lambda: contextlib.nullcontext(True))
    monkeypatch.setattr(Attempts, "run", lambda self, test, layout, subject, is_last: row_of(test))
    attempts = Attempts(clusters, "", ServiceRow, lambda layout: next(plans), plans_around_leader)
    assert attempts.run_on_fresh_cluster(turns, None, SuiteTest("a", "")).test.kind == plan


def test_the_next_test_is_set_up_while_this_one_runs_and_then_waits_for_its_turn(monkeypatch):
    monkeypatch.setattr(capacity, "has_room", lambda *_: True)
    monkeypatch.setattr(capacity, "SAMPLE_SECONDS", 0)
    set_up = FORK.Semaphore(0)
    running = FORK.Lock()

    def first(test):
        with turns.take(), running:
            emit(ClusterUp())
            return row_of(test, PASSED if set_up.acquire(timeout=120) else FAILED)

    def second(test):
        set_up.release()
        with turns.take():
            return row_of(test, PASSED if running.acquire(block=False) else FAILED)

    rows = {}
    attempts = Attempts(SimpleNamespace(flags=SimpleNamespace(report=None)), "", ServiceRow, None)
    pool = InParallel(first, lambda: None, second, attempts, capacity.Admission(1, spare=1))
    with open_turns(1) as turns:
        tests = [SuiteTest(name, "crash") for name in "ab"]
        pool.run(tests, rows, SuiteProgress("ab", io.StringIO()))
    assert [row.result for row in rows.values()] == [Result.PASS] * 2


def test_no_test_is_set_up_ahead_without_idle_cpus(monkeypatch):
    monkeypatch.setattr(capacity, "has_room", lambda *_: False)
    monkeypatch.setattr(capacity, "SAMPLE_SECONDS", 0)
    admission = capacity.Admission(1, spare=1)
    assert [admission.admits(running, 0) for running in (0, 1)] == [True, False]


def test_a_killed_worker_gives_its_turn_back():
    def die():
        with turns.take():
            os.kill(os.getpid(), signal.SIGKILL)

    with open_turns(1) as turns:
        worker = fork_worker(lambda connection: die(), workers := {})
        workers[worker].join()
        worker.close()
        with turns.take() as has_waited:
            assert (workers[worker].exitcode, has_waited) == (-signal.SIGKILL, False)


def test_the_longest_tests_start_first():
    tests = list(plan_tests(CONTROLLER, Options(), chaos_leader.TESTS))
    order = list(run(lambda test, started: row_of(test), tests, 1))
    assert (order[:2], order[-1]) == (["control-plane", "freeze"], "rollout")


def test_a_repeated_test_keeps_the_report_of_its_first_attempt(tmp_path):
    def attempt_with(*results):
        def perform(test, started):
            is_repeat = (tmp_path / "a/first-attempt/report.html").exists()
            check = results[is_repeat]
            report_files(tmp_path / "a").write("report.html", check.text)
            return attrs.evolve(row_of(test, check), report="a/report.html")

        return run(perform, "a", 1, out=tmp_path)["a"].to_json()

    (tmp_path / "a").mkdir()
    (tmp_path / "a/notes.txt").write_text("mine")
    row = attempt_with(STARVED, PASSED)
    assert (tmp_path / row["firstReport"]).read_text() == STARVED.text
    assert (tmp_path / row["report"]).read_text() == PASSED.text
    assert (tmp_path / "a/notes.txt").exists()
    assert attempt_with(PASSED)["firstReport"] is None
    assert not (tmp_path / row["firstReport"]).exists()


@pytest.mark.parametrize(
    ("limit", "is_adaptive", "has_room", "most"),
    [(1, False, True, 1), (3, False, False, 3), (3, True, True, 3), (3, True, False, 2)],
)
def test_as_many_tests_run_at_once_as_the_limit_and_the_cpus_allow(
    limit, is_adaptive, has_room, most, monkeypatch
):
    monkeypatch.setattr(capacity, "has_room", lambda *_: has_room)
    monkeypatch.setattr(capacity, "SAMPLE_SECONDS", 0)
    together = FORK.Barrier(most)

    def perform(test, started):
        started()
        together.wait(120)
        return row_of(test)

    log = io.StringIO()
    progress = SuiteProgress("abcdef", log, is_verbose=True)
    rows = run(perform, "abcdef", limit, is_adaptive=is_adaptive, progress=progress)
    assert [row.result for row in rows.values()] == [Result.PASS] * 6
    lines = log.getvalue().splitlines()
    assert [line[0] for line in lines if "started" in line] == list("abcdef")
    assert max(accumulate(1 if "started" in line else -1 for line in lines)) == most


def test_only_a_lack_of_cpu_repeats_a_test_and_only_once(tmp_path):
    attempts = {
        "recovers": [[STARVED], [PASSED]],
        "starves": [[STARVED], [STARVED], [PASSED]],
        "fails": [[STARVED, FAILED], [PASSED]],
        "doubtful": [[STARVED, UNREAD], [PASSED]],
    }

    def perform(test, started):
        started()
        with (tmp_path / test.name).open("a") as count:
            checks = attempts[test.name][count.tell()]
            count.write("x")
        return row_of(test, *checks)

    log = io.StringIO()
    rows = run(perform, attempts, 4, progress=SuiteProgress(attempts, log, is_verbose=True))
    assert {name: (row.result, row.to_json()["repeated"]) for name, row in rows.items()} == {
        "recovers": (Result.PASS, True),
        "starves": (Result.INCONCLUSIVE, True),
        "fails": (Result.FAIL, False),
        "doubtful": (Result.INCONCLUSIVE, False),
    }
    assert ["repeating" in line for line in log.getvalue().splitlines()[8:]] == [True, False] * 2
    assert "too slow" in rows["recovers"].notes[0]
    assert "had to be repeated" in Results("web", "", [rows["recovers"]]).headline


def test_a_killed_worker_is_an_error_of_its_own_test_only():
    def perform(test, started):
        if test.name == "a":
            os.kill(os.getpid(), signal.SIGKILL)
        return row_of(test)

    released = []
    rows = run(perform, "ab", 2, release=lambda: released.append("first"))
    assert (rows["a"].result, rows["b"].result) == (Result.ERROR, Result.PASS)
    assert released == ["first"]


def test_ctrl_c_waits_for_every_workers_cleanup_and_starts_no_other_test(tmp_path):
    def perform(test, started):
        try:
            (tmp_path / test.name).touch()
            started()
            for _ in range(6000):
                time.sleep(0.1)
        finally:
            (tmp_path / test.name).rename(tmp_path / f"{test.name}-cleaned")

    class Impatient(SuiteProgress):
        def refresh(self):
            if len(os.listdir(tmp_path)) == 2:
                raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run(perform, "abc", 2, progress=Impatient("abc", io.StringIO()))
    assert sorted(os.listdir(tmp_path)) == ["a-cleaned", "b-cleaned"]


def test_an_interrupted_test_keeps_the_row_with_what_it_had_found(tmp_path):
    def perform(test, started):
        try:
            (tmp_path / test.name).touch()
            started()
            for _ in range(6000):
                time.sleep(0.1)
        except KeyboardInterrupt:
            if test.name == "a":
                raise Interrupted(row_of(test, FAILED)) from None
            raise

    class Impatient(SuiteProgress):
        def refresh(self):
            if len(os.listdir(tmp_path)) == 2:
                raise KeyboardInterrupt

    rows = {}
    with pytest.raises(KeyboardInterrupt):
        run(perform, "abc", 2, progress=Impatient("abc", io.StringIO()), rows=rows)
    assert {name: row.finding for name, row in rows.items()} == {"a": FAILED.text}


@pytest.mark.slow
def test_a_deletion_that_ctrl_c_cuts_short_is_completed(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))
    layout = find("half-deleted")
    layout.claim("half-deleted")
    with pytest.raises(KeyboardInterrupt), deleted_if_killed("half-deleted", layout):
        raise KeyboardInterrupt
    assert not layout.root.exists()


@pytest.mark.parametrize(
    ("cpus", "gigabytes", "is_upstream", "clusters"),
    [(2, 64, False, 6), (2, 4, False, 4), (2, 4, True, 2), (0.1, 64, False, 1), (8, 0, False, 1)],
)
def test_cpus_and_memory_limit_the_clusters(cpus, gigabytes, is_upstream, clusters, monkeypatch):
    monkeypatch.setattr(capacity, "usable_cpus", lambda: cpus)
    monkeypatch.setattr(capacity, "available_memory", lambda: gigabytes << 30)
    assert capacity.clusters_max(3, is_upstream=is_upstream) == clusters


def test_a_parent_cgroups_limit_counts_without_its_page_cache(tmp_path):
    files = {
        "proc/meminfo": "MemAvailable:   64 kB",
        "proc/self/cgroup": "0::/ci/job",
        "sys/fs/cgroup/ci/job/memory.max": "max",
        "sys/fs/cgroup/ci/memory.max": "5000",
        "sys/fs/cgroup/ci/memory.stat": "file 3000\nanon 1000",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert available_memory(tmp_path) == 4000
