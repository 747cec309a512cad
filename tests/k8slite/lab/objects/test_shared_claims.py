"""A rollout with a ReadWriteOnce volume was lucky unless its manifest makes it safe."""

from types import SimpleNamespace

import pytest

from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.controllers.storage.volume_snapshots import NAME, PROVISIONED_BY
from k8slite.lab.objects.shared_claims import HOSTNAME, REQUIRED, claim_shared_by_luck
from k8slite.lab.targets.pods import PodInfo

ZONE = "topology.kubernetes.io/zone"
ATTACHED = {PROVISIONED_BY: NAME, ATTACHED_TO: "a"}


async def examine(spec=(), strategy=(), mode="ReadWriteOnce", annotations=ATTACHED, new_node="a"):
    async def get(kind, *name):
        fields = {"volumeName": "pv", "accessModes": [mode]}
        return {"metadata": {"annotations": annotations}, "spec": fields}

    async def list_nodes(kind):
        labels = ({HOSTNAME: name, ZONE: name, "pool": "web"} for name in "ab")
        return SimpleNamespace(items=[{"metadata": {"labels": own}} for own in labels])

    template = {"spec": dict(spec, volumes=[{"persistentVolumeClaim": {"claimName": "data"}}])}
    strategy = {"type": "RollingUpdate", **dict(strategy)}
    fields = {"replicas": 1, "template": template, "strategy": strategy}
    workload = {"kind": "Deployment", "metadata": {"namespace": "default"}, "spec": fields}
    pods = [PodInfo("default", "web", node, obj=template) for node in ("a", new_node)]
    return await claim_shared_by_luck(workload, pods, SimpleNamespace(get=get, list=list_nodes))


@pytest.mark.parametrize("selector", [{}, {ZONE: "a"}, {"pool": "web"}])
async def test_a_zone_with_one_node_does_not_make_a_rollout_safe(selector):
    assert await examine({"nodeSelector": selector}) == ("data", "a", True)


async def test_a_cluster_whose_nodes_share_volumes_enforces_nothing():
    assert await examine(annotations={PROVISIONED_BY: NAME}) == ("data", "a", False)


@pytest.mark.parametrize(
    "options",
    [
        {"spec": {"nodeSelector": {HOSTNAME: "a"}}},
        {"spec": {"affinity": {"podAffinity": {REQUIRED: [{"topologyKey": HOSTNAME}]}}}},
        {"strategy": {"type": "Recreate"}},
        {"strategy": {"rollingUpdate": {"maxUnavailable": 1}}},
        {"mode": "ReadWriteMany"},
        {"annotations": {}},
        {"new_node": "b"},
    ],
)
async def test_a_rollout_that_does_not_depend_on_the_scheduler_is_not_reported(options):
    assert await examine(**options) is None
