"""The pool's order, limits, events and cleanup, with real workers but without clusters."""

import multiprocessing
import os
import signal
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from k8slite.cluster.launcher import stop
from k8slite.cluster.state.lock import holder
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.forking import fork_worker
from k8slite.lab.experiments import capacity
from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.events import ClusterUp, Printed, Warned, emit
from k8slite.lab.experiments.pool import Pool, WorkerFailed
from k8slite.lab.experiments.progress import say, warn
from k8slite.lab.experiments.simulating import in_parallel
from k8slite.lab.journal.verdict import Result, overall
from k8slite.lab.kits.operator.explorer.campaign import default_jobs
from k8slite.lab.scenario.values import WantedCluster
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.series import Series
from tests.waiting import eventually

FORK = multiprocessing.get_context("fork")


def test_results_come_in_order_from_other_processes(monkeypatch):
    monkeypatch.setattr(capacity, "cores", lambda: 3)

    def work(number):
        time.sleep(0.05 if number == 0 else 0)
        return number, os.getpid()

    numbers, pids = zip(*in_parallel(work, range(5)), strict=True)
    assert numbers == (0, 1, 2, 3, 4)
    assert len({*pids, os.getpid()}) == 6


def test_closing_ends_the_workers(monkeypatch):
    monkeypatch.setattr(capacity, "cores", lambda: 2)
    of_other_tests = set(multiprocessing.active_children())
    with closing(in_parallel(time.sleep, [0, 600])) as results:
        next(results)
        workers = set(multiprocessing.active_children()) - of_other_tests
    assert -signal.SIGKILL in [worker.exitcode for worker in workers]
    assert not any(worker.is_alive() for worker in workers)


def refuse(_):
    raise Invalid("no", "spec", 1)


@pytest.mark.parametrize(
    ("work", "error", "words"),
    [
        (lambda _: os.kill(os.getpid(), signal.SIGKILL), WorkerFailed, "code -9"),
        (lambda _: 1 / 0, WorkerFailed, "ZeroDivisionError"),
        (refuse, Invalid, r"spec\[1\]: no"),
    ],
)
def test_a_worker_that_fails_is_reported(work, error, words):
    with pytest.raises(error, match=words):
        list(in_parallel(work, [0]))


def test_a_simulation_that_ends_first_waits_for_the_earlier_ones():
    later_pid = FORK.Value("i", 0)

    def work(number):
        if number:
            later_pid.value = os.getpid()
        else:
            eventually(lambda: later_pid.value and not is_running(later_pid.value))
        return number

    assert list(in_parallel(work, [0, 1], jobs=2)) == [0, 1]


def is_running(pid):
    try:
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def test_a_warning_is_told_from_a_line_that_only_looks_like_one():
    def perform(job, series):
        say("warning: a pod printed this")
        warn("odd")

    events = []
    with Pool(perform, on_event=lambda job, event: events.append(event)) as pool:
        list(pool.run(["a"], Admission(1)))
    assert events == [Printed("warning: a pod printed this"), Warned("odd")]


def test_a_cluster_starts_only_when_the_one_before_it_is_up(monkeypatch):
    monkeypatch.setattr(capacity, "usable_cpus", lambda: 2)
    together = FORK.Barrier(3)
    log = []

    def perform(job, series):
        emit(ClusterUp())
        together.wait(120)

    def jobs():
        for job in "abc":
            log.append(f"start {job}")
            yield job

    with Pool(perform, on_event=lambda job, event: log.append(f"up {job}")) as pool:
        assert [result for _, result in pool.run(jobs(), Admission(3))] == [None] * 3
    assert log == ["start a", "up a", "start b", "up b", "start c", "up c"]


@pytest.mark.parametrize(("open_series", "workers"), [(Series, 1), (None, 3)])
def test_only_a_worker_with_a_series_gets_further_jobs(open_series, workers):
    with Pool(lambda job, series: os.getpid(), open_series=open_series) as pool:
        pids = {pid for _, pid in pool.run("abc", Admission(1))}
    assert len(pids - {os.getpid()}) == workers


def test_ctrl_c_during_a_fork_interrupts_the_new_worker(monkeypatch):
    started, interrupted = FORK.Event(), FORK.Event()

    def perform(job, series):
        try:
            started.set()
            for _ in range(600):
                time.sleep(0.1)
        except KeyboardInterrupt:
            interrupted.set()

    def fork_and_get_ctrl_c(*arguments):
        worker = fork_worker(*arguments)
        started.wait(120)
        signal.raise_signal(signal.SIGINT)
        return worker

    monkeypatch.setattr("k8slite.lab.experiments.pool.fork_worker", fork_and_get_ctrl_c)
    with pytest.raises(KeyboardInterrupt), Pool(perform) as pool:
        pool.start("a")
    assert interrupted.is_set()


