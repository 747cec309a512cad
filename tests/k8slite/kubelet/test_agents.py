"""The node's own programs as pods: correct status, and deleted mirror pods are restored."""

from __future__ import annotations

from pathlib import Path

import trio
from trio.testing import MockClock

from k8slite.api.kinds import PODS
from k8slite.kubelet.node.agent_records import announce, withdraw
from k8slite.kubelet.pods import is_mirror
from k8slite.kubelet.runtime.local.records import read_json, start_time, write_json
from tests.k8slite.kubelet.world import Node, open_fake_node

KEY = "kube-system/kube-proxy-node-1"


def become(file: Path, process: trio.Process) -> None:
    """Make the file announce this process."""
    life = {"pid": process.pid, "start": start_time(process.pid)}
    write_json(file, {**read_json(file), **life})


def told(node: Node) -> tuple[str, bool, int]:
    [status] = node.status(KEY)["containerStatuses"]
    [state] = status["state"]
    return state, status["ready"], status["restartCount"]


async def test_a_program_is_shown_as_it_is(autojump_clock: MockClock, tmp_path: Path) -> None:
    fields = {"root_dir": str(tmp_path), "static_pod_path": str(tmp_path / "manifests")}
    async with open_fake_node(**fields) as (node, _):
        assert node.api.all(PODS) == []
        for _ in range(2):  # a second announcement of the same process is no restart
            announce(tmp_path, "kube-proxy", tmp_path / "proxy.log")
        await node.until(lambda: told(node) == ("running", True, 0))
        mirror = node.api.read(PODS, KEY)
        assert is_mirror(mirror)
        assert mirror["metadata"]["labels"]["k8s-app"] == "kube-proxy"
        assert node.status(KEY)["phase"] == "Running"

        node.api.end(KEY, 0)
        await node.until(
            lambda: node.api.read(PODS, KEY)["metadata"]["uid"] != mirror["metadata"]["uid"]
        )
        await node.until(lambda: told(node) == ("running", True, 0))

        file = tmp_path / "agents" / "kube-proxy.json"
        process = await trio.lowlevel.open_process(["sleep", "60"])
        try:
            become(file, process)
            await node.until(
                lambda: "terminated" in node.status(KEY)["containerStatuses"][0]["lastState"]
            )
            assert node.condition("Ready", KEY) == "True"
        finally:
            process.kill()
            await process.wait()
        await node.until(lambda: told(node) == ("terminated", False, 0))
        assert node.condition("Ready", KEY) == "False"

        announce(tmp_path, "kube-proxy", tmp_path / "proxy.log")
        assert read_json(file)["restarts"] == 1


async def test_a_withdrawn_program_has_no_pod(autojump_clock: MockClock, tmp_path: Path) -> None:
    fields = {"root_dir": str(tmp_path), "static_pod_path": str(tmp_path / "manifests")}
    async with open_fake_node(**fields) as (node, _):
        for _ in range(2):
            announce(tmp_path, "kube-proxy", tmp_path / "proxy.log")
            await node.until(lambda: told(node) == ("running", True, 0))
            withdraw(tmp_path, "kube-proxy")
            await node.until(lambda: node.api.all(PODS) == [])
