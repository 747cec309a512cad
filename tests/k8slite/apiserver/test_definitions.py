"""Definitions whose names or fields could be mistaken for built-in ones, and their deletion."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.apiserver.server import Apiserver
from tests.k8slite.apiserver.support import Session, open_watch

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
THINGS = "/apis/example.org/v1/things"


async def define(server: Apiserver, session: Session, name: str = "things.example.org") -> None:
    plural, _, group = name.partition(".")
    fields = ("source", "name")
    schema = {"type": "object", "properties": {field: {"type": "string"} for field in fields}}
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": schema},
        "selectableFields": [{"jsonPath": f".{field}"} for field in fields],
    }
    names = {"plural": plural, "kind": "Thing"}
    definition = {
        "metadata": {"name": name, "annotations": {"api-approved.kubernetes.io": "unapproved"}},
        "spec": {"group": group, "scope": "Cluster", "names": names, "versions": [version]},
    }
    async with open_watch(server, f"{DEFINITIONS}?watch=1") as watch:
        assert (await session.call("POST", DEFINITIONS, definition))[0] == 201
        while await watch.brief() != ("MODIFIED", name):
            pass


async def undefine(server: Apiserver, session: Session, name: str) -> None:
    async with open_watch(server, f"{DEFINITIONS}?watch=1") as watch:
        await session.call("DELETE", f"{DEFINITIONS}/{name}")
        while await watch.brief() != ("DELETED", name):
            pass


def thing(called: str, **fields: str) -> Obj:
    return {"apiVersion": "example.org/v1", "kind": "Thing", "metadata": {"name": called}, **fields}


async def test_fields_that_built_in_kinds_have_too(server: Apiserver, session: Session) -> None:
    await define(server, session)
    async with open_watch(server, f"{THINGS}?watch=1&fieldSelector=source=s,name=a") as watch:
        await session.call("POST", THINGS, thing("a", source="s", name="b"))
        await session.call("POST", THINGS, thing("b", source="s", name="a"))
        assert await watch.brief() == ("ADDED", "b")


async def test_objects_go_though_no_version_is_served(server: Apiserver, session: Session) -> None:
    await define(server, session)
    assert (await session.call("POST", THINGS, thing("a")))[0] == 201
    patch = [{"op": "replace", "path": "/spec/versions/0/served", "value": False}]
    path, media = f"{DEFINITIONS}/things.example.org", "application/json-patch+json"
    assert (await session.call("PATCH", path, patch, content_type=media))[0] == 200
    await undefine(server, session, "things.example.org")
    await define(server, session)
    assert (await session.call("GET", THINGS))[1]["items"] == []


async def test_built_in_objects_outlive_their_namesake(server: Apiserver, session: Session) -> None:
    path = "/apis/node.k8s.io/v1/runtimeclasses"
    await session.call("POST", path, {"metadata": {"name": "a"}, "handler": "h"})
    await define(server, session, "runtimeclasses.node.k8s.io")
    await undefine(server, session, "runtimeclasses.node.k8s.io")
    assert (await session.call("GET", f"{path}/a"))[0] == 200
