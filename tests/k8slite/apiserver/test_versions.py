"""Custom resources in several versions: one is stored, all are served, a webhook converts."""

from __future__ import annotations

from typing import Any

import orjson
import pytest
import trio

from k8slite.apiserver.store.memory import MemoryStore
from tests.k8slite.apiserver.disks import (
    APPLY,
    DEFINITIONS,
    MERGE,
    ONE,
    TABLE,
    TWO,
    converts,
    definition,
    disk,
    establish,
    good,
    stored,
    world,
)
from tests.k8slite.apiserver.hooks import Hooks
from tests.k8slite.apiserver.support import open_session, open_test_apiserver, open_watch


@pytest.mark.parametrize("with_webhook", [False, True])
async def test_each_version_is_served(hooks: Hooks, with_webhook: bool) -> None:
    new = "capacity" if with_webhook else "size"
    async with world(hooks if with_webhook else None) as (server, session):
        made = await good(session, "POST", TWO, disk("v2", "a", **{new: "5"}))
        assert (made["apiVersion"], made["spec"]) == ("rec.io/v2", {new: "5"})
        await server.core.watch_cache.wait_fresh()
        assert stored(server, "a") == ("rec.io/v1", {"size": "5"})
        await good(session, "POST", ONE, disk("v1", "b", size="6"))
        found = await good(session, "GET", f"{TWO}/b")
        assert (found["apiVersion"], found["spec"]) == ("rec.io/v2", {new: "6"})
        listed = await good(session, "GET", TWO)
        assert [item["spec"] for item in listed["items"]] == [{new: "5"}, {new: "6"}]
        assert {item["apiVersion"] for item in listed["items"]} == {"rec.io/v2"}
        table = await good(session, "GET", TWO, accept=TABLE)
        assert [row["cells"] for row in table["rows"]] == [["a", "5"], ["b", "6"]]
        found["spec"][new] = "7"
        await good(session, "PUT", f"{TWO}/b", found)
        patch = {"spec": {new: "8"}}
        await good(session, "PATCH", f"{TWO}/a", patch, content_type=MERGE)
        await good(session, "PATCH", f"{TWO}/b/status", {"status": {new: "9"}}, content_type=MERGE)
        await good(
            session, "PATCH", f"{TWO}/b/scale", {"spec": {"replicas": 3}}, content_type=MERGE
        )
        one = {
            item["metadata"]["name"]: item for item in (await good(session, "GET", ONE))["items"]
        }
        assert one["a"]["spec"] == {"size": "8"}
        assert one["b"]["spec"] == {"size": "7", "replicas": 3}
        assert one["b"]["status"] == {"size": "9"}
        applied = orjson.dumps(disk("v2", "c", **{new: "1"}))
        path = f"{TWO}/c?fieldManager=me"
        await good(session, "PATCH", path, applied, content_type=APPLY)
        await good(session, "PATCH", path, applied, content_type=APPLY)
        assert (await good(session, "GET", f"{ONE}/c"))["spec"] == {"size": "1"}
        await good(session, "DELETE", f"{TWO}/c")


async def test_watches_of_each_version(hooks: Hooks) -> None:
    async with world(hooks) as (server, session):
        await good(session, "POST", ONE, disk("v1", "a", size="1"))
        query = "watch=1&resourceVersion=0"
        selected = f"{query}&fieldSelector=spec.capacity%3D2"
        async with (
            open_watch(server, f"{TWO}?{query}") as two,
            open_watch(server, f"{ONE}?{query}") as one,
            open_watch(server, f"{TWO}?{selected}") as some,
        ):
            for capacity in ("2", "3"):
                patch = {"spec": {"capacity": capacity}}
                await good(session, "PATCH", f"{TWO}/a", patch, content_type=MERGE)
            await good(session, "DELETE", f"{ONE}/a")
            with trio.fail_after(30):
                seen = [await two.next() for _ in range(4)]
                old = [await one.next() for _ in range(4)]
                few = [await some.next() for _ in range(2)]
        kinds = ["ADDED", "MODIFIED", "MODIFIED", "DELETED"]
        assert [e["type"] for e in seen] == [e["type"] for e in old] == kinds
        assert [e["object"]["spec"] for e in seen] == [{"capacity": c} for c in "1233"]
        assert [e["object"]["spec"] for e in old] == [{"size": c} for c in "1233"]
        assert [(e["type"], e["object"]["spec"]) for e in few] == [
            ("ADDED", {"capacity": "2"}),
            ("DELETED", {"capacity": "2"}),
        ]
        versions = [int(e["object"]["metadata"]["resourceVersion"]) for e in seen]
        assert versions == sorted(set(versions))


