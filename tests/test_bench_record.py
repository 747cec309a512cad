"""The recorder publishes only undisturbed results of committed code, and can resume."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import attrs
import pytest

from bench.record import __main__ as recorder
from bench.record import monitor, usage, versions
from bench.record.tables import TABLES
from k8slite.codegen.results import BLOCK, NOT_RECORDED, pages_with_results
from raftkv.base.version import VERSION
from raftkv.bench.disturbance import Disturbance, Sample, disturbance, sample
from raftkv.bench.processes import BenchFailed
from tests.test_docs import ROOT, mistake_in

QUIET, NOISY = Disturbance(0.01, 0.002, 0.02), Disturbance(0.3, 0, 0.4)
ROWS = [
    {"store": store, "clients": 64, "per_second_by_round": rates, "p99_ms_by_round": latencies}
    for store, rates, latencies in (
        ("raftkv", [200, 420, 570], [9, 9, 9]),
        ("etcd", [100, 200, 300], [3, 3, 3]),
    )
]
NATIVE = monitor.Run(0, json.dumps({"results": ROWS}), 1, QUIET)
STARTUP = monitor.Run(0, json.dumps({"runs": [{"ready_seconds": 1.25}]}), 1, QUIET)
PAGE = Path("bench/README.md")


def commit():
    subprocess.run(["git", "add", "."], check=True)
    author = ["-c", "user.name=a", "-c", "user.email=a@example.com"]
    subprocess.run(["git", *author, "commit", "-qm", "a"], check=True)


@pytest.fixture
def runs(tmp_path, monkeypatch):
    """Enter a checkout with two tables, whose benchmarks return the items of this list."""
    monkeypatch.chdir(tmp_path)
    for folder in ("bench", "raftkv", "3.4.23", "3.10.1"):
        Path(folder).mkdir()
    for version in ("3.10.1", "3.4.23"):
        Path(version, "etcd").write_text(f"#!/bin/sh\necho etcd Version: {version}\n")
        Path(version, "etcd").chmod(0o755)
        monkeypatch.setenv("PATH", str(tmp_path / version), prepend=":")
    monkeypatch.setenv("ETCD", "")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    Path("raftkv/__init__.py").touch()
    markers = ("result: native", "result: startup")
    PAGE.write_text("".join(f"<!-- {marker} -->\n<!-- end -->\n" for marker in markers))
    subprocess.run(["git", "init", "-q"], check=True)
    commit()
    queue = []
    tables = {"native": TABLES["native"], "startup": attrs.evolve(TABLES["startup"], programs=())}
    monkeypatch.setattr(recorder, "TABLES", tables)
    monkeypatch.setattr(monitor, "run", lambda *_: queue.pop(0))
    monkeypatch.setattr(usage, "busy_share", lambda: 0)
    yield queue
    assert queue == []


def recorded():
    return sorted(file.stem for file in Path().glob("bench/results/*"))


@pytest.mark.slow
@pytest.mark.tool("git")
class TestRecording:
    def test_a_disturbed_run_is_repeated_and_the_page_is_updated(self, runs):
        runs += [NATIVE._replace(disturbance=NOISY), NATIVE, STARTUP]
        assert recorder.main([]) == 0
        page = PAGE.read_text()
        assert "| k8slite | etcd 3.10.1 | k8slite is |" in page
        assert "| 420 (200 to 570) | 200 (100 to 300) | better |" in page
        assert page.count("| worse |") == 1
        assert f"<sub>k8slite {VERSION}, etcd 3.10.1; " in page
        assert page.count("other work 1.0% and steal time 0.2%") == 2
        assert pages_with_results(Path()) == {PAGE: page}
        assert os.environ["ETCD"].endswith("3.10.1/etcd")

    @pytest.mark.parametrize(
        "failures",
        [
            [NATIVE._replace(disturbance=NOISY)] * 2,
            [NATIVE._replace(code=1)],
            [NATIVE._replace(output="{}")],
            [NATIVE._replace(output=NATIVE.output.replace("420", "0"))],
        ],
    )
    def test_it_goes_on_after_a_failure_and_resumes(self, runs, failures):
        runs += [*failures, STARTUP]
        assert (recorder.main([]), recorded()) == (1, ["startup"])
        assert NOT_RECORDED in PAGE.read_text()
        commit()
        runs.append(NATIVE)
        assert (recorder.main([]), recorded()) == (0, ["native", "startup"])

    def test_changed_code_must_be_committed_and_is_measured_again(self, runs, capsys):
        runs += [NATIVE, STARTUP] * 2
        assert recorder.main([]) == 0
        Path("raftkv/new.py").touch()
        assert recorder.main([]) == 1
        assert "raftkv/new.py" in capsys.readouterr().err
        commit()
        assert recorder.main([]) == 0

    def test_an_old_etcd_is_refused_before_anything_runs(self, runs, monkeypatch, capsys):
        monkeypatch.setenv("ETCD", "3.4.23/etcd")
        assert recorder.main(["startup", "native"]) == 1
        assert "etcd 3.5 or later" in capsys.readouterr().err

    def test_upstream_clusters_find_the_etcd_that_the_table_names(self, runs):
        assert shutil.which("etcd").endswith("3.4.23/etcd")
        runs.append(NATIVE)
        assert recorder.main(["native"]) == 0
        assert os.path.samefile(shutil.which("etcd"), "3.10.1/etcd")

    def test_another_installation_is_refused(self, runs, monkeypatch, capsys):
        monkeypatch.setenv("PYTHONPATH", str(ROOT))
        assert recorder.main([]) == 1
        assert "would measure" in capsys.readouterr().err

    def test_each_table_waits_for_idle_cpus(self, runs, monkeypatch):
        monkeypatch.setattr(usage, "busy_share", iter([0.5, 0.5, 0.5, 0.01]).__next__)
        runs.append(STARTUP)
        assert (recorder.main(["--wait", "4s"]), recorded()) == (1, ["startup"])

    def test_a_trial_publishes_nothing(self, runs):
        runs += [NATIVE, STARTUP]
        page = PAGE.read_text()
        assert (recorder.main(["--trial"]), recorded(), PAGE.read_text()) == (0, [], page)


def test_all_missing_programs_are_named():
    with pytest.raises(BenchFailed, match=r"(?s)no-such-a is not .*no-such-b is not"):
        versions.select_programs(["no-such-a", "no-such-b"])


def test_each_table_is_published_once_and_has_a_valid_command():
    text = "".join(pages_with_results(ROOT).values())
    assert sorted(found[2] for found in BLOCK.finditer(text)) == sorted(TABLES)
    for table in TABLES.values():
        assert mistake_in(f"{table.command} {table.trial} -o json".split(), inline=False) is None


def test_descendants_and_kernel_threads_are_not_other_work(tmp_path):
    (tmp_path / "stat").write_text("cpu  1 2 3 400 5 6 7 80 9 9\n")
    me = os.getpid()
    for pid, parent, flags in (
        (me, me + 1, 0),
        (me + 1, 0, 0),
        (me + 2, me + 3, 0),
        (me + 3, me, 0),
        (me + 4, 0, 0x208040),
        (me + 5, me + 1, 0x400000),
    ):
        (tmp_path / str(pid)).mkdir()
        line = b"%d (a) \xff) S %d 0 0 0 -1 %d 9 9 9 9 1 10 100 1000 20 0" % (pid, parent, flags)
        (tmp_path / f"{pid}/stat").write_bytes(line)
    assert sample(tmp_path)[:4] == (504, 400, 80, 2222)


@pytest.mark.parametrize(
    ("others", "steal", "burst", "is_refused"),
    [(2, 2, 0, False), (6, 0, 0, True), (0, 6, 0, True), (0, 0, 20, False), (0, 0, 30, True)],
)
def test_steady_work_steal_time_and_bursts_disturb(others, steal, burst, is_refused):
    samples = [Sample(100 * n, 0, steal * n, others * n + burst * (n > 9)) for n in range(30)]
    assert disturbance(samples).exceeds(0.05) == is_refused


def monitored(script, timeout):
    """Run the monitor in a process of its own, since it reaps all children."""
    program = (
        "import os, sys; from bench.record.monitor import run;"
        f"ran = run(['sh', '-c', sys.argv[1]], {timeout}); print(os.getpid(), ran.code, ran.output)"
    )
    command = [sys.executable, "-c", program, script]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.slow
def test_a_daemon_stays_a_descendant_and_is_stopped():
    script = "daemon=$(setsid sleep 100 >&- 2>&- & echo $!); cat /proc/$daemon/stat; exit 3"
    own, code, daemon, _, _, parent, *_ = monitored(script, 100).stdout.split()
    assert (code, parent) == ("3", own)
    assert not Path("/proc", daemon).exists()


@pytest.mark.slow
def test_a_hanging_benchmark_is_stopped():
    assert "did not finish within 0.1 s" in monitored("exec sleep 100", 0.1).stderr
