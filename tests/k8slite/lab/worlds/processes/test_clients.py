"""The programs of clients on this machine: nothing outlives them, and no output stalls them."""

import os
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest
import trio

from k8slite.cluster.state.layout import Layout
from k8slite.lab.workloads.application.program import Crash, Program, Stray
from k8slite.lab.workloads.application.protocol import Operation
from k8slite.lab.world import PodNetwork
from k8slite.lab.worlds.processes.client_places import ProcessLauncher
from raftkv.base.nursery import open_background
from tests.waiting import eventually

pytestmark = pytest.mark.slow

ADD = Operation("add", 7)
DAEMON = "(setsid sh -c 'trap \"\" TERM; echo $$ > new; mv new pid; exec sleep 600' &)"
ANSWER = 'read line; until test -e pid; do sleep 0.02; done; echo \'{"type": "ok"}\''


async def start(directory, nursery, *command):
    wanted = {"command": command, "directory": str(directory), "environment": {}, "layers": ()}
    launcher = ProcessLauncher(Layout(directory), SimpleNamespace(), os.environ, wanted)
    process = await launcher.start(PodNetwork("default/db-0", "uid", "node-1", ""), {})
    return Program(process, nursery)


def daemon_lives(directory):
    return os.path.exists(f"/proc/{int((directory / 'pid').read_text())}")


@pytest.mark.parametrize("crashes", [False, True])
async def test_the_children_of_a_client_end_with_it(tmp_path, crashes):
    async with open_background() as nursery:
        script = f"{DAEMON}; {ANSWER}; read line; echo broken >&2; kill -KILL 0"
        program = await start(tmp_path, nursery, "sh", "-c", script)
        try:
            assert (await program.ask(ADD, 120)).outcome == "ok"
            assert daemon_lives(tmp_path)
            if crashes:  # the daemon has its output, which must not look like silence
                with pytest.raises(Crash):
                    await program.ask(ADD, 120)
        finally:
            await program.stop()
    assert await trio.to_thread.run_sync(eventually, lambda: not daemon_lives(tmp_path))


RUNNER = f"""
import pathlib, trio
from {__name__} import DAEMON, start
async def main():
    async with trio.open_nursery() as nursery:
        await start(pathlib.Path({{!r}}), nursery, "sh", "-c", DAEMON + "; sleep 600")
trio.run(main)
"""


def test_no_client_outlives_a_killed_runner(tmp_path):
    with subprocess.Popen([sys.executable, "-c", RUNNER.format(str(tmp_path))]) as runner:
        try:
            assert eventually((tmp_path / "pid").exists)
        finally:
            runner.send_signal(signal.SIGKILL)
    assert eventually(lambda: not daemon_lives(tmp_path))


async def test_a_flood_of_errors_does_not_stall_a_client(tmp_path):
    (tmp_path / "pid").touch()
    async with open_background() as nursery:
        script = f"yes noise | head -c 1000000 >&2; {ANSWER}; read line"
        program = await start(tmp_path, nursery, "sh", "-c", script)
        try:
            assert (await program.ask(ADD, 120)).outcome == "ok"
            assert "noise" in program.errors
        finally:
            await program.stop()


async def test_a_program_that_does_not_exist_is_named(tmp_path):
    async with open_background() as nursery:
        program = await start(tmp_path, nursery, "./absent")
        try:
            with pytest.raises(Stray, match=r"cannot start \./absent: No such file"):
                await program.ask(ADD, 120)
        finally:
            await program.stop()