async def test_selectable_fields_are_those_of_the_version(hooks: Hooks) -> None:
    async with world(hooks) as (_, session):
        for name, size in (("a", "1"), ("b", "2"), ("c", "2")):
            await good(session, "POST", ONE, disk("v1", name, size=size))
        found = await good(session, "GET", f"{TWO}?fieldSelector=spec.capacity%3D2")
        assert [item["metadata"]["name"] for item in found["items"]] == ["b", "c"]
        found = await good(session, "GET", f"{ONE}?fieldSelector=spec.size!%3D2")
        assert [item["metadata"]["name"] for item in found["items"]] == ["a"]
        status, answer = await session.call("GET", f"{TWO}?fieldSelector=spec.size%3D2")
        assert (status, answer["message"].rpartition(": ")[2]) == (400, "spec.size")


async def test_objects_are_rewritten_in_the_new_storage_version(hooks: Hooks) -> None:
    """An update without changes is enough, as storage migrators rely on."""
    async with world(hooks) as (server, session):
        await good(session, "POST", ONE, disk("v1", "a", size="1"))
        path = f"{DEFINITIONS}/disks.rec.io"
        found = await good(session, "GET", path)
        for each in found["spec"]["versions"]:
            each["storage"] = each["name"] == "v2"
        changed = await good(session, "PUT", path, found)
        assert changed["status"]["storedVersions"] == ["v1", "v2"]
        await server.core.watch_cache.wait_fresh()
        assert stored(server, "a") == ("rec.io/v1", {"size": "1"})
        assert (await good(session, "GET", f"{TWO}/a"))["spec"] == {"capacity": "1"}
        await good(session, "PUT", f"{ONE}/a", await good(session, "GET", f"{ONE}/a"))
        await server.core.watch_cache.wait_fresh()
        assert stored(server, "a") == ("rec.io/v2", {"capacity": "1"})
        assert (await good(session, "GET", f"{ONE}/a"))["spec"] == {"size": "1"}
        changed = await good(session, "GET", path)
        del changed["spec"]["versions"][0]
        status, refused = await session.call("PUT", path, changed)
        assert status == 422
        assert refused["message"].startswith(
            'CustomResourceDefinition.apiextensions.k8s.io "disks.rec.io" is invalid: '
            'status.storedVersions[0]: Invalid value: "v1": missing from spec.versions; v1 was '
        )
        body = {"status": {"storedVersions": ["v2"]}}
        await good(session, "PATCH", f"{path}/status", body, content_type=MERGE)
        changed = await good(session, "GET", path)
        del changed["spec"]["versions"][0]
        await good(session, "PUT", path, changed)
        assert (await session.call("GET", ONE))[0] == 404
        assert (await good(session, "GET", TWO))["items"][0]["spec"] == {"capacity": "1"}


async def test_webhooks_and_policies_see_the_version_they_ask_for(hooks: Hooks) -> None:
    from tests.k8slite.apiserver.hooks import register

    rule = {
        "apiGroups": ["rec.io"],
        "apiVersions": ["v2"],
        "operations": ["*"],
        "resources": ["disks"],
    }
    async with world(hooks) as (_, session):
        hooks.answers["/see"] = lambda request: {
            "patch": [{"op": "replace", "path": "/spec/capacity", "value": "9"}]
        }
        await register(session, hooks, "mutating", "a", "see", rules=[rule])
        hooks.paths()
        made = await good(session, "POST", ONE, disk("v1", "a", size="1"))
        asked = [request for path, request in hooks.asked if path == "/see"]
        assert asked[0]["object"]["spec"] == {"capacity": "1"}
        assert asked[0]["kind"]["version"] == "v2"
        assert made["spec"] == {"size": "9"}


