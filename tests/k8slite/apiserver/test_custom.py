"""Custom resources: definitions, their objects, and what remains after a definition is deleted."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from k8slite.api.meta import copy
from k8slite.apiserver import Apiserver
from tests.k8slite.apiserver.support import Session, open_session, open_watch

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
FOOS = "/apis/rec.io/v1/namespaces/default/foos"
MERGE = "application/merge-patch+json"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"


def definition() -> dict[str, Any]:
    properties = {
        "n": {"type": "integer", "default": 5, "maximum": 10},
        "replicas": {"type": "integer"},
    }
    schema = {
        "type": "object",
        "properties": {
            "spec": {"type": "object", "properties": properties},
            "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        },
    }
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": schema},
        "subresources": {
            "status": {},
            "scale": {
                "specReplicasPath": ".spec.replicas",
                "statusReplicasPath": ".status.replicas",
            },
        },
        "additionalPrinterColumns": [{"name": "N", "type": "integer", "jsonPath": ".spec.n"}],
    }
    return {
        "metadata": {"name": "foos.rec.io"},
        "spec": {
            "group": "rec.io",
            "scope": "Namespaced",
            "names": {"plural": "foos", "kind": "Foo"},
            "versions": [version],
        },
    }


async def establish(
    server: Apiserver, session: Session, wanted: dict[str, Any] | None = None
) -> None:
    wanted = wanted or definition()
    query = f"watch=1&fieldSelector=metadata.name%3D{wanted['metadata']['name']}"
    async with open_watch(server, f"{DEFINITIONS}?{query}") as watch:
        status, _ = await session.call("POST", DEFINITIONS, wanted)
        assert status == 201
        with trio.fail_after(30):
            while True:
                conditions = (await watch.next())["object"]["status"].get("conditions") or ()
                if any(c["type"] == "Established" and c["status"] == "True" for c in conditions):
                    return


def foo(name: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "rec.io/v1", "kind": "Foo", "metadata": {"name": name}, "spec": spec}


async def test_resources_of_a_definition(server: Apiserver, session: Session) -> None:
    status, _ = await session.call("GET", FOOS)
    assert status == 404
    await establish(server, session)
    status, made = await session.call("POST", FOOS, foo("a", unknown=1))
    assert (status, made["spec"], made["metadata"]["generation"]) == (201, {"n": 5}, 1)
    assert session.headers["warning"] == '299 - "unknown field \\"spec.unknown\\""'
    status, refused = await session.call("POST", FOOS, foo("b", n=50))
    assert (status, refused["message"]) == (
        422,
        'Foo.rec.io "b" is invalid: spec.n: Invalid value: 50: '
        "spec.n in body should be less than or equal to 10",
    )
    patch: dict[str, Any] = {"spec": {"n": 7}, "status": {"x": 1}}
    _, changed = await session.call("PATCH", f"{FOOS}/a", patch, content_type=MERGE)
    assert (changed["spec"]["n"], changed["metadata"]["generation"]) == (7, 2)
    assert "status" not in changed
    _, changed = await session.call("PATCH", f"{FOOS}/a/status", patch, content_type=MERGE)
    assert (changed["status"], changed["metadata"]["generation"]) == ({"x": 1}, 2)
    _, table = await session.call("GET", FOOS, accept=TABLE)
    assert [row["cells"] for row in table["rows"]] == [["a", 7]]
    _, found = await session.call("GET", FOOS)
    assert (found["kind"], found["items"][0]["kind"]) == ("FooList", "Foo")


async def test_a_status_has_owners(server: Apiserver, session: Session) -> None:
    await establish(server, session)
    await session.call("POST", FOOS, foo("a"))
    body = {**foo("a"), "status": {"y": 1}}
    for who, type_, sent in (
        ("updater", MERGE, {"status": {"x": 1}}),
        ("applier", "application/apply-patch+yaml", body),
    ):
        path = f"{FOOS}/a/status?fieldManager={who}"
        _, found = await session.call("PATCH", path, sent, content_type=type_)
        (mine,) = [e for e in found["metadata"]["managedFields"] if e["manager"] == who]
        assert (mine["subresource"], list(mine["fieldsV1"])) == ("status", ["f:status"])


async def test_finalizers_may_have_any_name(server: Apiserver, session: Session) -> None:
    await establish(server, session)
    for name, warned in (("a.b.c", True), ("a.b/c", False)):
        obj = foo("warned" if warned else "fine")
        obj["metadata"]["finalizers"] = [name]
        status, _ = await session.call("POST", FOOS, obj)
        said = 'metadata.finalizers: \\"a.b.c\\": prefer a domain-qualified finalizer name'
        assert (status, said in session.headers.get("warning", "")) == (201, warned)


async def test_old_objects_are_read_by_todays_schema(server: Apiserver, session: Session) -> None:
    await establish(server, session)
    await session.call("POST", FOOS, foo("a", replicas=2))
    new = definition()
    spec = new["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    spec["properties"] = {"n": {"type": "integer"}, "s": {"type": "string", "default": "new"}}
    path = f"{DEFINITIONS}/foos.rec.io"
    assert (await session.call("PATCH", path, new, content_type=MERGE))[0] == 200
    expected = {"n": 5, "s": "new"}
    with trio.fail_after(10):
        while (await session.call("GET", f"{FOOS}/a"))[1]["spec"] != expected:
            await trio.sleep(0.01)
    _, found = await session.call("GET", FOOS)
    assert [item["spec"] for item in found["items"]] == [expected]
    async with open_watch(server, f"{FOOS}?watch=1") as watch:
        seen = (await watch.next())["object"]
        assert seen["spec"] == expected
    # An update without changes stores the pruned object, once.
    for writes in (True, False):
        _, written = await session.call("PUT", f"{FOOS}/a", seen)
        moved = written["metadata"]["resourceVersion"] != seen["metadata"]["resourceVersion"]
        assert (written["spec"], moved) == (expected, writes)
        seen = written


async def test_objects_are_read_anew_only_for_a_new_schema(
    server: Apiserver, session: Session
) -> None:
    await establish(server, session)
    await session.call("POST", FOOS, foo("a", replicas=2))
    await server.core.watch_cache.wait_fresh()
    entry = server.core.watch_cache.raw_cache("rec.io", "foos").get("default", "a")
    assert entry is not None
    names = {"spec": {"names": {"shortNames": ["fx"]}}}
    path = f"{DEFINITIONS}/foos.rec.io"
    assert (await session.call("PATCH", path, names, content_type=MERGE))[0] == 200
    for changes in (False, True):
        with trio.fail_after(10):
            while "fx" not in str((await session.call("GET", "/apis/rec.io/v1"))[1]):
                await trio.sleep(0.01)
        await session.call("GET", FOOS)
        assert (entry.read_by is not None) == changes
        new = definition()
        del new["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
        new["spec"]["names"]["shortNames"] = ["fx"]
        await session.call("PATCH", path, new, content_type=MERGE)
        await server.core.watch_cache.wait_fresh()


async def test_each_version_knows_its_own_fields(server: Apiserver, session: Session) -> None:
    both = definition()
    first = both["spec"]["versions"][0]
    second = copy({**first, "name": "v2", "storage": False})
    second["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"] = {
        "n": {"type": "integer"},
        "s": {"type": "string"},
    }
    both["spec"]["versions"].append(second)
    await establish(server, session, both)
    newer = FOOS.replace("v1", "v2")
    await session.call("POST", FOOS, foo("a", replicas=2))
    for path, spec in ((FOOS, {"n": 5, "replicas": 2}), (newer, {"n": 5})):
        _, found = await session.call("GET", f"{path}/a")
        assert found["spec"] == spec
        _, listed = await session.call("GET", path)
        assert [item["spec"] for item in listed["items"]] == [spec]
    patch = {"spec": {"s": "only in v2"}}
    status, _ = await session.call("PATCH", f"{newer}/a", patch, content_type=MERGE)
    assert (status, session.headers.get("warning")) == (200, None)
    _, found = await session.call("GET", f"{newer}/a")
    assert found["spec"] == {"n": 5}  # the storage version does not have the field


async def test_groups_of_the_project_say_who_approved(server: Apiserver, session: Session) -> None:
    made = definition()
    made["metadata"] = {
        "name": "foos.rec.k8s.io",
        "annotations": {"api-approved.kubernetes.io": "unapproved, a test"},
    }
    made["spec"]["group"] = "rec.k8s.io"
    await establish(server, session, made)
    _, found = await session.call("GET", f"{DEFINITIONS}/foos.rec.k8s.io")
    told = {c["type"]: (c["status"], c["reason"]) for c in found["status"]["conditions"]}
    assert told["KubernetesAPIApprovalPolicyConformant"] == ("False", "UnapprovedAnnotation")


async def test_discovery_and_openapi_follow(server: Apiserver, session: Session) -> None:
    await session.call("GET", "/apis")
    assert b"rec.io" not in session.text
    await establish(server, session)
    for path in ("/apis", "/apis/rec.io/v1", "/openapi/v3", "/openapi/v3/apis/rec.io/v1"):
        status, _ = await session.call("GET", path)
        assert status == 200
        assert b"rec.io" in session.text


async def test_what_openapi_says_of_custom_resources(server: Apiserver, session: Session) -> None:
    """Selectable fields, the metadata of embedded objects, and list types with their own names."""
    wanted = definition()
    wanted["spec"]["names"]["listKind"] = "Foos"
    version = wanted["spec"]["versions"][0]
    version["selectableFields"] = [{"jsonPath": ".spec.n"}]
    inside = {"type": "object", "x-kubernetes-embedded-resource": True, "required": ["kind"]}
    version["schema"]["openAPIV3Schema"]["properties"]["inside"] = {
        **inside,
        "properties": {"a": {"type": "string"}},
    }
    await establish(server, session, wanted)
    _, v3 = await session.call("GET", "/openapi/v3/apis/rec.io/v1")
    _, v2 = await session.call("GET", "/openapi/v2")
    for schemas in (v3["components"]["schemas"], v2["definitions"]):
        one, several = schemas["io.rec.v1.Foo"], schemas["io.rec.v1.Foos"]
        for schema in (one, several):
            assert schema["x-kubernetes-selectable-fields"] == [{"fieldPath": "spec.n"}]
        assert {*one["properties"]["inside"]["properties"]} == {
            "a",
            "apiVersion",
            "kind",
            "metadata",
        }
        assert one["properties"]["inside"]["required"] == ["kind", "apiVersion"]
        assert "io.rec.v1.FooList" not in schemas


async def test_who_asks_for_an_old_version_is_told(server: Apiserver, session: Session) -> None:
    wanted = definition()
    wanted["spec"]["versions"][0]["deprecated"] = True
    await establish(server, session, wanted)
    for method, path, body in (
        ("POST", FOOS, foo("a")),
        ("GET", FOOS, None),
        ("GET", f"{FOOS}/a", None),
        ("DELETE", f"{FOOS}/a", None),
    ):
        assert (await session.call(method, path, body))[0] < 300
        assert session.headers["warning"] == '299 - "rec.io/v1 Foo is deprecated"'


async def test_scale_of_a_custom_resource(server: Apiserver, session: Session) -> None:
    await establish(server, session)
    await session.call("POST", FOOS, foo("a", replicas=2))
    status, scale = await session.call("GET", f"{FOOS}/a/scale")
    assert (status, scale["spec"]) == (200, {"replicas": 2})
    patch = {"spec": {"replicas": 3}}
    status, _ = await session.call("PATCH", f"{FOOS}/a/scale", patch, content_type=MERGE)
    assert status == 200
    strategic = "application/strategic-merge-patch+json"
    status, _ = await session.call("PATCH", f"{FOOS}/a/scale", patch, content_type=strategic)
    assert status == 415
    _, found = await session.call("GET", f"{FOOS}/a")
    assert found["spec"]["replicas"] == 3


async def test_a_definition_takes_its_resources_with_it(
    server: Apiserver, session: Session
) -> None:
    await establish(server, session)
    for name in ("a", "b"):
        await session.call("POST", FOOS, foo(name))
    async with open_session(server) as other:
        status, _ = await other.call("DELETE", f"{DEFINITIONS}/foos.rec.io")
        assert status == 200
    with trio.fail_after(30):
        while (await session.call("GET", f"{DEFINITIONS}/foos.rec.io"))[0] != 404:
            await trio.sleep(0.01)
    status, _ = await session.call("GET", FOOS)
    assert status == 404
    assert not server.core.watch_cache.raw_cache("rec.io", "foos").entries


async def test_watches_end_when_their_definition_changes(
    server: Apiserver, session: Session
) -> None:
    await establish(server, session)
    path = f"{DEFINITIONS}/foos.rec.io"
    async with open_watch(server, f"{FOOS}?watch=1") as watch:
        labels = {"metadata": {"labels": {"a": "b"}}}
        assert (await session.call("PATCH", path, labels, content_type=MERGE))[0] == 200
        names = {"spec": {"names": {"shortNames": ["fx"]}}}
        assert (await session.call("PATCH", path, names, content_type=MERGE))[0] == 200
        await session.call("POST", FOOS, foo("a"))
        with trio.fail_after(10):
            assert (await watch.next())["object"]["metadata"]["name"] == "a"
            with pytest.raises(EOFError):
                await watch.next()
            assert watch.ended
    async with open_watch(server, f"{FOOS}?watch=1&resourceVersion=0") as watch:
        assert (await session.call("DELETE", path))[0] == 200
        with trio.fail_after(10):
            assert [await watch.brief() for _ in range(2)] == [("ADDED", "a"), ("DELETED", "a")]
            with pytest.raises(EOFError):
                await watch.next()
            assert watch.ended


async def test_a_create_is_validated_without_the_default_status(server, session):
    """kube-apiserver drops the status before it validates, and adds the default only on reading."""
    wanted = definition()
    schema = wanted["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    schema["properties"]["status"]["default"] = {"phase": "New"}
    schema["x-kubernetes-validations"] = [{"rule": "!has(self.status)"}]
    await establish(server, session, wanted)
    status, created = await session.call("POST", FOOS, foo("a"))
    assert status == 201
    assert created["status"] == {"phase": "New"}
