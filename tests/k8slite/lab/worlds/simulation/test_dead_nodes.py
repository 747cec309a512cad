"""A simulated node that dies tells its peers nothing."""

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.lab.faults.vocabulary import make_fault
from k8slite.lab.worlds.simulation.cluster import run_cluster
from k8slite.lab.worlds.simulation.config import ClusterConfig
from k8slite.lab.worlds.simulation.world import SimWorld
from raftkv.base.host import Address


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("kind", ["kill", "power-loss"])
def test_a_connection_to_its_pod_stays_silent_also_after_its_return(kind):
    async def main(cluster):
        spec = {"nodeName": "node-2", "containers": [{"name": "c", "image": "x"}]}
        await trio.sleep(2)
        async with SimWorld(cluster).open_api() as client:
            await client.create(
                PODS, {"metadata": {"name": "a"}, "spec": spec}, namespace="default"
            )
            await trio.sleep(2)
            ip = (await client.get(PODS, "a", "default"))["status"]["podIP"]
        async with await cluster.host("node-1").net.open_stream(Address(ip, 80)) as stream:
            await trio.sleep(1)
            cluster.begin_fault(make_fault(kind, target="node-2", seconds=2), 0)
            with pytest.raises(trio.TooSlowError), trio.fail_after(6):
                await stream.receive_some()

    run_cluster(0, main, ClusterConfig.like_up(control_planes=1, nodes=2))
