"""A sample of refused requests: our statuses against those of kube-apiserver 1.36."""

from __future__ import annotations

import pytest

from tests.k8slite.apiserver.support import Session, config_map, pod

MAPS = "/api/v1/namespaces/default/configmaps"
CONTROLLERS = "/api/v1/namespaces/default/replicationcontrollers"


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "message"),
    [
        ("POST", MAPS, "{", 400, "the object provided is unrecognized (must be of type ConfigMap)"),
        (
            "POST",
            MAPS,
            {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "x"}},
            400,
            'Service in version "v1" cannot be handled as a ConfigMap',
        ),
        (
            "POST",
            MAPS,
            {"metadata": {"name": "x", "resourceVersion": "5"}},
            500,
            "resourceVersion should not be set on objects to be created",
        ),
        (
            "POST",
            MAPS,
            {"metadata": {"name": "x", "namespace": "other"}},
            400,
            "the namespace of the provided object does not match the namespace sent on the request",
        ),
        (
            "PUT",
            f"{MAPS}/a",
            config_map("b"),
            400,
            "the name of the object (b) does not match the name on the URL (a)",
        ),
        ("PUT", f"{MAPS}/missing", config_map("missing"), 404, 'configmaps "missing" not found'),
        (
            "POST",
            "/api/v1/namespaces/missing/configmaps",
            config_map("a"),
            404,
            'namespaces "missing" not found',
        ),
        ("POST", f"{MAPS}?dryRun=Some", config_map("d"), 422, "CreateOptions.meta.k8s.io"),
        (
            "POST",
            f"{MAPS}?fieldValidation=Strict",
            {**config_map("f"), "bananas": 1},
            400,
            'ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: '
            'unknown field "bananas"',
        ),
        (
            "POST",
            f"{MAPS}/a",
            config_map("a"),
            405,
            "the server does not allow this method on the requested resource",
        ),
        ("DELETE", "/api/v1/namespaces", None, 405, "the server does not allow this method"),
        ("DELETE", "/api/v1/configmaps", None, 405, "the server does not allow this method"),
        ("POST", "/api/v1/configmaps", config_map("b"), 405, "the server does not allow this"),
        ("GET", "/api/v1/configmaps/a", None, 404, "the server could not find the requested"),
        ("GET", "/api/v1/namespaces/default/nodes", None, 404, "the server could not find the"),
        *(
            (
                method,
                f"/api/v1/namespaces/default/{path}",
                {"metadata": {"name": path.split("/")[1], "namespace": "other"}, **body},
                400,
                "the namespace of the provided object does not match the namespace sent on the",
            )
            for method, path, body in (
                ("POST", "pods/a/eviction", {}),
                ("POST", "pods/a/binding", {"target": {"name": "n"}}),
                ("POST", "serviceaccounts/default/token", {}),
                ("PUT", "replicationcontrollers/a/scale", {}),
            )
        ),
        ("POST", "/api/v1/bindings", {}, 404, "the server could not find the requested resource"),
        (
            "DELETE",
            f"{MAPS}/a",
            {"preconditions": {"uid": "other"}},
            409,
            'Operation cannot be fulfilled on ConfigMap "a": the UID in the precondition',
        ),
    ],
)
async def test_refusals(
    session: Session, method: str, path: str, body: object, status: int, message: str
) -> None:
    await session.call("POST", MAPS, config_map("a"))
    template = pod("a")
    template["metadata"]["labels"] = {"a": "b"}
    spec = {"template": template, "selector": {"a": "b"}}
    made = await session.call("POST", CONTROLLERS, {"metadata": {"name": "a"}, "spec": spec})
    assert made[0] == 201
    got, answer = await session.call(method, path, body)
    assert got == status
    assert answer["message"].startswith(message)
