"""Lists and watches: their revisions, and that a watch misses no event."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest
import trio

from k8slite.apiserver import Apiserver
from k8slite.apiserver.store.memory import MemoryStore
from tests.k8slite.apiserver.support import (
    ADMIN,
    Session,
    both_protocols,
    config_map,
    encode_request,
    open_session,
    open_test_apiserver,
    open_watch,
    pod,
)

pytestmark = both_protocols(pytest.mark.long)

MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
MERGE = "application/merge-patch+json"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
WATCH_LIST = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"


def labelled(name: str, **labels: str) -> dict[str, Any]:
    body = config_map(name)
    body["metadata"]["labels"] = labels
    return body


async def test_a_watch_goes_on_where_the_list_ended(server: Apiserver, session: Session) -> None:
    await session.call("POST", MAPS, config_map("a"))
    _, found = await session.call("GET", MAPS)
    version = found["metadata"]["resourceVersion"]
    await session.call("POST", MAPS, config_map("b"))
    async with open_watch(server, f"{MAPS}?watch=1&resourceVersion={version}") as watch:
        await session.call("PATCH", f"{MAPS}/a", {"data": {"k": "v"}}, content_type=MERGE)
        await session.call("DELETE", f"{MAPS}/b")
        assert [await watch.brief() for _ in range(3)] == [
            ("ADDED", "b"),
            ("MODIFIED", "a"),
            ("DELETED", "b"),
        ]


async def test_a_watch_without_version_begins_with_what_is_there(
    server: Apiserver, session: Session
) -> None:
    await session.call("POST", MAPS, config_map("a"))
    for query in ("watch=1", "watch=true&resourceVersion=0"):
        async with open_watch(server, f"{MAPS}?{query}") as watch:
            assert await watch.brief() == ("ADDED", "a")


async def test_leaving_a_selection_is_a_deletion(server: Apiserver, session: Session) -> None:
    async with open_watch(server, f"{MAPS}?watch=1&labelSelector=x%3Dy") as watch:
        await session.call("POST", MAPS, labelled("a", x="y"))
        await session.call("POST", MAPS, labelled("b", x="z"))
        for labels in ({"x": "z"}, {"x": "y"}):
            patch = {"metadata": {"labels": labels}}
            await session.call("PATCH", f"{MAPS}/a", patch, content_type=MERGE)
        first = [await watch.next() for _ in range(3)]
        assert [e["type"] for e in first] == ["ADDED", "DELETED", "ADDED"]
        assert first[1]["object"]["metadata"]["labels"] == {"x": "y"}


async def test_pods_of_one_node(server: Apiserver, session: Session) -> None:
    async with open_watch(server, "/api/v1/pods?watch=1&fieldSelector=spec.nodeName%3Dn1") as watch:
        for name, node in (("p", "n1"), ("q", "n2")):
            await session.call("POST", PODS, pod(name))
            binding = {"metadata": {"name": name}, "target": {"kind": "Node", "name": node}}
            await session.call("POST", f"{PODS}/{name}/binding", binding)
        await session.call("DELETE", f"{PODS}/p", {"gracePeriodSeconds": 0})
        assert await watch.brief() == ("ADDED", "p")
        assert await watch.brief() == ("DELETED", "p")


async def test_watch_list_ends_with_a_marked_bookmark(server: Apiserver, session: Session) -> None:
    await session.call("POST", MAPS, config_map("a"))
    async with open_watch(server, f"{MAPS}?watch=1&{WATCH_LIST}") as watch:
        assert await watch.brief() == ("ADDED", "a")
        mark = await watch.next()
        assert mark["type"] == "BOOKMARK"
        metadata = mark["object"]["metadata"]
        assert metadata["annotations"] == {"k8s.io/initial-events-end": "true"}
        await session.call("POST", MAPS, config_map("b"))
        later = await watch.next()
        assert int(later["object"]["metadata"]["resourceVersion"]) > int(
            metadata["resourceVersion"]
        )


async def test_a_list_by_watch_can_be_a_table(server: Apiserver, session: Session) -> None:
    for name in "ab":
        await session.call("POST", MAPS, config_map(name))
    async with open_watch(server, f"{MAPS}?watch=1&{WATCH_LIST}", accept=TABLE) as watch:
        first, second, end = [(await watch.next())["object"] for _ in range(3)]
    assert [each["rows"][0]["cells"][0] for each in (first, second)] == ["a", "b"]
    assert [bool(each["columnDefinitions"]) for each in (first, second)] == [True, False]
    marks = end["rows"][0]["object"]["metadata"]["annotations"]
    assert marks == {"k8s.io/initial-events-end": "true"}


async def test_timeouts_end_a_watch_cleanly(server: Apiserver) -> None:
    async with open_watch(server, f"{MAPS}?watch=1&timeoutSeconds=1") as watch:
        with trio.fail_after(10), pytest.raises(EOFError):
            await watch.next()
        assert watch.ended


async def test_a_bookmark_comes_before_the_timeout(server: Apiserver, session: Session) -> None:
    path = f"{MAPS}?watch=1&timeoutSeconds=3&allowWatchBookmarks=true"
    async with open_watch(server, path) as watch:
        _, other = await session.call("POST", "/api/v1/namespaces", {"metadata": {"name": "a"}})
        mark = await watch.next()
        assert mark["type"] == "BOOKMARK"
        assert mark["object"]["metadata"] == {
            "resourceVersion": other["metadata"]["resourceVersion"]
        }


async def test_history_that_is_gone_is_told(session: Session) -> None:
    async with open_test_apiserver(watch_history_events=3) as server:
        async with open_session(server) as mine:
            for i in range(6):
                await mine.call("POST", MAPS, config_map(f"c{i}"))
        async with open_watch(server, f"{MAPS}?watch=1&resourceVersion=5") as watch:
            event = await watch.next()
            assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
            assert event["object"]["reason"] == "Expired"


async def test_a_streaming_list_from_the_future_ends_with_an_error_event(server, monkeypatch):
    monkeypatch.setattr("k8slite.apiserver.watching.watch_cache.REVISION_WAIT_SECONDS", 0.01)
    async with open_watch(server, f"{MAPS}?watch=1&{WATCH_LIST}&resourceVersion=999999") as watch:
        event = await watch.next()
        assert (event["type"], event["object"]["code"]) == ("ERROR", 504)


async def test_a_stuck_client_is_let_go() -> None:
    """A client that reads nothing fills its socket, then its queue; then it is disconnected."""
    async with open_test_apiserver(watch_queue_events_max=20) as server:
        stream = await trio.open_tcp_stream(server.address.host, server.address.port)
        async with stream:
            await stream.send_all(
                encode_request("GET", f"{MAPS}?watch=1&resourceVersion=0", None, "", "", ADMIN)
            )
            cache = server.core.watch_cache.raw_cache("", "configmaps")
            value = b"x" * 200_000
            raw = b'{"metadata":{"name":"c"},"data":{"k":"%b"}}' % value
            with trio.fail_after(20):
                while not cache.groups.members():
                    await trio.lowlevel.checkpoint()
                while cache.groups.members():
                    revision = server.core.watch_cache.revision
                    cache.apply("default/c", revision, raw)
                    await trio.lowlevel.checkpoint()


async def test_pages_expire_though_nothing_has_changed() -> None:
    async with open_test_apiserver(compact_seconds=0.1) as server, open_session(server) as session:
        for name in "abc":
            await session.call("POST", MAPS, config_map(name))
        _, first = await session.call("GET", f"{MAPS}?limit=1")
        await session.call("POST", "/api/v1/namespaces", {"metadata": {"name": "other"}})
        status, again = 200, f"{MAPS}?limit=1&continue={first['metadata']['continue']}"
        with trio.fail_after(20):
            while status == 200:
                status, answer = await session.call("GET", again)
        assert (status, answer["reason"]) == (410, "Expired")


async def test_pages_are_of_one_revision(server: Apiserver, session: Session) -> None:
    for i in range(5):
        await session.call("POST", MAPS, config_map(f"c{i}"))
    _, first = await session.call("GET", f"{MAPS}?limit=2")
    assert first["metadata"]["remainingItemCount"] == 3
    await session.call("DELETE", f"{MAPS}/c4")
    await session.call("POST", MAPS, config_map("c2x"))
    token = first["metadata"]["continue"]
    _, second = await session.call("GET", f"{MAPS}?limit=2&continue={token}")
    token = second["metadata"]["continue"]
    _, third = await session.call("GET", f"{MAPS}?limit=2&continue={token}")
    names = [item["metadata"]["name"] for page in (first, second, third) for item in page["items"]]
    assert names == ["c0", "c1", "c2", "c3", "c4"]
    versions = {page["metadata"]["resourceVersion"] for page in (first, second, third)}
    assert len(versions) == 1
    await server.core.store.compact(server.core.watch_cache.revision)
    token = first["metadata"]["continue"]
    status, refused = await session.call("GET", f"{MAPS}?limit=2&continue={token}")
    assert (status, refused["reason"]) == (410, "Expired")
    # The new token continues from there, with the current state.
    token = refused["metadata"]["continue"]
    _, rest = await session.call("GET", f"{MAPS}?limit=2&continue={token}")
    assert [item["metadata"]["name"] for item in rest["items"]] == ["c2", "c2x"]
    token = rest["metadata"]["continue"]
    _, last = await session.call("GET", f"{MAPS}?limit=2&continue={token}")
    assert [item["metadata"]["name"] for item in last["items"]] == ["c3"]
    assert last["metadata"]["resourceVersion"] == rest["metadata"]["resourceVersion"]


@pytest.mark.parametrize(
    ("query", "status", "message"),
    [
        ("limit=abc", 400, 'strconv.ParseInt: parsing "abc": invalid syntax'),
        ("resourceVersion=99999999", 504, "Timeout: Too large resource version: 99999999"),
        (
            "resourceVersionMatch=Exact",
            422,
            'ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: '
            "resourceVersionMatch is forbidden unless resourceVersion is provided",
        ),
        (
            "resourceVersionMatch=Exact&resourceVersion=0&continue=x",
            422,
            'ListOptions.meta.k8s.io "" is invalid: [resourceVersionMatch: Forbidden: '
            "resourceVersionMatch is forbidden when continue is provided, resourceVersionMatch: "
            'Forbidden: resourceVersionMatch "exact" is forbidden for resourceVersion "0"]',
        ),
        (
            "resourceVersionMatch=Odd&resourceVersion=odd",
            422,
            'ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Unsupported value: "Odd"',
        ),
        ("resourceVersion=odd", 400, "invalid resource version: resourceVersion: Invalid value"),
        ("labelSelector=a%20b%20c", 400, "unable to parse requirement: found 'b'"),
        ("continue=x", 400, "invalid continue token: continue key is not valid"),
    ],
)
async def test_what_a_list_may_not_ask(
    session: Session, monkeypatch: pytest.MonkeyPatch, query: str, status: int, message: str
) -> None:
    monkeypatch.setattr("k8slite.apiserver.watching.watch_cache.REVISION_WAIT_SECONDS", 0.05)
    got, refused = await session.call("GET", f"{MAPS}?{query}")
    assert got == status
    assert refused["message"].startswith(message)


async def test_a_list_of_any_age_is_whole(session: Session) -> None:
    for name in "abc":
        await session.call("POST", MAPS, config_map(name))
    _, found = await session.call("GET", f"{MAPS}?limit=2&resourceVersion=0")
    assert len(found["items"]) == 3
    assert "continue" not in found["metadata"]


async def test_older_states_can_be_read_exactly(session: Session) -> None:
    _, made = await session.call("POST", MAPS, config_map("a", k="old"))
    version = made["metadata"]["resourceVersion"]
    await session.call("PATCH", f"{MAPS}/a", {"data": {"k": "new"}}, content_type=MERGE)
    _, found = await session.call(
        "GET", f"{MAPS}?resourceVersion={version}&resourceVersionMatch=Exact"
    )
    assert [item["data"] for item in found["items"]] == [{"k": "old"}]
    assert found["metadata"]["resourceVersion"] == version


async def test_tables_and_metadata_only(server: Apiserver, session: Session) -> None:
    await session.call("POST", MAPS, config_map("a", k="v"))
    _, table = await session.call("GET", MAPS, accept=TABLE)
    assert (table["kind"], table["rows"][0]["cells"][:2]) == ("Table", ["a", 1])
    _, partial = await session.call(
        "GET", MAPS, accept="application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
    )
    assert partial["kind"] == "PartialObjectMetadataList"
    assert "data" not in partial["items"][0]
    status, _ = await session.call("GET", MAPS, accept="text/html")
    assert status == 406
    async with open_watch(server, f"{MAPS}?watch=1", accept=TABLE) as watch:
        await session.call("POST", MAPS, config_map("b"))
        first, second = await watch.next(), await watch.next()
        assert first["object"]["columnDefinitions"][0]["name"] == "Name"
        assert second["object"]["columnDefinitions"] is None
        assert second["object"]["rows"][0]["cells"][0] == "b"


async def test_events_have_two_faces(session: Session) -> None:
    event = {
        "metadata": {"name": "e"},
        "involvedObject": {"kind": "Pod", "name": "p", "namespace": "default"},
        "reason": "Because",
        "message": "so it is",
    }
    status, _ = await session.call("POST", "/api/v1/namespaces/default/events", event)
    assert status == 201
    path = "/apis/events.k8s.io/v1/namespaces/default/events"
    _, found = await session.call("GET", f"{path}/e")
    assert (found["note"], found["regarding"]["name"]) == ("so it is", "p")
    _, found = await session.call("GET", path)
    assert found["items"][0]["note"] == "so it is"
    core = "/api/v1/namespaces/default/events"
    for at, field, there in (
        (path, "regarding.name%3Dp", 1),
        (path, "regarding.kind%3DNode", 0),
        (path, "reportingController%3D,reason%3DBecause", 1),
        (path, "involvedObject.name%3Dp", None),
        (core, "involvedObject.name%3Dp", 1),
        (core, "regarding.name%3Dp", None),
    ):
        status, found = await session.call("GET", f"{at}?fieldSelector={field}")
        assert (status, len(found.get("items", ()))) == (
            (200, there) if there is not None else (400, 0)
        )


class SlowStore(MemoryStore):
    """Reports its current revision only when permitted."""

    def __init__(self) -> None:
        super().__init__()
        self.may_tell = trio.Event()
        self.may_tell.set()
        self.asked = trio.Event()

    async def current_revision(self) -> int:
        self.asked.set()
        await self.may_tell.wait()
        return await super().current_revision()


async def test_watches_end_well_when_the_server_stops() -> None:
    """One watch is open; the other begins after the open ones have been closed."""
    store, stop = SlowStore(), trio.Event()

    async def serve(task_status: trio.TaskStatus[Apiserver]) -> None:
        async with open_test_apiserver(store, drain_seconds=1000.0) as server:
            task_status.started(server)
            await stop.wait()

    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            server = await nursery.start(serve)
            async with open_watch(server, f"{MAPS}?watch=1&resourceVersion=1") as watch:
                store.may_tell, store.asked = trio.Event(), trio.Event()
                async with open_session(server) as late:
                    request = encode_request("GET", f"{MAPS}?watch=1", None, "", "", ADMIN)
                    await late.stream.send_all(request)
                    await store.asked.wait()
                    stop.set()
                    while not server.core.connections.closing:
                        await trio.sleep(0.01)
                    store.may_tell.set()
                    said = b"".join([bytes(chunk) async for chunk in late.stream])
                    assert said.startswith(b"HTTP/1.1 200 OK")
                    assert said.endswith(b"0\r\n\r\n")
                while not watch.ended:
                    with contextlib.suppress(EOFError):
                        await watch.next()


@pytest.mark.parametrize("busy", [False, True], ids=["from the mirror", "from the store"])
@pytest.mark.parametrize("selector", ["labelSelector=on=a", "fieldSelector=spec.nodeName=a"])
async def test_selected_pages_keep_their_limit(session: Session, selector: str, busy: bool) -> None:
    async def create(namespace: str, name: str, node: str) -> None:
        home = f"/api/v1/namespaces/{namespace}"
        await session.call("POST", f"{home}/serviceaccounts", {"metadata": {"name": "default"}})
        spec = {"nodeName": node, "containers": [{"name": "c", "image": "i"}]}
        body = {"metadata": {"name": name, "labels": {"on": node}}, "spec": spec}
        assert (await session.call("POST", f"{home}/pods", body))[0] == 201

    await create("kube-system", "other", "a")
    for number, node in enumerate("aabaaa"):
        await create("default", str(number), node)
    path = f"/api/v1/namespaces/default/pods?{selector}&limit=2&continue="
    pages = [(await session.call("GET", path))[1]]
    if busy:
        await create("default", "late", "a")
        await session.call("GET", path)
    while token := pages[-1]["metadata"].get("continue"):
        pages.append((await session.call("GET", path + token))[1])
    names = ["".join(item["metadata"]["name"] for item in page["items"]) for page in pages]
    assert names == ["01", "34", "5"]
