"""Admission of pods: secrets, priority and runtime classes."""

from __future__ import annotations

from typing import Any

import pytest

from tests.k8slite.apiserver.support import Session

CORE = "/api/v1/namespaces/default"
PRIORITIES = "/apis/scheduling.k8s.io/v1/priorityclasses"
RUNTIMES = "/apis/node.k8s.io/v1/runtimeclasses"
MERGE = "application/merge-patch+json"
MIRROR = {"annotations": {"kubernetes.io/config.mirror": "a"}}
STRICT = {"annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}


def pod(metadata: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    body = {"containers": [{"name": "c", "image": "i"}], **spec}
    return {"metadata": {"name": "p", **(metadata or {})}, "spec": body}


def using(secret: str, **spec: Any) -> dict[str, Any]:
    volume = {"name": "v", "secret": {"secretName": secret}}
    return pod(serviceAccountName="strict", volumes=[volume], **spec)


def reading(field: str, name: str) -> dict[str, Any]:
    one = {"name": "E", "valueFrom": {"secretKeyRef": {"name": name, "key": "k"}}}
    sources = {"env": [one]} if field == "env" else {"envFrom": [{"secretRef": {"name": name}}]}
    return {"name": "c", "image": "i", **sources}


NOT_LISTED = "is not allowed because service account strict does not reference that"


@pytest.mark.parametrize(
    ("body", "why"),
    [
        (
            pod(MIRROR, nodeName="n", serviceAccountName="default"),
            "a mirror pod may not reference service accounts",
        ),
        (
            pod(MIRROR, nodeName="n", imagePullSecrets=[{"name": "s"}]),
            "a mirror pod may not reference secrets",
        ),
        (pod(MIRROR, nodeName="n"), ""),
        (using("own"), ""),
        (using("other"), f'volume with secret.secretName="other" {NOT_LISTED} secret'),
        (
            using("own", containers=[reading("env", "other")]),
            f'container c with envVar E referencing secret.secretName="other" {NOT_LISTED} secret',
        ),
        (
            using("own", initContainers=[{**reading("envFrom", "other"), "name": "i"}]),
            "init container i with envFrom referencing "
            f'secret.secretName="other" {NOT_LISTED} secret',
        ),
        (
            using("own", imagePullSecrets=[{"name": "pull"}, {"name": "own"}]),
            f'imagePullSecrets[1].name="own" {NOT_LISTED} imagePullSecret',
        ),
        (
            pod(runtimeClassName="heavy", overhead={"cpu": "1"}),
            "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
        ),
        (pod(runtimeClassName="heavy", overhead={"cpu": "500m"}), ""),
        (
            pod(runtimeClassName="light", overhead={"cpu": "1"}),
            "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        ),
        (
            pod(runtimeClassName="light", nodeSelector={"a": "c"}),
            "conflict: runtimeClass.scheduling.nodeSelector[a] = b; pod.spec.nodeSelector[a] = c",
        ),
    ],
)
async def test_pods(session: Session, body: dict[str, Any], why: str) -> None:
    account = {
        "metadata": {"name": "strict", **STRICT},
        "secrets": [{"name": "own"}],
        "imagePullSecrets": [{"name": "pull"}],
    }
    heavy = {
        "metadata": {"name": "heavy"},
        "handler": "h",
        "overhead": {"podFixed": {"cpu": "0.5"}},
    }
    light = {"metadata": {"name": "light"}, "handler": "h"}
    light["scheduling"] = {"nodeSelector": {"a": "b"}}
    for path, given in (
        (f"{CORE}/serviceaccounts", account),
        (RUNTIMES, heavy),
        (RUNTIMES, light),
    ):
        assert (await session.call("POST", path, given))[0] == 201
    status, answer = await session.call("POST", f"{CORE}/pods", body)
    if why:
        assert (status, answer["message"]) == (403, f'pods "p" is forbidden: {why}')
    else:
        assert status == 201, answer


async def test_ephemeral_containers_use_listed_secrets(session: Session) -> None:
    account = {"metadata": {"name": "strict", **STRICT}, "secrets": [{"name": "own"}]}
    assert (await session.call("POST", f"{CORE}/serviceaccounts", account))[0] == 201
    assert (await session.call("POST", f"{CORE}/pods", using("own")))[0] == 201
    for secret, code in (("other", 403), ("own", 200)):
        body = {"spec": {"ephemeralContainers": [{**reading("env", secret), "name": "e"}]}}
        path = f"{CORE}/pods/p/ephemeralcontainers"
        status, answer = await session.call("PATCH", path, body, content_type=MERGE)
        assert status == code, answer


async def test_one_priority_class_is_the_default(session: Session) -> None:
    def named(name: str, **more: Any) -> dict[str, Any]:
        return {"metadata": {"name": name}, "value": 5, **more}

    assert (await session.call("POST", PRIORITIES, named("a", globalDefault=True)))[0] == 201
    assert (await session.call("POST", PRIORITIES, named("b")))[0] == 201
    status, refused = await session.call("POST", PRIORITIES, named("c", globalDefault=True))
    assert (status, refused["message"]) == (
        403,
        'priorityclasses.scheduling.k8s.io "c" is forbidden: PriorityClass a is already marked as '
        "default. Only one default can exist",
    )
    for name, default, code in (("b", True, 403), ("a", True, 200), ("a", False, 200)):
        change = {"globalDefault": default, "description": "d"}
        path = f"{PRIORITIES}/{name}"
        assert (await session.call("PATCH", path, change, content_type=MERGE))[0] == code
    change = {"globalDefault": True}
    assert (await session.call("PATCH", f"{PRIORITIES}/b", change, content_type=MERGE))[0] == 200
