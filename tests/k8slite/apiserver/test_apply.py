"""Server-side apply over HTTP: creation, conflicts, force, and giving up fields."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from k8slite.apiserver import Apiserver
from tests.k8slite.apiserver.support import Session, config_map

MAPS = "/api/v1/namespaces/default/configmaps"
APPLY = "application/apply-patch+yaml"


async def apply(
    session: Session, manager: str, data: dict[str, str], force: bool = False
) -> tuple[int, Any]:
    body = yaml.safe_dump(config_map("a", **data))
    query = f"fieldManager={manager}" + ("&force=true" if force else "")
    return await session.call("PATCH", f"{MAPS}/a?{query}", body, content_type=APPLY)


async def test_appliers_share_conflict_and_give_up(session: Session) -> None:
    status, made = await apply(session, "one", {"k": "1", "j": "1"})
    assert (status, made["data"]) == (201, {"k": "1", "j": "1"})
    status, same = await apply(session, "two", {"k": "1"})
    assert status == 200
    assert {e["manager"] for e in same["metadata"]["managedFields"]} == {"one", "two"}
    status, refused = await apply(session, "two", {"k": "2"})
    assert (status, refused["message"]) == (
        409,
        'Apply failed with 1 conflict: conflict with "one": .data.k',
    )
    status, forced = await apply(session, "two", {"k": "2"}, force=True)
    assert (status, forced["data"]) == (200, {"k": "2", "j": "1"})
    status, dropped = await apply(session, "one", {})
    assert (status, dropped["data"]) == (200, {"k": "2"})


async def test_an_apply_needs_a_manager(session: Session) -> None:
    body = yaml.safe_dump(config_map("a"))
    status, refused = await session.call("PATCH", f"{MAPS}/a", body, content_type=APPLY)
    assert (status, refused["message"]) == (
        422,
        'PatchOptions.meta.k8s.io "" is invalid: fieldManager: Required value: '
        "is required for apply patch",
    )


async def test_writers_are_told_apart_by_their_program(session: Session) -> None:
    await session.call("POST", f"{MAPS}?fieldManager=maker", config_map("a", k="1"))
    path = f"{MAPS}/a?fieldManager=changer"
    merge = "application/merge-patch+json"
    _, changed = await session.call("PATCH", path, {"data": {"n": "1"}}, content_type=merge)
    owners = {entry["manager"]: entry["fieldsV1"] for entry in changed["metadata"]["managedFields"]}
    assert owners == {
        "maker": {"f:data": {".": {}, "f:k": {}}},
        "changer": {"f:data": {"f:n": {}}},
    }


DEPLOYMENT = "/apis/apps/v1/namespaces/default/deployments/d"


def workload(**spec: Any) -> dict[str, Any]:
    labels = {"app": "a"}
    template = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "c", "image": "i"}]},
    }
    spec = {"selector": {"matchLabels": labels}, "template": template, **spec}
    metadata = {"name": "d", "labels": labels}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


def scale(replicas: int) -> dict[str, Any]:
    spec = {"replicas": replicas}
    return {
        "apiVersion": "autoscaling/v1",
        "kind": "Scale",
        "metadata": {"name": "d"},
        "spec": spec,
    }


async def owners(session: Session, *path: str) -> tuple[Any, set[str]]:
    """The deployment's replicas, and the managers that own the field at this path."""
    _, found = await session.call("GET", DEPLOYMENT)
    names = set()
    for entry in found["metadata"]["managedFields"]:
        fields = entry["fieldsV1"]
        for name in path:
            fields = (fields or {}).get(f"f:{name}")
        if fields is not None:
            names.add(entry["manager"])
    return found["spec"]["replicas"], names


