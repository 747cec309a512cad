"""Descriptions for `kubectl explain`: Kubernetes' texts if they are installed, else none."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from k8slite.api.kinds import KIND, Kind
from k8slite.api.openapi import descriptions
from k8slite.api.openapi.schemas import schema_name
from k8slite.api.openapi.v3 import document

GADGETS = Kind(group="x.io", version="v1", kind="Gadget", plural="gadgets", verbs=("list",))
SCHEMA = {"type": "object", "properties": {"spec": {"type": "object", "description": "mine"}}}


@pytest.fixture(params=[True, False])
def installed(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[bool]:
    if not request.param:
        monkeypatch.setattr(descriptions, "find_spec", lambda _: None)
    descriptions._all.cache_clear()
    yield request.param
    descriptions._all.cache_clear()


def said(schema: dict[str, Any], *fields: str) -> str:
    for field in fields:
        schema = schema["properties"][field]
    return str(schema.get("description", ""))


def test_kinds_and_fields_are_described(installed: bool) -> None:
    pods = KIND["pods"]
    pod = document([pods])["components"]["schemas"][schema_name(pods)]
    assert said(pod).startswith("Pod is a collection of containers") == installed
    assert bool(said(pod, "spec")) == installed
    made = document([GADGETS], {"Gadget": SCHEMA})["components"]["schemas"]
    gadget = made[schema_name(GADGETS)]
    assert said(gadget, "spec") == "mine"
    assert said(gadget, "metadata").startswith("Standard object's metadata") == installed
    assert bool(said(gadget, "kind")) == installed
