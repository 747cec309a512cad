"""No controller crashes on any object that an apiserver accepts."""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from pathlib import Path
from random import Random
from typing import Any

import orjson
import pytest
import trio
import yaml

from k8slite.api.encoding import codec
from k8slite.api.kinds import NAMESPACES, Kind, by_gvk
from k8slite.api.meta import Obj
from tests.k8slite.api import replay
from tests.k8slite.controllers.world import open_cluster

pytestmark = [pytest.mark.long, pytest.mark.campaign, pytest.mark.slow]

EVERY_KIND = Path(__file__).with_name("every.yaml")
SPACE = "odd"
VARIANTS = 3
SHARE = 0.15
"""Of its parts, about, an object lacks."""


def places(value: Any, *path: Any) -> Iterator[tuple[Any, ...]]:
    """The path to each part of the value, innermost first."""
    for place, inner in value.items() if isinstance(value, dict) else enumerate(value):
        if isinstance(inner, dict | list):
            yield from places(inner, *path, place)
        yield (*path, place)


def let_in(kind: Kind, obj: Obj) -> Obj | None:
    """The object as an apiserver stores it, including its status; None if it is refused."""
    status, stored = replay.create(kind.path(SPACE), obj)
    if status != 201:
        return None
    if "status" in obj:
        told = codec.decode(orjson.dumps(obj), "application/json", kind).obj
        stored["status"] = told.get("status") or {}
    return stored


def with_gaps(kind: Kind, whole: Obj, random: Random) -> Obj:
    """A copy of the object, with some optional parts removed and others emptied."""
    obj = whole
    for path in places(whole):
        if len(path) == 1 or path[0] == "metadata" or random.random() > SHARE:
            continue
        changed = part = deepcopy(obj)
        for place in path[:-1]:
            part = part[place]
        inner = part[path[-1]]
        emptied = isinstance(inner, dict | list) and random.random() < 0.5
        if isinstance(part, list) or emptied:
            part[path[-1]] = type(inner)()
        else:
            del part[path[-1]]
        if let_in(kind, changed):
            obj = changed
    return obj


def odd_objects(random: Random) -> Iterator[tuple[Kind, Obj]]:
    for whole in yaml.safe_load_all(EVERY_KIND.read_text()):
        kind = by_gvk(whole["apiVersion"], whole["kind"])
        assert kind is not None
        yield kind, whole
        for number in range(VARIANTS):
            odd = with_gaps(kind, whole, random)
            name = f"{whole['metadata']['name']}-{number}"
            yield kind, {**odd, "metadata": {**whole["metadata"], "name": name}}


@pytest.mark.slow
async def test_odd_objects_end_no_controller(autojump_clock: trio.testing.MockClock) -> None:
    count = 0
    async with open_cluster(pods=False) as cluster:
        cluster.api.add(NAMESPACES, {"metadata": {"name": SPACE}, "spec": {}})
        for kind, obj in odd_objects(Random(1)):
            stored = let_in(kind, obj)
            if stored is not None:
                del stored["metadata"]["uid"]
                cluster.api.add(kind, stored)
                count += 1
        await trio.sleep(20)
    assert count > 150