async def test_replicas_belong_to_who_scales(session: Session) -> None:
    """Rows: content type, subresource, manager, body, and the expected owners of `replicas`.

    An expected string names the manager with which the request must conflict.
    """
    merge, put = "application/merge-patch+json", ""
    rows = [
        (APPLY, "", "one", workload(replicas=1), {"one"}),
        (merge, "/scale", "two", {"spec": {"replicas": 5}}, {"two"}),
        (APPLY, "", "one", workload(replicas=1), "two"),
        (APPLY, "", "one&force=true", workload(replicas=1), {"one"}),
        (APPLY, "/scale", "three", scale(17), "one"),
        (APPLY, "/scale", "three&force=true", scale(17), {"three"}),
        (put, "/scale", "four", scale(7), {"four"}),
        (APPLY, "/scale", "five", scale(7), {"four", "five"}),
        (merge, "/scale", "two", {"spec": {"replicas": 4}}, {"two"}),
        (merge, "/scale", "six", {"status": {"replicas": 42}}, {"two"}),
    ]
    for type_, part, who, body, expected in rows:
        method = "PATCH" if type_ else "PUT"
        path = f"{DEPLOYMENT}{part}?fieldManager={who}"
        status, answer = await session.call(
            method, path, body, content_type=type_ or "application/json"
        )
        if isinstance(expected, str):
            assert (status, f'conflict with "{expected}"' in answer["message"]) == (409, True)
            continue
        replicas = body["spec"]["replicas"] if "spec" in body else 4
        assert status in (200, 201), answer
        assert await owners(session, "spec", "replicas") == (replicas, expected), who


async def test_a_status_is_applied_alone(session: Session) -> None:
    await session.call(
        "PATCH", f"{DEPLOYMENT}?fieldManager=one", workload(replicas=1), content_type=APPLY
    )
    body = {**workload(replicas=9), "status": {"replicas": 3}}
    path = f"{DEPLOYMENT}/status?fieldManager=two"
    status, answer = await session.call("PATCH", path, body, content_type=APPLY)
    assert (status, answer["spec"]["replicas"], answer["status"]) == (200, 1, {"replicas": 3})
    assert await owners(session, "status", "replicas") == (1, {"two"})
    for path_ in (("spec", "replicas"), ("metadata", "labels", "app")):
        assert await owners(session, *path_) == (1, {"one"})


async def test_an_applier_is_the_same_in_each_version(session: Session) -> None:
    target = {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"}
    for version in ("v1", "v2"):
        path = f"/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers/h"
        body = {
            "apiVersion": f"autoscaling/{version}",
            "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "h"},
            "spec": {"maxReplicas": 3, "scaleTargetRef": target},
        }
        _, answer = await session.call("PATCH", f"{path}?fieldManager=a", body, content_type=APPLY)
        entries = answer["metadata"]["managedFields"]
        assert [entry["apiVersion"] for entry in entries] == [f"autoscaling/{version}"]


async def test_what_has_a_uid_is_there_already(session: Session) -> None:
    body = config_map("a")
    body["metadata"]["uid"] = "x"
    path = f"{MAPS}/a?fieldManager=me"
    status, refused = await session.call("PATCH", path, body, content_type=APPLY)
    assert (status, refused["message"]) == (
        409,
        'Operation cannot be fulfilled on configmaps "a": uid mismatch: the provided object '
        "specified uid x, and no existing object was found",
    )


async def test_an_apply_that_changes_nothing_writes_nothing(
    server: Apiserver, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This includes lists that are replaced as a whole and defaulted again each time."""
    sources = [{"serviceAccountToken": {"path": "t"}}]
    body = workload(replicas=2)
    body["spec"]["template"]["spec"]["volumes"] = [{"name": "v", "projected": {"sources": sources}}]
    path = f"{DEPLOYMENT}?fieldManager=a"
    _, made = await session.call("PATCH", path, body, content_type=APPLY)
    later = server.core.now() + 100
    monkeypatch.setattr(server.core.host, "now", lambda: later)
    assert await session.call("PATCH", path, body, content_type=APPLY) == (200, made)
    body["spec"]["replicas"] = 3
    _, changed = await session.call("PATCH", path, body, content_type=APPLY)
    (before,), (after,) = made["metadata"]["managedFields"], changed["metadata"]["managedFields"]
    assert before["time"] < after["time"]


async def test_large_configurations_are_read_as_json(session: Session) -> None:
    """JSON has no limit on the number of nodes, as YAML has; duplicate keys are still reported."""
    body = workload()
    body["spec"]["template"]["spec"]["containers"][0]["args"] = ["x"] * 100_001
    path = f"{DEPLOYMENT}?fieldManager=a"
    status, made = await session.call("PATCH", path, body, content_type=APPLY)
    assert status == 201, made
    path = f"{MAPS}/a?fieldManager=a&fieldValidation=Strict"
    twice = b'{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"b","a":"c"}}'
    status, refused = await session.call("PATCH", path, twice, content_type=APPLY)
    assert status == 400
    assert 'key "a" already set in map' in refused["message"]
