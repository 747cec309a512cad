"""Server-side apply: field ownership, conflicts, and removal of fields no longer applied."""

from __future__ import annotations

from random import Random
from typing import Any

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from k8slite.api import defaults, strategies
from k8slite.api.apply import server_side_apply, track_update
from k8slite.api.apply.fields import (
    Path,
    _children,
    compare,
    fields_of_new,
    from_fields_v1,
    to_fields_v1,
)
from k8slite.api.apply.shapes import Shape, shape_of
from k8slite.api.encoding import codec
from k8slite.api.kinds import CONFIG_MAPS, DEPLOYMENTS, KIND, Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.schema import type_of
from k8slite.api.status import ApiError
from tests.k8slite.api import replay
from tests.k8slite.api.random_objects import make

OWNERS = replay.load("owners.json.gz")


def owners(o: Obj) -> dict[str, Any]:
    return {e["manager"]: e["fieldsV1"] for e in o["metadata"].get("managedFields", ())}


@pytest.mark.parametrize("recorded", OWNERS, ids=lambda r: replay.kind_of(r["path"]).resource)
def test_a_creator_owns_what_a_stock_server_says(recorded: Any) -> None:
    kind = replay.kind_of(recorded["path"])
    obj = codec.decode(orjson.dumps(recorded["body"]), "", kind).obj
    defaults.apply_defaults(kind, obj)
    if kind.resource in ("pods", "secrets"):
        strategies.prepare_for_create(kind, obj)
    track_update(kind, None, obj, "Python-urllib", "2026-01-01T00:00:00Z")
    found = [{k: v for k, v in e.items() if k != "time"} for e in obj["metadata"]["managedFields"]]
    assert found == recorded["managedFields"]


@pytest.mark.parametrize("base", replay.load("fields.json.gz")["bases"], ids=lambda b: b["kind"])
def test_a_creators_fields_equal_those_found_by_comparing(base: Any) -> None:
    kind = replay.kind_of(base["path"])
    obj = codec.decode(orjson.dumps(base["object"]), "", kind).obj
    shape = shape_of(kind)
    for value, before in ((obj, {}), (obj, {"metadata": {}, "spec": None}), (obj, obj), ({}, {})):
        changed = compare(shape, before, value)
        wanted = to_fields_v1(changed.added | changed.modified)
        assert (fields_of_new(shape, value, before) or {}) == wanted
        assert orjson.dumps(fields_of_new(shape, value, before) or {}) == orjson.dumps(wanted)


def compared_slowly(shape: Shape, old: Any, new: Any, path: Path = ()) -> tuple[Any, Any, Any]:
    """The definition of `compare`: a path is added, removed, or present with another value."""
    if old == new:
        return set(), set(), set()
    before = {p: (v, s) for p, v, s in _children(shape, old, path)}
    after = {p: (v, s) for p, v, s in _children(shape, new, path)}
    if not before and not after:
        return set(), {path}, set()
    added: set[Path] = set()
    modified: set[Path] = set()
    removed: set[Path] = set()
    for below in before.keys() | after.keys():
        value, inner = after.get(below) or before[below]
        if below in before and below in after:
            more = compared_slowly(inner, before[below][0], value, below)
            added |= more[0]
            modified |= more[1]
            removed |= more[2]
        else:
            side = added if below in after else removed
            side.add(below)
            side |= all_below(inner, value, below)
    return added, modified, removed


def all_below(shape: Shape, value: Any, path: Path) -> set[Path]:
    found: set[Path] = set()
    for below, item, inner in _children(shape, value, path):
        found |= {below} | all_below(inner, item, below)
    return found


