"""pods/ephemeralcontainers and pods/resize change only their part of a pod, with validation."""

from __future__ import annotations

from typing import Any

import pytest

from tests.k8slite.apiserver.support import open_session, open_test_apiserver

POD = "/api/v1/namespaces/default/pods/p"
MERGE = "application/strategic-merge-patch+json"


def pod() -> dict[str, Any]:
    resources = {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"cpu": "200m"}}
    container = {"name": "c", "image": "i", "resources": resources}
    return {"metadata": {"name": "p"}, "spec": {"containers": [container]}}


async def test_ephemeral_containers_are_checked_and_only_added() -> None:
    async with open_test_apiserver() as server, open_session(server) as session:
        await session.call("POST", "/api/v1/namespaces/default/pods", pod())
        path = f"{POD}/ephemeralcontainers"

        async def patch(*containers: dict[str, Any]) -> tuple[int, Any]:
            body = {"spec": {"ephemeralContainers": list(containers)}}
            return await session.call("PATCH", path, body, content_type=MERGE)

        status, answer = await patch({"name": "d", "image": "i", "resources": {}, "ports": []})
        assert status == 422, "Go tells an empty list from none"
        status, answer = await patch({"name": "d", "image": "i", "resources": {}})
        assert status == 200
        assert answer["spec"]["ephemeralContainers"][0]["imagePullPolicy"] == "Always"
        assert answer["metadata"]["managedFields"][-1]["subresource"] == "ephemeralcontainers"
        status, answer = await patch({"name": "Bad_Name!"})
        assert status == 422
        fields = {cause["field"] for cause in answer["details"]["causes"]}
        assert fields == {f"spec.ephemeralContainers[0].{f}" for f in ("name", "image")}
        status, answer = await patch({"name": "d", "image": "other"})
        assert (status, answer["message"].partition("\n")[0]) == (
            422,
            'Pod "p" is invalid: spec.ephemeralContainers: Forbidden: existing ephemeral '
            'containers "d" may not be changed',
        )


@pytest.mark.parametrize(
    ("resources", "message"),
    [
        ({"requests": {"cpu": "150m"}}, ""),
        ({"requests": {"cpu": "300m"}}, "must be less than or equal to cpu limit of 200m"),
        ({"requests": {"cpu": "x"}}, "quantities must match the regular expression"),
        ({"limits": {"memory": "64Mi"}, "requests": {"cpu": "200m"}}, "QOS Class may not change"),
        ({"limits": None}, "resource limits cannot be removed"),
        ({"limits": {"example.org/g": "1"}}, "only cpu and memory resources are mutable"),
    ],
)
async def test_resize(resources: dict[str, Any], message: str) -> None:
    async with open_test_apiserver() as server, open_session(server) as session:
        await session.call("POST", "/api/v1/namespaces/default/pods", pod())
        body = {"spec": {"containers": [{"name": "c", "resources": resources}]}}
        status, answer = await session.call("PATCH", f"{POD}/resize", body, content_type=MERGE)
        if message:
            assert (status, message in answer["message"]) in ((422, True), (400, True)), answer
        else:
            assert status == 200
            assert answer["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "150m"
            assert answer["metadata"]["generation"] == 2


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        ({"cpu": "1", "memory": "128Mi"}, ""),
        ({"cpu": "1", "memory": None}, "resource limits cannot be removed"),
        ({"cpu": "100m", "memory": "128Mi"}, "must be less than or equal to pod limits of 100m"),
    ],
)
async def test_resize_of_a_pod_as_a_whole(limits: dict[str, Any], message: str) -> None:
    made = pod()
    made["spec"]["resources"] = {"limits": {"cpu": "500m", "memory": "96Mi"}}
    async with open_test_apiserver() as server, open_session(server) as session:
        status, answer = await session.call("POST", "/api/v1/namespaces/default/pods", made)
        assert status == 201, answer
        body = {"spec": {"resources": {"limits": limits}}}
        status, answer = await session.call("PATCH", f"{POD}/resize", body, content_type=MERGE)
        assert (status, message in answer.get("message", "")) == (422 if message else 200, True)
        if not message:
            assert answer["spec"]["resources"]["limits"] == limits


@pytest.mark.parametrize(
    ("requests", "system", "cause"),
    [
        ({"cpu": "150m", "memory": "1Gi"}, "linux", None),
        ({"cpu": "151m"}, "linux", "NodeCapacity"),
        ({"memory": "2Gi"}, "linux", "NodeCapacity"),
        ({"cpu": "150m"}, "windows", "UnsupportedPlatform"),
    ],
)
async def test_a_resize_that_the_node_can_never_grant_is_forbidden(requests, system, cause):
    node = {
        "metadata": {"name": "n", "labels": {"kubernetes.io/os": system}},
        "status": {"allocatable": {"cpu": "150m", "memory": "1Gi"}},
    }
    bound = pod()
    bound["spec"]["nodeName"] = "n"
    body = {"spec": {"containers": [{"name": "c", "resources": {"requests": requests}}]}}
    async with open_test_apiserver() as server, open_session(server) as session:
        await session.call("POST", "/api/v1/nodes", node)
        await session.call("POST", "/api/v1/namespaces/default/pods", bound)
        status, answer = await session.call("PATCH", f"{POD}/resize", body, content_type=MERGE)
    causes = answer.get("details", {}).get("causes")
    assert (status, causes) == ((403, [{"reason": cause}]) if cause else (200, None))