WAITS_IN_TWO_WORKERS = """
import os, pathlib, time
from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.events import ClusterUp, emit
from k8slite.lab.experiments.pool import Pool

def perform(job, series):
    try:
        pathlib.Path(job).touch()
        emit(ClusterUp())
        for _ in range(6000):
            time.sleep(0.1)
    finally:
        os.rename(job, f"{job}-cleaned")

with Pool(perform) as pool:
    list(pool.run("abc", Admission(2)))
"""


@pytest.mark.slow
@pytest.mark.mostly_long(1)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGKILL])
def test_every_worker_cleans_up_however_the_command_is_ended(number, tmp_path):
    command = [sys.executable, "-c", WAITS_IN_TWO_WORKERS]
    former = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    try:
        process = subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.DEVNULL)
    finally:
        signal.signal(signal.SIGHUP, former)
    with process:
        try:
            eventually(lambda: len(os.listdir(tmp_path)) == 2)
            process.send_signal(number)
            eventually(lambda: sorted(os.listdir(tmp_path)) == ["a-cleaned", "b-cleaned"])
        finally:
            process.kill()


@pytest.mark.parametrize(("quota", "gigabytes", "jobs"), [(2, 64, (2, 6)), (64, 1, (4, 4))])
def test_default_parallelism_respects_the_cpu_quota_and_memory(quota, gigabytes, jobs, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: set(range(64)))
    monkeypatch.setattr(capacity, "cpu_quota", lambda: quota)
    monkeypatch.setattr(capacity, "available_memory", lambda: gigabytes << 30)
    assert (capacity.cores(), default_jobs()) == jobs


@pytest.mark.parametrize(
    ("results", "is_interrupted", "worst", "exit_code"),
    [
        ("pass error fail", False, "fail", 1),
        ("inconclusive error", False, "error", 4),
        ("skipped pass", False, "pass", 0),
        ("skipped", False, "inconclusive", 3),
        ("pass", True, "pass", 130),
    ],
)
def test_the_worst_result_decides_the_exit_code(results, is_interrupted, worst, exit_code):
    found = overall(map(Result, results.split()), is_interrupted=is_interrupted)
    assert found == (worst, exit_code)


@pytest.mark.long
@pytest.mark.machine
def test_clusters_share_a_template_that_ends_with_the_pool_unless_they_are_kept(
    tmp_path, monkeypatch
):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))

    def parent_of_supervisor(keep, _):
        spec = clusters.plan_cluster(WantedCluster(api_only=True, store="memory"))
        with clusters.open_new_cluster(spec, keep, say) as layout:
            stat = Path(f"/proc/{holder(layout.lock)}/stat").read_text()
        if keep:
            stop.delete(spec.name, layout)
        parent = int(stat.rpartition(")")[2].split()[1])
        return "worker" if parent == os.getpid() else parent

    with Pool(parent_of_supervisor) as pool:
        first, second, kept = (pid for _, pid in pool.run([False, False, True], Admission(1)))
        assert (second, kept) == (first, "worker")
        assert Path(f"/proc/{first}/cmdline").read_text().startswith("k8slite: template")
    assert not Path(f"/proc/{first}").exists()


CLEANS_UP_WHEN_TOLD = """
import os, pathlib, sys, time
from k8slite.cli import command, main
from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.pool import Pool

def perform(job, series):
    try:
        pathlib.Path("started").touch()
        for _ in range(6000):
            time.sleep(0.1)
    finally:
        pathlib.Path("cleaning").touch()
        while not os.path.exists("go"):
            time.sleep(0.05)
        pathlib.Path("cleaned").touch()

def run(arguments):
    with Pool(perform) as pool:
        list(pool.run("a", Admission(1)))

command.main = run
sys.exit(main.main())
"""


@pytest.mark.long
@pytest.mark.slow
def test_repeated_ctrl_c_prints_no_traceback_and_lets_the_workers_clean_up(tmp_path):
    command = [sys.executable, "-c", CLEANS_UP_WHEN_TOLD]
    errors = tmp_path / "errors"
    with errors.open("w") as file, subprocess.Popen(command, cwd=tmp_path, stderr=file) as process:
        try:
            eventually((tmp_path / "started").exists)
            process.send_signal(signal.SIGINT)
            eventually((tmp_path / "cleaning").exists)
            for count in (1, 2, 3):
                process.send_signal(signal.SIGINT)
                eventually(lambda count=count: errors.read_text().count("\n") >= count)
            (tmp_path / "go").touch()
            assert process.wait(120) == 130
        finally:
            (tmp_path / "go").touch()
            process.kill()
    assert errors.read_text() == "still cleaning up; please wait\n" * 3
    assert (tmp_path / "cleaned").exists()


def test_workers_inherit_the_runner_instead_of_each_importing_it():
    program = "import sys, k8slite.lab.experiments.pool; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "k8slite.lab.runner.run" in modules