def test_differences_are_those_of_the_slow_way() -> None:
    rng, seen = Random(3), 0
    for kind in (DEPLOYMENTS, KIND["pods"], KIND["services"], CONFIG_MAPS):
        type_ = type_of(kind)
        assert type_ is not None
        shape = shape_of(kind)
        for _ in range(100):
            old, new = make(type_, rng, 5), make(type_, rng, 5)
            for part in rng.sample(sorted(old), len(old) // 2):  # so that many parts are equal
                new[part] = copy(old[part])
            wanted = compared_slowly(shape, old, new)
            assert tuple(compare(shape, old, new)) == wanted
            seen += len(wanted[1])
    assert seen > 100


class Store:
    """One object and a clock: the state a server keeps between two applies."""

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        self.live: Obj | None = None
        self.time = 0

    def apply(self, manager: str, sent: Obj, *, force: bool = False) -> Obj:
        self.time += 1
        now = f"2026-01-01T00:00:{self.time:02}Z"
        obj = server_side_apply(self.kind, self.live, copy(sent), manager, now, force=force)
        obj = codec.from_parsed(obj, self.kind).obj
        defaults.apply_defaults(self.kind, obj)
        self.live = obj
        return obj


def config_map(**data: str) -> Obj:
    return {"metadata": {"name": "a"}, "data": data}


def test_shared_fields_conflicts_and_force() -> None:
    store = Store(CONFIG_MAPS)
    store.apply("one", config_map(k="1", j="1"))
    both = store.apply("two", config_map(k="1"))
    assert owners(both) == {
        "one": {"f:data": {"f:j": {}, "f:k": {}}},
        "two": {"f:data": {"f:k": {}}},
    }
    with pytest.raises(ApiError) as caught:
        store.apply("two", config_map(k="2"))
    assert caught.value.to_status()["details"]["causes"] == [
        {"reason": "FieldManagerConflict", "message": 'conflict with "one"', "field": ".data.k"}
    ]
    forced = store.apply("two", config_map(k="2"), force=True)
    assert forced["data"] == {"j": "1", "k": "2"}
    assert owners(forced)["one"] == {"f:data": {"f:j": {}}}
    dropped = store.apply("one", config_map())
    assert dropped["data"] == {"k": "2"}


def deployment(*containers: Obj) -> Obj:
    template = {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": list(containers)}}
    spec = {"selector": {"matchLabels": {"app": "a"}}, "template": template}
    return {"metadata": {"name": "d"}, "spec": spec}


def test_items_of_lists_have_owners() -> None:
    store = Store(DEPLOYMENTS)
    store.apply("one", deployment({"name": "c", "image": "1"}))
    side = {"name": "side", "image": "s", "ports": [{"containerPort": 80}]}
    both = store.apply("two", deployment(side))
    assert [c["name"] for c in both["spec"]["template"]["spec"]["containers"]] == ["c", "side"]
    assert 'k:{"containerPort":80,"protocol":"TCP"}' in str(owners(both)["two"])
    with pytest.raises(ApiError, match=r'containers\[name="c"\].image'):
        store.apply("two", deployment({"name": "c", "image": "other"}))
    alone = store.apply("two", deployment())
    assert [c["name"] for c in alone["spec"]["template"]["spec"]["containers"]] == ["c"]


def test_an_item_goes_with_what_others_changed_in_it() -> None:
    store = Store(DEPLOYMENTS)
    both = ({"name": "a", "image": "1"}, {"name": "b", "image": "1"})
    old = store.apply("one", deployment(*both))
    new = copy(old)
    new["spec"]["template"]["spec"]["containers"][1]["image"] = "2"
    track_update(DEPLOYMENTS, old, new, "editor", "2026-01-01T00:01:00Z")
    store.live = new
    left = store.apply("one", deployment(both[0]))
    assert [c["name"] for c in left["spec"]["template"]["spec"]["containers"]] == ["a"]
    assert list(owners(left)) == ["one"]


def test_a_struct_goes_with_the_last_of_its_fields_that_somebody_wants() -> None:
    store = Store(DEPLOYMENTS)
    more = {"name": "a", "image": "1", "securityContext": {"runAsUser": 1}}
    store.apply("one", deployment(more))
    store.apply("two", deployment({**more, "securityContext": {"runAsGroup": 1}}))
    for who, expected in (("one", {"runAsGroup": 1}), ("two", None)):
        made = store.apply(who, deployment({"name": "a", "image": "1"}))
        (container,) = made["spec"]["template"]["spec"]["containers"]
        assert container.get("securityContext") == expected


def test_an_update_takes_over_what_it_changes() -> None:
    store = Store(CONFIG_MAPS)
    old = store.apply("one", config_map(k="1", j="1"))
    new = copy(old)
    new["data"] = {"k": "2"}
    track_update(CONFIG_MAPS, old, new, "editor", "2026-01-01T00:01:00Z")
    assert owners(new) == {"editor": {"f:data": {"f:k": {}}}}
    again = copy(new)
    track_update(CONFIG_MAPS, new, again, "editor", "2026-01-01T00:02:00Z")
    assert again == new


def test_what_was_there_before_the_first_apply_has_an_owner() -> None:
    store = Store(CONFIG_MAPS)
    store.live = config_map(k="1")
    with pytest.raises(ApiError, match='conflict with "before-first-apply" using v1'):
        store.apply("one", config_map(k="2"))
    both = store.apply("one", config_map(n="1"))
    assert sorted(owners(both)) == ["before-first-apply", "one"]


def test_a_configuration_may_not_bring_owners() -> None:
    with pytest.raises(ApiError, match="managedFields must be nil"):
        Store(CONFIG_MAPS).apply("one", {"metadata": {"name": "a", "managedFields": []}})


ELEMENTS = st.sampled_from(["f:a", "f:b", 'k:{"n":1}', 'v:"x"'])


@given(st.sets(st.lists(ELEMENTS, min_size=1, max_size=3).map(tuple), max_size=8))
def test_sets_of_fields_survive_their_written_form(paths: set[tuple[str, ...]]) -> None:
    assert from_fields_v1(to_fields_v1(paths)) == paths


@pytest.mark.parametrize(
    ("data", "time"),
    [({"a": "2", "b": "1"}, "later"), ({"a": "1", "c": "1"}, "later"), ({"a": "1"}, "first")],
)
def test_an_updaters_time_is_that_of_the_last_value_it_has_set(data: Obj, time: str) -> None:
    old: Obj = {"metadata": {}, "data": {"a": "1", "b": "1"}}
    new: Obj = {"metadata": {}, "data": data}
    track_update(CONFIG_MAPS, None, old, "m", "first")
    track_update(CONFIG_MAPS, old, new, "m", "later")
    assert [o["metadata"]["managedFields"][0]["time"] for o in (old, new)] == ["first", time]


def test_an_update_that_duplicates_a_key_takes_both_items() -> None:
    def deployment(*protocols):
        ports = [{"containerPort": 1, "protocol": protocol} for protocol in protocols]
        pod = {"spec": {"containers": [{"name": "c", "ports": ports}]}}
        return {"metadata": {"name": "d"}, "spec": {"template": pod}}

    old = server_side_apply(DEPLOYMENTS, None, deployment("TCP", "UDP"), "first", "")
    new = deployment("TCP", "TCP")
    track_update(DEPLOYMENTS, old, new, "second", "")
    owned = {entry["manager"]: str(entry["fieldsV1"]) for entry in new["metadata"]["managedFields"]}
    assert "containerPort" not in owned["first"]
    assert """{'k:{"containerPort":1,"protocol":"TCP"}': {}}""" in owned["second"]
