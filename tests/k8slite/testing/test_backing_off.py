"""Controllers whose pods are refused try again ever more slowly."""

from __future__ import annotations

import pytest
import trio

from k8slite.api.kinds import EVENTS, KIND, RESOURCE_QUOTAS
from k8slite.testing import ClusterConfig, SimCluster, run_cluster


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "resource", ["deployments.apps", "daemonsets.apps", "statefulsets.apps", "jobs.batch"]
)
def test_a_full_quota_causes_no_stream_of_writes(resource: str) -> None:
    """Each refusal names another pod. Copying it to the status would trigger the next attempt."""
    kind, labels = KIND[resource], {"app": "a"}
    metadata = {"name": "a", "namespace": "default"}
    pod = {"containers": [{"name": "c", "image": "i"}]}
    spec = {"selector": {"matchLabels": labels}}
    if kind.kind == "Job":
        spec, pod["restartPolicy"] = {}, "Never"
    spec["template"] = {"metadata": {"labels": labels}, "spec": pod}

    async def scenario(cluster: SimCluster) -> None:
        client = cluster.client()
        await client.create(RESOURCE_QUOTAS, {"metadata": metadata, "spec": {"hard": {"pods": 0}}})
        await trio.sleep(20)
        await client.create(kind, {"metadata": metadata, "spec": spec})
        await trio.sleep(3)
        before = await client.get(kind, "a", "default")
        await trio.sleep(3)
        assert await client.get(kind, "a", "default") == before
        assert before["metadata"]["generation"] == 1
        assert "exceeded quota" in str(await client.list(EVENTS, "default"))

    run_cluster(1, scenario, ClusterConfig(timings=None))
