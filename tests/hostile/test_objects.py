"""Objects that the API server accepts must not harm the components that read them."""

from __future__ import annotations

import re

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.api.meta import name
from k8slite.testing import ClusterConfig, SimCluster, run_cluster
from tests.hostile.assault import cases, simulate

pytestmark = [pytest.mark.long, pytest.mark.simulated]


def test_a_name_cannot_add_a_request_of_the_garbage_collector() -> None:
    """It looks up owners with an administrator's rights, and nothing validates their names."""
    smuggled = "x HTTP/1.1\r\nHost: x\r\n\r\nDELETE /api/v1/namespaces/kube-system/configmaps/prey"

    async def scenario(cluster: SimCluster) -> None:
        api = cluster.client()
        await api.create(CONFIG_MAPS, {"metadata": {"name": "prey", "namespace": "kube-system"}})
        for number, owner in enumerate((smuggled, "x/proxy", "..", "?watch=1", "名")):
            owners = [{"apiVersion": "v1", "kind": "Service", "name": owner, "uid": f"u{number}"}]
            metadata = {"name": f"bait-{number}", "namespace": "default", "ownerReferences": owners}
            await api.create(CONFIG_MAPS, {"metadata": metadata})
            await trio.sleep(5)
            left = [name(each) for each in (await api.list(CONFIG_MAPS)).items]
            assert "prey" in left
            assert metadata["name"] not in left, "its owner does not exist"

    run_cluster(1, scenario, ClusterConfig(timings=None))


def test_times_at_the_ends_of_the_calendar() -> None:
    """A sample of `python -m tests.hostile`."""
    pattern = r"CronJob\.status\.last|Pod\.spec\.(terminationGrace|activeDeadline)"
    assert simulate([case for case in cases() if re.match(pattern, case.title)]) >= 8


def test_annotations_that_components_read() -> None:
    """Another sample. "²" passes `str.isdigit`, but not `int`."""
    chosen = [
        case
        for case in cases()
        if re.match(r"(Deployment|ReplicaSet|Job)\.metadata\.annotations\.known", case.title)
        and "²" in case.obj["metadata"]["annotations"].values()
    ]
    assert simulate(chosen) >= 15


def test_two_billion_pods_are_not_planned_at_once() -> None:
    pattern = r"Job\.spec\.(parallelism|completions)|StatefulSet\.spec\.replicas"
    assert simulate([case for case in cases() if re.match(pattern, case.title)]) >= 10