async def test_names_that_are_taken() -> None:
    async with open_test_apiserver() as server, open_session(server) as session:
        await establish(server, session, definition(None))
        other = definition(None)
        other["metadata"]["name"] = "plates.rec.io"
        other["spec"]["names"] = {
            "plural": "plates",
            "singular": "disk",
            "kind": "Disk",
            "shortNames": ["p", "disks"],
        }
        path = f"{DEFINITIONS}/plates.rec.io"
        await good(session, "POST", DEFINITIONS, other)
        with trio.fail_after(30):
            while not (found := (await good(session, "GET", path))["status"])["conditions"]:
                await trio.sleep(0.01)
        conditions = {c["type"]: c for c in found["conditions"]}
        assert conditions["NamesAccepted"]["reason"] == "ListKindConflict"
        assert conditions["NamesAccepted"]["message"] == '"DiskList" is already in use'
        assert conditions["Established"]["status"] == "False"
        assert conditions["Established"]["reason"] == "NotAccepted"
        assert found["acceptedNames"] == {"plural": "plates", "kind": ""}
        assert (await session.call("GET", ONE.replace("disks", "plates")))[0] == 404
        await good(session, "DELETE", f"{DEFINITIONS}/disks.rec.io")
        with trio.fail_after(30):
            while (await session.call("GET", ONE.replace("disks", "plates")))[0] == 404:
                await trio.sleep(0.01)


SELECTABLE: list[tuple[str, str]] = [
    (".spec.none", "is an invalid path: does not refer to a valid field"),
    ("spec.size", "is an invalid path: expected [ or . but got: spec"),
    (".spec['size']", "is an invalid path: array notation is not allowed"),
    (".metadata.name", "is an invalid path: does not refer to a valid field"),
    (
        ".spec",
        "must point to a field of type string, boolean or integer. Enum string fields and "
        "strings with formats are allowed.",
    ),
]


@pytest.mark.parametrize(("path", "message"), SELECTABLE)
async def test_fields_that_cannot_be_selected(path: str, message: str) -> None:
    async with open_test_apiserver() as server, open_session(server) as session:
        body = definition(None)
        body["spec"]["versions"][0]["selectableFields"] = [{"jsonPath": path}]
        status, answer = await session.call("POST", DEFINITIONS, body)
        assert (status, answer["details"]["causes"][0]["message"]) == (
            422,
            f'Invalid value: "{path}": {message}',
        )


async def test_every_server_publishes_a_definition(hooks: Hooks) -> None:
    store = MemoryStore()
    hooks.answers["/convert"] = converts
    async with (
        open_test_apiserver(store, identity="one") as first,
        open_test_apiserver(store, identity="two") as second,
        open_session(first) as one,
        open_session(second) as two,
    ):
        await good(one, "POST", DEFINITIONS, definition(hooks))
        for path in ("/apis/rec.io/v2", "/openapi/v3/apis/rec.io/v2", "/apis/rec.io"):
            for session in (one, two):
                with trio.fail_after(30):
                    while (await session.call("GET", path))[0] != 200:
                        await trio.sleep(0.01)
        await good(one, "POST", ONE, disk("v1", "a", size="5"))
        assert (await good(two, "GET", f"{TWO}/a"))["spec"] == {"capacity": "5"}
        _, groups = await two.call("GET", "/apis")
        (group,) = [g for g in groups["groups"] if g["name"] == "rec.io"]
        assert [v["version"] for v in group["versions"]] == ["v2", "v1"]
        _, index = await two.call("GET", "/openapi/v3")
        assert {"apis/rec.io/v1", "apis/rec.io/v2"} <= index["paths"].keys()


REVIEWS: list[tuple[list[str], str]] = [
    ([], "Required value"),
    (["v9"], 'Invalid value: ["v9"]: must include at least one of v1, v1beta1'),
]


@pytest.mark.parametrize(("versions", "message"), REVIEWS)
async def test_versions_of_reviews(hooks: Hooks, versions: list[str], message: str) -> None:
    async with open_test_apiserver() as server, open_session(server) as session:
        body = definition(hooks)
        body["spec"]["conversion"]["webhook"]["conversionReviewVersions"] = versions
        status, answer = await session.call("POST", DEFINITIONS, body)
        assert (status, answer["details"]["causes"][0]["message"]) == (422, message)


