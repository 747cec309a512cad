"""A failing simulation says what went wrong in the user's program, and how to replay it."""

import logging
import os
import re
import subprocess
import sys

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.testing import ClusterConfig, run_cluster

SMALL = ClusterConfig(
    timings=None, raft_members=1, apiservers=1, schedulers=0, controller_managers=0, nodes=0
)

FAILING = """
import trio
from k8slite.testing import ClusterConfig
from k8slite.testing.fixtures import *

@pytest.fixture
def cluster_config():
    return ClusterConfig(timings=None, raft_members=1, apiservers=1, controller_managers=0, nodes=0)

async def operator(client, host):
    raise OSError("no luck")

async def test_it(cluster):
    cluster.run("operator", operator)
    await trio.sleep(1.5)
    assert cluster.world.seed == "wrong"
"""


async def operator(client, host):
    logging.getLogger("mine").warning("about to read %s", "missing")
    await client.get(CONFIG_MAPS, "missing", "default")


async def waits_in_vain(cluster):
    cluster.run("operator", operator)
    cluster.pause("apiserver-1", seconds=0.5)
    with trio.fail_after(3):
        await trio.sleep_forever()


def test_a_failure_shows_the_errors_of_the_program_and_the_replay(request, monkeypatch):
    monkeypatch.setenv("K8SLITE_SEED", "41")
    with pytest.raises(trio.TooSlowError) as caught:
        run_cluster(7, waits_in_vain, SMALL)
    (note,) = caught.value.__notes__
    assert re.search(r"operator was started \d times; its last errors:", note)
    assert "logged warning: about to read missing" in note
    assert re.search(r'ended with .*"missing" not found \(at test_explanation.py:\d+\)', note)
    assert "pause apiserver-1 for 500ms ends: paused apiserver-1" in note
    assert note.endswith(f"Replay: K8SLITE_SEED=41 pytest {request.node.nodeid}")
    assert not re.search(r"\b[0-9a-f]{8}\b", note)


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
def test_the_fixture_explains_a_failure_too(tmp_path):
    (tmp_path / "test_mine.py").write_text(f"import pytest\n{FAILING}")
    command = [sys.executable, "-m", "pytest", "-o", "trio_mode=true", "--show-capture=all"]
    environment = {**os.environ, "K8SLITE_SEED": "5"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert "assert 5 == 'wrong'" in done.stdout
    assert "ended with OSError: no luck (at test_mine.py:" in done.stdout
    assert "Replay: K8SLITE_SEED=5 pytest test_mine.py::test_it" in done.stdout
