"""Clusters that are forked from a template behave like those that are started as new programs."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from k8slite.cluster.launcher.cleanup import strays
from k8slite.pinned_code import PACKAGES
from tests.k8slite.cluster.real import cluster
from tests.ordinary import PROJECT, as_user, make_home
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

STARTER = """
import os, sys
from k8slite.cluster.launcher.start import start
from k8slite.cluster.processes.template import open_template
from k8slite.lab.worlds.fixtures.options import plan_cluster

started = []
with open_template(), open_template():
    os.set_inheritable(os.open(sys.executable, os.O_RDONLY), True)
    for line in sys.stdin:
        name, runtime = line.split()
        os.environ["SET_AFTER_THE_TEMPLATE"] = name
        options = {"control_planes": 1, "nodes": int(runtime != "fake"), "runtime": runtime}
        layout, spec = plan_cluster(name, {"api_only": runtime == "fake", **options})
        started.append(start(name, layout, spec))
        started[-1].wait_ready()
        print("ready", flush=True)
    for each in started:
        each.stop()
"""


@pytest.fixture
def home():
    home = make_home()
    yield home
    shutil.rmtree(home)


@contextmanager
def open_starter(made):
    """Yield a process with a template, and a function that has it start a cluster."""
    with subprocess.Popen(
        [*made.prefix, sys.executable, "-P", "-c", STARTER],
        env=made.environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:

        def start(wanted, runtime="fake"):
            print(wanted.name, runtime, file=process.stdin, flush=True)
            assert process.stdout.readline() == "ready\n", wanted.logs()
            return wanted.status()["own"]["supervisor"]["pid"]

        yield process, start


def stat_of(pid):
    """The fields of /proc/PID/stat, by their numbers in proc_pid_stat(5)."""
    return dict(enumerate(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split(), 3))


def parent_of(pid):
    return int(stat_of(pid)[4])


def is_gone(pid):
    try:
        return stat_of(pid)[3] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


def open_files(pid):
    return {os.path.realpath(fd) for fd in Path(f"/proc/{pid}/fd").iterdir()}


@pytest.mark.parametrize("is_rootless", [pytest.param(False, marks=pytest.mark.campaign), True])
def test_forked_clusters_are_independent_and_found_after_a_crash(home, is_rootless):
    prefix = as_user() if is_rootless else ()
    with (
        cluster(home / "clusters", "first", prefix) as first,
        cluster(home / "clusters", "second", prefix) as second,
        open_starter(first) as (starter, start),
    ):
        supervisor, other = start(first, "auto"), start(second)
        template = parent_of(supervisor)
        assert (parent_of(other), parent_of(template)) == (template, starter.pid)
        assert int(stat_of(supervisor)[6]) == supervisor, "it leads a session"
        zygote = first.status()["own"]["zygote"]["pid"]
        pids = [row["pid"] for row in first.status()["components"].values()]
        stack_start = 28
        for pid in (supervisor, zygote, *pids):
            assert stat_of(pid)[stack_start] == stat_of(template)[stack_start], "it ran no exec"
            assert os.path.realpath(sys.executable) not in open_files(pid)
            assert (str(first.layout.lock) in open_files(pid)) == (pid == supervisor)
        assert {supervisor, zygote, *pids} <= set(strays(first.layout))
        assert not {template, other} & set(strays(first.layout))
        keys = {(made.layout.pki / "ca.key").read_bytes() for made in (first, second)}
        assert len(keys) == 2

        os.kill(zygote, signal.SIGKILL)
        eventually(lambda: first.status()["own"]["zygote"]["pid"] != zygote and first.all_run())
        zygote = first.status()["own"]["zygote"]["pid"]
        assert b"SET_AFTER_THE_TEMPLATE=first\0" in Path(f"/proc/{zygote}/environ").read_bytes()

        os.kill(supervisor, signal.SIGKILL)
        first.must("down")
        second.write("unharmed")
        starter.kill()
        eventually(lambda: is_gone(template) and not second.layout.is_running())


def test_changed_code_retires_the_template_and_clusters_still_start(home):
    code = home / "code"
    for package in PACKAGES:
        ignore = shutil.ignore_patterns("*.pyc.*")  # bytecode that other tests are writing
        shutil.copytree(PROJECT / package, code / package, ignore=ignore)
    prefix = "env", f"PYTHONPATH={code}"
    with (
        cluster(home / "clusters", "before", prefix) as before,
        cluster(home / "clusters", "after", prefix) as after,
        open_starter(before) as (starter, start),
    ):
        template = parent_of(start(before))
        assert template != starter.pid
        with (code / "k8slite/apiserver/server.py").open("a") as file:
            file.write("# upgraded\n")
        assert parent_of(start(after)) == starter.pid
        eventually(lambda: is_gone(template))
        before.write("outlives-the-template")
