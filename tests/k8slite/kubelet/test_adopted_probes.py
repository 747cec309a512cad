"""A restarted kubelet keeps the probe results of running containers."""

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import get_condition
from k8slite.kubelet.runtime.fake import open_fake_runtime
from tests.k8slite.client.world import MemoryHost
from tests.k8slite.kubelet.world import container, open_node, pod

PROBE = {"exec": {"command": ["true"]}, "periodSeconds": 5, "failureThreshold": 3}


def unchanged(saved):
    pass


def marked_unready(saved):
    get_condition(saved, "Ready")["status"] = "False"


def of_another_container(saved):
    saved["status"]["containerStatuses"][0]["containerID"] = "fake://other"


@pytest.mark.parametrize(
    ("change", "started", "ready"),
    [(unchanged, True, True), (marked_unready, True, False), (of_another_container, False, False)],
)
async def test_saved_results_hold_until_probes_fail(change, started, ready, autojump_clock):
    async def failing(container_id, kind):
        return False

    host = MemoryHost()
    async with open_fake_runtime(host) as runtime:
        async with open_node(runtime, host=host) as node:
            probed = container(startupProbe=PROBE, readinessProbe=PROBE)
            node.api.add(PODS, pod(containers=[probed]))
            await node.until(lambda: node.condition("Ready") == "True")
        node.api.change(PODS, "default/p", change)
        runtime.probe = failing
        async with open_node(runtime, host=host, api=node.api) as node:
            await trio.sleep(8)
            [status] = node.status()["containerStatuses"]
            assert (status["started"], status["ready"]) == (started, ready)
            await trio.sleep(60)
            [status] = node.status()["containerStatuses"]
            assert (status["restartCount"] == 0, status["ready"]) == (started, False)
