"""Access reviews that cannot be evaluated."""

from __future__ import annotations

from typing import Any

import pytest

from tests.k8slite.apiserver.support import Session

GROUP = "/apis/authorization.k8s.io/v1"
SELF, OTHERS = f"{GROUP}/selfsubjectaccessreviews", f"{GROUP}/subjectaccessreviews"
LOCAL = f"{GROUP}/namespaces/default/localsubjectaccessreviews"
PODS = {"verb": "list", "resource": "pods", "namespace": "default"}
HEALTH = {"verb": "get", "path": "/healthz"}


@pytest.mark.parametrize(
    ("path", "spec", "why"),
    [
        (SELF, {"resourceAttributes": PODS}, ""),
        (SELF, {}, "spec.resourceAttributes: Invalid value: null: exactly one of"),
        (SELF, {"resourceAttributes": PODS, "nonResourceAttributes": HEALTH}, "in combination"),
        (OTHERS, {"resourceAttributes": PODS, "groups": ["a"]}, ""),
        (OTHERS, {"nonResourceAttributes": HEALTH}, "at least one of user or group"),
        (LOCAL, {"resourceAttributes": PODS, "user": "a"}, ""),
        (LOCAL, {"resourceAttributes": {"verb": "get"}, "user": "a"}, "must match metadata.name"),
        (LOCAL, {"nonResourceAttributes": HEALTH, "user": "a"}, "disallowed on this kind of"),
    ],
)
async def test_what_is_asked(session: Session, path: str, spec: Any, why: str) -> None:
    status, answer = await session.call("POST", path, {"spec": spec})
    assert status == (422 if why else 201), answer
    assert why in answer.get("message", "")


async def test_reviews_have_no_name(session: Session) -> None:
    body = {"metadata": {"name": "a"}, "spec": {"resourceAttributes": PODS}}
    status, answer = await session.call("POST", SELF, body)
    assert (status, answer["details"]["causes"][0]["field"]) == (422, "metadata")
