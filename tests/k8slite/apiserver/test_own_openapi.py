"""Random requests generated from our own OpenAPI document: none causes a server error.

Like schemathesis, it calls each operation of each document a few times, with random parameters and
bodies that mostly have the right types.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import cache
from random import Random
from typing import Any
from urllib.parse import quote, urlencode

import orjson
import pytest

from k8slite.api.openapi.v3 import built_in_documents
from k8slite.api.schema import type_of_gvk
from tests.k8slite.api import replay
from tests.k8slite.api.random_objects import WORDS, make
from tests.k8slite.apiserver.support import Session, open_session, open_test_apiserver

ROUNDS = 3
NAMES = ("a", "b", "default", "kube-system", "-", "é", "a/b", "..")
VALUES: dict[str, tuple[Any, ...]] = {
    "string": (*WORDS, "a=b", "a in (b)", "!a", "metadata.name=a", "Exact", "NotOlderThan", "All"),
    "integer": (0, 1, -1, 500, 2**63, "x", ""),
    "boolean": ("true", "false", "1", "maybe", ""),
}
ACCEPTED = (
    *("application/json", "application/yaml", "application/vnd.kubernetes.protobuf", "a/b"),
    "application/json;as=Table;g=meta.k8s.io;v=v1",
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
)


@cache
def good_objects() -> dict[str, list[dict[str, Any]]]:
    """Objects accepted by a stock server, by kind."""
    found: dict[str, list[dict[str, Any]]] = {}
    for case in replay.load("creations.json.gz"):
        if isinstance(case["body"], dict) and case["status"] == 201:
            found.setdefault(case["body"]["kind"], []).append(case["body"])
    return found


def operations() -> Iterator[tuple[str, str, dict[str, Any], dict[str, Any]]]:
    for _, raw in built_in_documents():
        for path, item in orjson.loads(raw)["paths"].items():
            for method, operation in item.items():
                if method not in ("parameters", "head"):  # a session expects a body
                    yield method.upper(), path, operation, item


OPERATIONS = list(operations())


def query(random: Random, operation: dict[str, Any], item: dict[str, Any]) -> str:
    given = {}
    for parameter in (*item.get("parameters", ()), *operation.get("parameters", ())):
        if parameter["in"] == "query" and random.random() < 0.05:
            given[parameter["name"]] = random.choice(VALUES[parameter["schema"]["type"]])
    if "watch" in given:
        given["timeoutSeconds"] = 1
        given["watch"] = random.choice(("false", "true")) if random.random() < 0.02 else "false"
    return urlencode(given)


def body(random: Random, operation: dict[str, Any]) -> tuple[str, Any]:
    """The content type and the encoded body."""
    content = operation.get("requestBody", {}).get("content", {})
    if not content:
        return "application/json", None
    tag = operation["x-kubernetes-group-version-kind"]
    type_ = type_of_gvk(tag["group"], tag["version"], tag["kind"])
    obj: Any = make(type_, random) if type_ is not None else {"spec": {}}
    known = good_objects().get(tag["kind"])
    if known and random.random() < 0.6:  # a valid object with one part replaced
        parts = {key: obj[key] for key in obj if random.random() < 0.2}
        obj = {**random.choice(known), **parts}
    if random.random() < 0.9:
        version = f"{tag['group']}/{tag['version']}".removeprefix("/")
        metadata = {**(obj.get("metadata") or {}), "name": random.choice(NAMES[:2])}
        metadata.pop("namespace", None)
        obj = {**obj, "apiVersion": version, "kind": tag["kind"], "metadata": metadata}
    if random.random() < 0.05:
        return "application/json", random.choice((b"\xff\x00", b"[", b"1", b"[]", b'"a"'))
    media = random.choice(list(content))
    if media == "application/json-patch+json":
        steps = ("/spec", "/metadata/labels", "/a", "", "/metadata/finalizers/-")
        verbs = ("add", "remove", "replace", "test")
        step = {"op": random.choice(verbs), "path": random.choice(steps)}
        obj = [{**step, "value": obj.get("spec")}]
    return "application/json" if media == "*/*" else media, obj


async def ask(session: Session, random: Random, asked: Any) -> int:
    method, path, operation, item = asked
    for name in ("namespace", "name", "path"):
        chosen = random.choice(NAMES) if random.random() < 0.1 else random.choice(NAMES[:3])
        path = path.replace(f"{{{name}}}", quote(chosen, safe=""))
    media, sent = body(random, operation)
    accept = random.choice(ACCEPTED) if random.random() < 0.3 else ACCEPTED[0]
    path += f"?{query(random, operation, item)}"
    try:
        status, _ = await session.call(method, path, sent, content_type=media, accept=accept)
    except orjson.JSONDecodeError:  # the events of a watch
        return 200
    return status


@pytest.mark.long
@pytest.mark.parametrize("seed", range(ROUNDS))
async def test_nothing_breaks(seed: int, caplog: pytest.LogCaptureFixture) -> None:
    random, asked = Random(seed), list(OPERATIONS)
    random.shuffle(asked)
    good = 0
    async with open_test_apiserver() as server, open_session(server) as session:
        with caplog.at_level(logging.ERROR):
            for each in asked:
                status = await ask(session, random, each)
                good += status < 400
                broken = [r for r in caplog.records if "unforeseen" in r.getMessage()]
                assert not broken, (each[:2], broken)
                assert status < 502 or "proxy" in each[1], each[:2]
        assert (await session.call("GET", "/readyz"))[0] == 200
    assert good > len(asked) // 10
