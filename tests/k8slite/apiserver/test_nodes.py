"""The node authorizer: a kubelet may access itself and what its own pods refer to."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from k8slite.apiserver.config import StaticToken
from tests.k8slite.apiserver.support import TOKENS, Session, open_session, open_test_apiserver
from tests.k8slite.apiserver.test_certificates import request

NODE_USER = StaticToken("node-token", "system:node:n1", "", ("system:nodes",))
CORE, SHOP = "/api/v1", "/api/v1/namespaces/shop"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
SLICES = "/apis/resource.k8s.io/v1/resourceslices"
CSR = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
MERGE = "application/merge-patch+json"


def pod(name: str, node: str, **spec: Any) -> dict[str, Any]:
    containers = [{"name": "c", "image": "i"}]
    return {
        "metadata": {"name": name},
        "spec": {"nodeName": node, "containers": containers, **spec},
    }


def volume(name: str, **source: Any) -> dict[str, Any]:
    return {"name": name, **source}


VOLUMES = [
    volume("s", secret={"secretName": "mounted"}),
    volume("c", configMap={"name": "settings"}),
    volume("d", persistentVolumeClaim={"claimName": "data"}),
    volume("p", projected={"sources": [{"secret": {"name": "projected"}}]}),
]
ENV = [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "env", "key": "a"}}}]
CLAIM = {
    "accessModes": ["ReadWriteOnce"],
    "resources": {"requests": {"storage": "1Gi"}},
    "volumeName": "pv",
}
PV = {
    "capacity": {"storage": "1Gi"},
    "accessModes": ["ReadWriteOnce"],
    "claimRef": {"namespace": "shop", "name": "data"},
    "csi": {
        "driver": "d",
        "volumeHandle": "h",
        "nodeStageSecretRef": {"name": "stage", "namespace": "drivers"},
    },
}


@pytest.fixture
async def node() -> AsyncIterator[Session]:
    """A session of n1's kubelet. Pods on n1 and n2 refer to different objects."""
    async with (
        open_test_apiserver(tokens=(*TOKENS, NODE_USER)) as server,
        open_session(server) as admin,
        open_session(server, "node-token") as session,
    ):
        containers = [{"name": "c", "image": "i", "env": ENV}]
        other = [volume("s", secret={"secretName": "other"})]
        for path, body in (
            (f"{CORE}/namespaces", {"metadata": {"name": "shop"}}),
            (f"{SHOP}/serviceaccounts", {"metadata": {"name": "default"}}),
            (f"{SHOP}/serviceaccounts", {"metadata": {"name": "till"}}),
            *((f"{CORE}/nodes", {"metadata": {"name": name}}) for name in ("n1", "n2")),
            (f"{CORE}/persistentvolumes", {"metadata": {"name": "pv"}, "spec": PV}),
            (f"{SHOP}/persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": CLAIM}),
            (f"{SHOP}/pods", pod("mine", "n1", volumes=VOLUMES, containers=containers)),
            (f"{SHOP}/pods", pod("theirs", "n2", volumes=other, serviceAccountName="till")),
        ):
            status, answer = await admin.call("POST", path, body)
            assert status == 201, answer
        yield session


READS = [
    (f"{SHOP}/secrets/mounted", ""),
    (f"{SHOP}/secrets/env", ""),
    (f"{SHOP}/secrets/projected", ""),
    (f"{SHOP}/secrets?fieldSelector=metadata.name=mounted", ""),
    (f"{CORE}/namespaces/drivers/secrets/stage", ""),
    (f"{SHOP}/configmaps/settings", ""),
    (f"{SHOP}/persistentvolumeclaims/data", ""),
    (f"{CORE}/persistentvolumes/pv", ""),
    (f"{SHOP}/pods/mine", ""),
    (f"{CORE}/pods?fieldSelector=spec.nodeName=n1", ""),
    (f"{CORE}/nodes/n1", ""),
    (f"{CORE}/services", ""),
    (f"{SHOP}/secrets/other", "no relationship found between node 'n1' and this object"),
    (f"{SHOP}/secrets", "No Object name found"),
    (f"{CORE}/secrets", "can only read namespaced object of this type"),
    (f"{SHOP}/persistentvolumeclaims", "can only get individual resources of this type"),
    (f"{CORE}/persistentvolumes/another", "no relationship found"),
    (f"{SHOP}/pods/theirs", "no relationship found"),
    (f"{CORE}/pods", "can only list/watch pods with spec.nodeName field selector"),
    (f"{CORE}/pods?fieldSelector=spec.nodeName=n2", "can only list/watch pods with"),
    (f"{CORE}/nodes/n2", "node 'n1' cannot read 'n2', only its own Node object"),
    (f"{CORE}/nodes", "node 'n1' cannot read all nodes, only its own Node object"),
    (LEASES, "can only get, create, update, patch, or delete a node lease"),
    (SLICES, "with nodeName field selector"),
]


async def test_what_it_may_read(node: Session) -> None:
    for path, why in READS:
        status, answer = await node.call("GET", path)
        assert (status == 403) is bool(why), (path, answer)
        assert not why or why in answer["message"], path


