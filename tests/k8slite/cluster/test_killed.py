"""`k8slite up` killed at random moments; `down` must then clean up completely.

The test searches for leftovers without the product's code: anything that contains the name of the
cluster's network or of its directory.
"""

from __future__ import annotations

import contextlib
import os
import random
import signal
import subprocess
import time
from pathlib import Path
from typing import Final

import pytest

from k8slite.cluster.control_socket.control import NotRunning
from tests.k8slite.cluster.real import Cluster, cluster
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.campaign,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.tool("runc"),
    pytest.mark.tool("iptables-restore"),
]

MOMENTS: Final = 10
OCI: Final = ("--fast", "--runtime", "oci", "--control-planes", "1", "--nodes", "1")
CGROUPS: Final = Path("/sys/fs/cgroup")


def traces(*names: str) -> list[str]:
    """Whatever contains one of the names (a directory and a network).

    Processes, mounts, routes, namespaces, interfaces, control groups and firewall rules of the
    host.
    """
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            process = Path("/proc", pid)
            words = (process / "environ").read_bytes() + (process / "cmdline").read_bytes()
            state = (process / "stat").read_text().rpartition(")")[2].split()[0]
            if int(pid) != os.getpid() and state != "Z":
                found += [f"process {pid}" for name in names if name.encode() in words]
    for path in ("/proc/self/mountinfo", "/proc/net/route"):
        found += [
            f"{path}: {line}"
            for line in Path(path).read_text().splitlines()
            if any(name in line for name in names)
        ]
    for folder in filter(os.path.isdir, ("/run/netns", "/sys/class/net")):
        found += [f"{folder}/{each}" for each in os.listdir(folder) if names[1] in each]
    for top, folders, _ in os.walk(CGROUPS):
        found += [f"cgroup {top}/{each}" for each in folders if any(name in each for name in names)]
    rules = subprocess.run(["iptables-save"], capture_output=True, text=True, check=True).stdout
    return found + [line for line in rules.splitlines() if any(name in line for name in names)]


def is_ready(made: Cluster) -> bool:
    try:
        return made.status()["ready_seconds"] is not None
    except NotRunning:
        return False


def victims(made: Cluster, up: int, rng: random.Random) -> list[int]:
    """The processes to kill: `up`, its supervisor, the zygote, or all as in a power failure."""
    with contextlib.suppress(OSError, ValueError):
        supervisor = int(made.layout.lock.read_text())
        children = Path(f"/proc/{supervisor}/task/{supervisor}/children").read_text().split()
        return rng.choice([[up], [supervisor], [up, supervisor, *map(int, children)]])
    return [up]


def test_down_leaves_nothing_whenever_up_was_killed(tmp_path: Path) -> None:
    seed = random.SystemRandom().getrandbits(32)
    print(f"seed {seed}")
    rng = random.Random(seed)
    container = {"name": "main", "image": "busybox", "command": ["sleep", "1000"]}
    for moment in range(MOMENTS):
        name = f"kill-{moment}"
        with cluster(tmp_path / "home", name) as made:
            with made.popen("up", *OCI) as up:
                if moment % 2:  # during the work, while pods are starting
                    eventually(lambda: is_ready(made), explain=made.logs)
                    made.must("chaos", "drop", "node-1", "--percent", "2")
                    for number in range(3):
                        pod = {
                            "metadata": {"name": f"p{number}"},
                            "spec": {"containers": [container]},
                        }
                        made.get("/api/v1/namespaces/default/pods", pod)
                time.sleep(rng.uniform(0.0, 2.0))
                for pid in victims(made, up.pid, rng):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
                up.kill()
                up.communicate(timeout=60)
            network = made.layout.network(name)
            if made.layout.is_ours():
                made.must("down")
            assert traces(str(made.layout.root), network) == [], f"moment {moment}"
    assert not (tmp_path / "home").exists()
