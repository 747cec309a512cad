"""Disks: a custom resource in two versions, and the webhook that converts between them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import trio

from k8slite.apiserver import Apiserver
from tests.k8slite.apiserver.hooks import Hooks
from tests.k8slite.apiserver.support import Session, open_session, open_test_apiserver, open_watch

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
ONE = "/apis/rec.io/v1/namespaces/default/disks"
TWO = "/apis/rec.io/v2/namespaces/default/disks"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"


def version(name: str, field: str, *, storage: bool = False) -> dict[str, Any]:
    status = {"type": "object", "properties": {field: {"type": "string"}}}
    properties = {field: {"type": "string"}, "replicas": {"type": "integer"}}
    schema = {
        "type": "object",
        "properties": {"spec": {"type": "object", "properties": properties}, "status": status},
    }
    return {
        "name": name,
        "served": True,
        "storage": storage,
        "schema": {"openAPIV3Schema": schema},
        "subresources": {
            "status": {},
            "scale": {
                "specReplicasPath": ".spec.replicas",
                "statusReplicasPath": ".status.replicas",
            },
        },
        "selectableFields": [{"jsonPath": f".spec.{field}"}],
        "additionalPrinterColumns": [
            {"name": field, "type": "string", "jsonPath": f".spec.{field}"}
        ],
    }


def definition(hooks: Hooks | None, *, storage: str = "v1") -> dict[str, Any]:
    versions = [
        version("v1", "size", storage=storage == "v1"),
        version("v2", "size" if hooks is None else "capacity", storage=storage == "v2"),
    ]
    spec = {
        "group": "rec.io",
        "scope": "Namespaced",
        "names": {"plural": "disks", "kind": "Disk"},
        "versions": versions,
    }
    if hooks is not None:
        client = {"url": f"{hooks.url}/convert", "caBundle": hooks.ca}
        webhook = {"clientConfig": client, "conversionReviewVersions": ["v1"]}
        spec["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    return {"metadata": {"name": "disks.rec.io"}, "spec": spec}


RENAMED = {"rec.io/v2": ("size", "capacity"), "rec.io/v1": ("capacity", "size")}


def converts(request: dict[str, Any]) -> dict[str, Any]:
    wanted = request["desiredAPIVersion"]
    old, new = RENAMED[wanted]
    made = []
    for obj in request["objects"]:
        assert obj["apiVersion"] != wanted
        obj["apiVersion"] = wanted
        for part in ("spec", "status"):
            if old in obj.get(part, {}):
                obj[part][new] = obj[part].pop(old)
        made.append(obj)
    return {"result": {"status": "Success"}, "convertedObjects": made}


async def establish(server: Apiserver, session: Session, body: dict[str, Any]) -> None:
    name = body["metadata"]["name"]
    async with open_watch(server, f"{DEFINITIONS}?watch=1") as watch:
        status, answer = await session.call("POST", DEFINITIONS, body)
        assert status == 201, answer
        with trio.fail_after(30):
            while True:
                obj = (await watch.next())["object"]
                conditions = (obj.get("status") or {}).get("conditions") or ()
                if obj["metadata"]["name"] == name and any(
                    c["type"] == "Established" and c["status"] == "True" for c in conditions
                ):
                    return


@asynccontextmanager
async def world(hooks: Hooks | None, **how: Any) -> AsyncIterator[tuple[Apiserver, Session]]:
    if hooks is not None:
        hooks.answers["/convert"] = converts
    async with open_test_apiserver() as server, open_session(server) as session:
        await establish(server, session, definition(hooks, **how))
        yield server, session


def disk(version: str, name: str, **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": f"rec.io/{version}",
        "kind": "Disk",
        "metadata": {"name": name},
        "spec": spec,
    }


async def good(session: Session, method: str, path: str, body: Any = None, **more: Any) -> Any:
    status, answer = await session.call(method, path, body, **more)
    assert status in (200, 201), answer
    return answer


def stored(server: Apiserver, name: str) -> tuple[str, dict[str, Any]]:
    entry = server.core.watch_cache.raw_cache("rec.io", "disks").get("default", name)
    assert entry is not None
    return entry.version, entry.parsed()["spec"]
