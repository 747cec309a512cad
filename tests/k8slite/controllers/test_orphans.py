"""What `kubectl delete --cascade=orphan` leaves behind does not block its successors."""

import pytest
import trio

from k8slite.api.kinds import CONTROLLER_REVISIONS, DAEMON_SETS, NODES, PODS, STATEFUL_SETS
from k8slite.api.meta import controller_of, key, uid
from k8slite.controllers.jobs.job_counting import TRACKING
from tests.k8slite.controllers.objects import TEMPLATE, meta_of, node
from tests.k8slite.controllers.world import open_cluster


@pytest.mark.parametrize("kind", [DAEMON_SETS, STATEFUL_SETS], ids=lambda kind: kind.kind)
async def test_a_recreated_workload_adopts_its_revision_and_creates_pods(kind, autojump_clock):
    def workload(own_uid):
        selector = {"matchLabels": TEMPLATE["metadata"]["labels"]}
        spec = {"replicas": 1, "selector": selector, "template": TEMPLATE}
        return {"metadata": meta_of("web", generation=1, uid=own_uid), "spec": spec}

    async with open_cluster(f"{kind.kind.lower()}-controller") as cluster:
        api = cluster.api
        api.add(NODES, node("a"))
        api.add(kind, workload("first"))
        await trio.sleep(10)
        (revision,), (pod,) = api.all(CONTROLLER_REVISIONS), api.all(PODS)
        api.remove(kind, "n/web")
        api.remove(PODS, key(pod))
        api.change(
            CONTROLLER_REVISIONS, key(revision), lambda o: o["metadata"].pop("ownerReferences")
        )
        api.add(kind, workload("second"))
        await trio.sleep(10)
        (adopted,), (pod,) = api.all(CONTROLLER_REVISIONS), api.all(PODS)
        assert uid(adopted) == uid(revision)
        assert controller_of(adopted)["uid"] == controller_of(pod)["uid"] == "second"


async def test_a_pod_without_its_job_loses_the_tracking_finalizer(autojump_clock):
    async with open_cluster("job-controller") as cluster:
        metadata = meta_of("orphan", finalizers=[TRACKING, "example.com/other"])
        cluster.api.add(PODS, {"metadata": metadata, "spec": TEMPLATE["spec"]})
        await trio.sleep(10)
        assert cluster.api.read(PODS, "n/orphan")["metadata"]["finalizers"] == ["example.com/other"]