async def test_nobody_is_served_by_a_webhook_that_nobody_vouches_for(hooks: Hooks) -> None:
    wanted = definition(hooks)
    name, client = (
        wanted["metadata"]["name"],
        wanted["spec"]["conversion"]["webhook"]["clientConfig"],
    )

    def trusting(bundle: str) -> dict[str, Any]:
        webhook = {"clientConfig": {"caBundle": bundle}}
        return {"spec": {"conversion": {"webhook": webhook}}}

    client["caBundle"] = "Cg=="  # as in manifests before a certificate manager fills it in
    async with open_test_apiserver() as server, open_session(server) as session:
        async with open_watch(server, f"{DEFINITIONS}?watch=1") as watch:
            await good(session, "POST", DEFINITIONS, wanted)
            told = await _told(watch, name, "InvalidCABundle")
            assert told["message"] == "The conversion webhook CABundle is invalid"
            path = f"{DEFINITIONS}/{name}"
            await good(session, "PATCH", path, trusting("Cgo="), content_type=MERGE)
            await good(session, "PATCH", path, trusting(hooks.ca), content_type=MERGE)
            assert (await _told(watch, name, "InitialNamesAccepted"))["status"] == "True"
        status, answer = await session.call("PATCH", path, trusting("Cg=="), content_type=MERGE)
        assert (status, answer["details"]["causes"]) == (
            422,
            [
                {
                    "reason": "FieldValueInvalid",
                    "message": 'Invalid value: "Cg==": unable to load root certificates: '
                    "unable to parse bytes as PEM block",
                    "field": "spec.conversion.webhookClientConfig.caBundle",
                }
            ],
        )


async def _told(watch: Any, name: str, reason: str) -> dict[str, Any]:
    """Wait until the definition's condition Established has this reason, and return it."""
    with trio.fail_after(30):
        while True:
            obj = (await watch.next())["object"]
            for condition in (obj.get("status") or {}).get("conditions") or ():
                if obj["metadata"]["name"] == name and condition["reason"] == reason:
                    return dict(condition)


def owned(obj: dict[str, Any]) -> dict[tuple[str, str], list[str]]:
    """The fields of the spec by their owner (manager, version)."""
    return {
        (entry["manager"], entry["apiVersion"].rpartition("/")[2]): sorted(
            entry["fieldsV1"].get("f:spec", {})
        )
        for entry in obj["metadata"]["managedFields"]
        if entry["fieldsV1"].get("f:spec")
    }


async def test_fields_are_owned_across_versions(hooks: Hooks) -> None:
    async with world(hooks) as (_, session):

        async def apply(version: str, manager: str, force: str = "", **spec: Any) -> Any:
            path = f"{ONE if version == 'v1' else TWO}/a?fieldManager={manager}{force}"
            body = orjson.dumps(disk(version, "a", **spec))
            return await session.call("PATCH", path, body, content_type=APPLY)

        _, made = await apply("v2", "me", capacity="5", replicas=1)
        assert owned(made) == {("me", "v2"): ["f:capacity", "f:replicas"]}
        # A conflict names the field as the owner's version calls it.
        status, refused = await apply("v1", "you", size="6")
        assert (status, [c["field"] for c in refused["details"]["causes"]]) == (
            409,
            [".spec.capacity"],
        )
        _, shared = await apply("v1", "you", size="5")
        assert owned(shared) == {
            ("me", "v2"): ["f:capacity", "f:replicas"],
            ("you", "v1"): ["f:size"],
        }
        # Applying fewer fields gives up the others, in any version; fields of other owners stay.
        _, less = await apply("v1", "me")
        assert less["spec"] == {"size": "5"}
        assert owned(less) == {("you", "v1"): ["f:size"]}
        _, taken = await apply("v2", "me", "&force=true", capacity="7")
        assert owned(taken) == {("me", "v2"): ["f:capacity"]}
        # An update in one version takes ownership from managers of the other.
        patch = {"spec": {"size": "8"}}
        path = f"{ONE}/a?fieldManager=editor"
        edited = await good(session, "PATCH", path, patch, content_type=MERGE)
        assert owned(edited) == {("editor", "v1"): ["f:size"]}
        _, gone = await apply("v1", "last", "&force=true", size="9")
        assert owned(gone) == {("last", "v1"): ["f:size"]}
        _, empty = await apply("v2", "last")
        assert "size" not in (await good(session, "GET", f"{ONE}/a")).get("spec", {}), empty