def mirror(name: str, **changes: Any) -> dict[str, Any]:
    made = pod(name, "n1", **changes)
    made["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "x"}
    return made


def token(**bound: str) -> dict[str, Any]:
    return {
        "spec": {"audiences": [], "boundObjectRef": {"kind": "Pod", "apiVersion": "v1", **bound}}
    }


WRITES: list[tuple[str, str, Any, str]] = [
    ("POST", f"{SHOP}/pods", pod("new", "n1"), "can only create mirror pods"),
    ("POST", f"{SHOP}/pods", mirror("new"), "with an owner reference set to itself"),
    (
        "DELETE",
        f"{SHOP}/pods/theirs",
        None,
        "can only delete pods with spec.nodeName",
    ),
    ("PATCH", f"{SHOP}/pods/mine/status", {"status": {"phase": "Running"}}, ""),
    (
        "PATCH",
        f"{SHOP}/pods/theirs/status",
        {"status": {"phase": "Running"}},
        "can only update",
    ),
    ("PATCH", f"{CORE}/nodes/n1", {"metadata": {"labels": {"a": "b"}}}, ""),
    ("PATCH", f"{CORE}/nodes/n1", {"metadata": {"labels": {"kubernetes.io/os": "linux"}}}, ""),
    (
        "PATCH",
        f"{CORE}/nodes/n1",
        {"metadata": {"labels": {"node-role.kubernetes.io/master": ""}}},
        "is not allowed to modify labels: node-role.kubernetes.io/master",
    ),
    (
        "PATCH",
        f"{CORE}/nodes/n1",
        {"metadata": {"labels": {"x.node-restriction.kubernetes.io/a": ""}}},
        "is not allowed to modify labels",
    ),
    ("PATCH", f"{CORE}/nodes/n1", {"spec": {"taints": []}}, "is not allowed to modify taints"),
    ("PATCH", f"{CORE}/nodes/n2", {"spec": {}}, 'node "n1" is not allowed to modify node "n2"'),
    ("POST", LEASES, {"metadata": {"name": "n1"}}, ""),
    ("POST", LEASES, {"metadata": {"name": "n2"}}, "with the same name as the requesting node"),
    ("POST", f"{SHOP}/serviceaccounts/default/token", token(name="mine"), "binding without a uid"),
    ("POST", f"{SHOP}/serviceaccounts/default/token", {"spec": {}}, "not bound to a pod"),
    ("POST", f"{SHOP}/serviceaccounts/till/token", token(name="theirs"), "no relationship found"),
    ("PATCH", f"{SHOP}/persistentvolumeclaims/data/status", {"status": {"conditions": []}}, ""),
    (
        "PATCH",
        f"{SHOP}/persistentvolumeclaims/data/status",
        {"status": {"phase": "Lost"}},
        "is not allowed to update fields other than",
    ),
    ("POST", CSR, request("a", "kubernetes.io/kubelet-serving"), "with CN=system:node:n1"),
]


async def test_what_it_may_write(node: Session) -> None:
    for method, path, body, why in WRITES:
        kind = MERGE if method == "PATCH" else "application/json"
        status, answer = await node.call(method, path, body, content_type=kind)
        assert (status == 403) is bool(why), (method, path, answer)
        assert not why or why in answer["message"], (method, path, answer)


async def test_its_pods_are_known_as_they_come_and_go(node: Session) -> None:
    path = f"{SHOP}/secrets/late"
    assert (await node.call("GET", path))[0] == 403
    late = pod("late", "n1", volumes=[volume("s", secret={"secretName": "late"})])
    assert (await node.call("POST", f"{SHOP}/pods", late, token="admin-token"))[0] == 201
    assert (await node.call("GET", path))[0] == 404
    gone = f"{SHOP}/pods/late?gracePeriodSeconds=0"
    assert (await node.call("DELETE", gone, token="admin-token"))[0] == 200
    assert (await node.call("GET", path))[0] == 403


async def test_access_moves_with_a_pod_that_is_replaced_elsewhere() -> None:
    """As the pod of a StatefulSet is, under the same name."""
    home = f"{CORE}/namespaces/default"
    async with (
        open_test_apiserver(tokens=(*TOKENS, NODE_USER)) as server,
        open_session(server) as admin,
        open_session(server, "node-token") as kubelet,
    ):
        await admin.call("POST", f"{home}/serviceaccounts", {"metadata": {"name": "default"}})
        await admin.call("POST", f"{home}/secrets", {"metadata": {"name": "mounted"}})
        for name, wanted in (("n1", 200), ("n2", 403), ("n1", 200)):
            await admin.call("POST", f"{home}/pods", pod("db-0", name, volumes=VOLUMES))
            assert (await admin.call("GET", f"{home}/pods/db-0"))[0] == 200
            assert (await kubelet.call("GET", f"{home}/secrets/mounted"))[0] == wanted
            await admin.call("DELETE", f"{home}/pods/db-0?gracePeriodSeconds=0")
