"""Checks how the harness divides tests among clusters, with a stand-in for k8slite."""

import subprocess
import sys
import threading

from tests.accuracy.programs.__main__ import main
from tests.accuracy.programs.catalog import ALL_TESTS
from tests.accuracy.programs.packages import CLIENT_GO, DRIVERS


def test_clusters_run_side_by_side_and_never_share_their_logs(tmp_path, monkeypatch):
    all_started = threading.Barrier(3, timeout=60)
    commands = {}

    def run_without_result(words, cwd, **_):
        commands[cwd] = words
        all_started.wait()

    (tmp_path / "client-go").mkdir()
    (tmp_path / "client-go/installed").write_text((DRIVERS / CLIENT_GO.compiled).read_text())
    flags = ["--jobs=3", "--programs=client-go", f"--k8slite={sys.executable}"]
    places = [f"--packages={tmp_path}", f"--output={tmp_path}/runs"]
    monkeypatch.setattr(sys, "argv", ["programs", *flags, *places])
    monkeypatch.setattr(subprocess, "check_output", lambda *_, **__: " " + " ".join(ALL_TESTS))
    monkeypatch.setattr(subprocess, "run", run_without_result)

    error = main()

    assert sorted(directory.name for directory in commands) == ["01", "02", "03"]
    assert all("--setup" in words for words in commands.values())
    for test in ALL_TESTS:
        assert sum(test in words for words in commands.values()) == 1
        assert f"client-go/{test}" in error
