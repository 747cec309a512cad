"""Faults of the API, against servers in this process. Alice is the operator."""

from __future__ import annotations

import subprocess
import sys

import pytest
import trio

from k8slite.api.encoding.protobuf_reader import read_envelope
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.lab.faults.api_faults import FOREIGN
from tests.k8slite.apiserver.support import (
    ALICE,
    both_protocols,
    config_map,
    encode_request,
    open_session,
    open_test_apiserver,
    open_watch,
    pod,
)
from tests.k8slite.apiserver.websocket_client import open_socket_watch

MAPS = "/api/v1/namespaces/default/configmaps"
WATCH = f"{MAPS}?watch=true"
FAULTS = "/k8slite/faults"
MERGE = {"content_type": "application/merge-patch+json"}
NO_ANSWER = AssertionError, trio.BrokenResourceError


async def make_admin(session, kind, name, **more):
    binding = {
        "metadata": {"name": name},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": kind, "name": name, **more}],
    }
    path = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    assert (await session.call("POST", path, binding))[0] == 201


@pytest.fixture
async def alice(server, session):
    await make_admin(session, "User", "alice")
    async with open_session(server, ALICE) as opened:
        yield opened


def all_transports():
    """Mark a test to run with a `watching` over HTTP/1.1, over HTTP/2 and over WebSocket."""
    variants = [("http1", open_watch), ("http2", open_watch), ("http1", open_socket_watch)]
    return pytest.mark.parametrize(
        ("protocol", "watching"),
        variants,
        indirect=["protocol"],
        ids=["http1", "http2", "websocket"],
    )


async def aim(session, fault, identity="alice", **options):
    step = {"api": {"fault": fault, "identity": identity, **options}}
    status, state = await session.call("POST", FAULTS, step)
    assert status == 200, state
    return state


async def wait_for_hit(session):
    with trio.fail_after(20):
        while not (await session.call("GET", FAULTS))[1]["faults"][-1]["hits"]:
            await trio.sleep(0.01)


async def names(session, query=""):
    _, listed = await session.call("GET", MAPS + query)
    return [item["metadata"]["name"] for item in listed["items"]]


async def assert_silent(watch):
    with trio.move_on_after(0.1):
        pytest.fail(f"the watch got {await watch.next()}")


@both_protocols()
async def test_only_the_owner_may_use_faults_and_no_cluster_admin(server, session, alice):
    step = {"api": {"fault": "refusal", "identity": "admin"}}
    for method, path, body in (
        ("POST", FAULTS, step),
        ("DELETE", FAULTS, None),
        ("GET", "/k8slite/changes", None),
        ("GET", "/k8slite/requests?identity=admin", None),
    ):
        assert (await alice.call(method, path, body))[0] == 403
        assert (await alice.call(method, path, body, token=""))[0] == 403
    request = encode_request("POST", FAULTS, step, "application/json", "*/*", ALICE)
    as_owner = b"\r\nImpersonate-User: admin\r\nImpersonate-Group: system:masters\r\nHost"
    await alice.stream.send_all(request.replace(b"\r\nHost", as_owner))
    assert b" 403 " in await alice.stream.receive_some()
    assert (await session.call("GET", FAULTS))[1] == {"faults": []}


@pytest.mark.parametrize(
    ("step", "words"),
    [
        ({"api": {"fault": "lost-replay", "identity": "a"}}, "did you mean 'lost-reply'"),
        ({"api": {"fault": "refusal", "identity": "a", "status": 404}}, "429, 500 or 503"),
        ({"api": {"fault": "lost-reply", "identity": "a", "verb": "get"}}, "only at writes"),
        ({"api": {"fault": "absence", "identity": "a", "status": 500}}, "only to refusal"),
        ({"api": {"fault": "time-travel", "identity": "a", "revision": 10**9}}, "future"),
        ({"kill": "raft-leader"}, "no fault of the API"),
        ([], "JSON object"),
    ],
)
async def test_a_mistaken_fault_is_refused(session, step, words):
    status, answer = await session.call("POST", FAULTS, step)
    assert status == 400
    assert words in answer["message"]


@both_protocols()
async def test_a_refusal_hits_the_nth_matching_request_of_one_identity(session, alice):
    await aim(session, "refusal", status=429, verb="create", resource="cm", object="a*", nth=2)
    assert (await session.call("POST", MAPS, config_map("a0")))[0] == 201
    answers = []
    for name in ("b1", "a1", "a2", "a3"):
        status, _ = await alice.call("POST", MAPS, config_map(name))
        answers.append((status, alice.headers.get("retry-after")))
    assert answers == [(201, None), (201, None), (429, "1"), (201, None)]
    assert await names(session) == ["a0", "a1", "a3", "b1"]


@both_protocols()
async def test_a_fault_fires_once_among_several_servers():
    store = MemoryStore()
    async with (
        open_test_apiserver(store, authorization=False) as one,
        open_test_apiserver(store, authorization=False, identity="apiserver-2") as other,
        open_session(one) as owner,
    ):
        await aim(owner, "refusal", verb="create", nth=3)
        await other.core.watch_cache.wait_fresh()
        statuses = []

        async def create(server, name):
            async with open_session(server, ALICE) as alice:
                statuses.append((await alice.call("POST", MAPS, config_map(name)))[0])

        async with trio.open_nursery() as nursery:
            for number in range(8):
                nursery.start_soon(create, (one, other)[number % 2], f"m{number}")
        assert sorted(statuses) == [201] * 7 + [503]


@both_protocols()
async def test_a_lost_reply_is_triggered_by_the_changed_field_and_recorded(session, alice):
    await alice.call("POST", MAPS, config_map("a", x="1", y="1"))
    await aim(session, "lost-reply", fields=["data.y"])
    statuses = [
        (await alice.call("PATCH", f"{MAPS}/a", {"data": data}, **MERGE))[0]
        for data in ({"x": "2"}, {"y": "1"}, {"y": "2"}, {"y": "3"})
    ]
    assert statuses == [200, 200, 504, 200]
    _, record = await session.call("GET", "/k8slite/requests?identity=alice")
    assert [(r["status"], r["changes"], r["faults"]) for r in record["requests"]] == [
        (200, ["data.x"], []),
        (200, [], []),
        (504, ["data.y"], ["lost-reply"]),
        (200, ["data.y"], []),
    ]


@both_protocols()
async def test_a_conflict_is_a_real_change_by_another_party(session, alice):
    _, read = await alice.call("POST", MAPS, config_map("a"))
    await aim(session, "conflict")
    assert (await alice.call("PUT", f"{MAPS}/a", {**read, "data": {"x": "1"}}))[0] == 409
    await aim(session, "conflict", change="finalizer")
    _, patched = await alice.call("PATCH", f"{MAPS}/a", {"data": {"x": "2"}}, **MERGE)
    assert FOREIGN in patched["metadata"]["labels"]
    assert patched["metadata"]["finalizers"] == [FOREIGN]
    await aim(session, "conflict", change="remove-finalizer")
    _, patched = await alice.call("PATCH", f"{MAPS}/a", {"data": {"x": "3"}}, **MERGE)
    assert "finalizers" not in patched["metadata"]


@both_protocols()
async def test_a_crash_commits_the_write_and_kills_the_pod_of_its_token(server, session):
    pods = "/api/v1/namespaces/default/pods"
    await session.call("POST", pods, pod("operator"))
    await make_admin(session, "ServiceAccount", "default", namespace="default")
    bound = {"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "operator"}}}
    path = "/api/v1/namespaces/default/serviceaccounts/default/token"
    token = (await session.call("POST", path, bound))[1]["status"]["token"]
    await aim(session, "crash-after-write", "default/default")

    async def write():
        async with open_session(server, token) as operator:
            with pytest.raises(NO_ANSWER):
                await operator.call("POST", MAPS, config_map("a"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        with trio.fail_after(20):
            while (await session.call("GET", f"{pods}/operator"))[0] != 404:
                await trio.sleep(0.01)
        assert await names(session) == ["a"]
        await session.call("DELETE", FAULTS)


@all_transports()
async def test_a_lagging_watch_gets_every_event_in_order_and_others_flow(
    server, session, alice, watching
):
    secrets = "/api/v1/namespaces/default/secrets"
    async with (
        watching(server, WATCH, token=ALICE) as lagging,  # it began before the fault
        watching(server, f"{secrets}?watch=true", token=ALICE) as of_secrets,
        watching(server, WATCH) as of_another,
    ):
        await aim(session, "lagging-watch", watches="configmaps", verb="create", object="b")
        await alice.call("POST", MAPS, config_map("a"))
        assert await lagging.brief() == ("ADDED", "a")
        for name in "bcd":
            await alice.call("POST", MAPS, config_map(name))
        await alice.call("POST", secrets, {"metadata": {"name": "s"}})
        assert await of_secrets.brief() == ("ADDED", "s")
        assert [(await of_another.brief())[1] for _ in range(4)] == list("abcd")
        await assert_silent(lagging)
        await session.call("DELETE", FAULTS)
        assert [(await lagging.brief())[1] for _ in range(3)] == list("bcd")


@both_protocols()
async def test_a_fault_ends_when_its_time_or_its_lease_is_over(server, session, alice):
    async with open_watch(server, WATCH, token=ALICE) as watch:
        await aim(session, "lagging-watch", lasts="200ms")
        step = {"api": {"fault": "lagging-watch", "identity": "alice"}}
        await session.call("POST", f"{FAULTS}?lease=1", step)
        await session.call("POST", MAPS, config_map("a"))
        with trio.fail_after(20):
            assert await watch.brief() == ("ADDED", "a")
    assert not any(each["active"] for each in (await session.call("GET", FAULTS))[1]["faults"])


@pytest.mark.parametrize("fault", ["coalesced-events", "absence"])
@all_transports()
async def test_missed_events_end_the_watch_with_410(server, session, alice, watching, fault):
    async with watching(server, WATCH, token=ALICE) as watch:
        await aim(session, fault)
        await session.call("POST", MAPS, config_map("a"))
        await wait_for_hit(session)
        if fault == "absence":
            with pytest.raises(NO_ANSWER):
                await alice.call("GET", MAPS)
        await session.call("DELETE", FAULTS)
        event = await watch.next()
        assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
        with pytest.raises(EOFError):
            await watch.next()
        assert watch.ended


@pytest.mark.parametrize("reset", [False, True])
@all_transports()
async def test_a_broken_watch_ends_and_the_next_one_works(server, session, alice, watching, reset):
    async with watching(server, WATCH, token=ALICE) as watch:
        await aim(session, "broken-watch", reset=reset)
        with pytest.raises((EOFError, trio.BrokenResourceError)):
            await watch.next()
        assert watch.ended != reset
    async with watching(server, WATCH, token=ALICE) as watch:
        await session.call("POST", MAPS, config_map("a"))
        assert await watch.brief() == ("ADDED", "a")


@all_transports()
async def test_only_present_watches_fall_silent(server, session, alice, watching):
    async with watching(server, WATCH, token=ALICE) as silent:
        await aim(session, "silent-watch")
        async with watching(server, WATCH, token=ALICE) as later:
            await session.call("POST", MAPS, config_map("a"))
            assert await later.brief() == ("ADDED", "a")
        await wait_for_hit(session)
        await assert_silent(silent)
        await session.call("DELETE", FAULTS)
        with pytest.raises((EOFError, trio.BrokenResourceError)):
            await silent.next()


@all_transports()
async def test_time_travel_hits_only_reads_of_any_version(server, session, alice, watching):
    _, old = await session.call("POST", MAPS, config_map("old"))
    await session.call("DELETE", f"{MAPS}/old")
    await session.call("POST", MAPS, config_map("new"))
    await aim(session, "time-travel", revision=int(old["metadata"]["resourceVersion"]))
    assert await names(alice, "?resourceVersion=0&limit=500") == ["old"]
    assert await names(alice) == await names(session, "?resourceVersion=0") == ["new"]
    assert (await alice.call("GET", f"{MAPS}/old?resourceVersion=0")) == (200, old)
    assert (await alice.call("GET", f"{MAPS}/new?resourceVersion=0"))[0] == 404
    binary = "application/vnd.kubernetes.protobuf"
    await alice.call("GET", f"{MAPS}?resourceVersion=0", accept=binary)
    assert b"old" in read_envelope(alice.text).raw
    async with watching(server, f"{WATCH}&resourceVersion=0", token=ALICE) as watch:
        assert await watch.brief() == ("ADDED", "old")
        await assert_silent(watch)
        await session.call("DELETE", FAULTS)
        assert [await watch.brief(), await watch.brief()] == [("DELETED", "old"), ("ADDED", "new")]


@both_protocols()
async def test_time_travel_shows_nothing_that_is_forbidden(server, session):
    await session.call("POST", MAPS, config_map("a"))
    await aim(session, "time-travel")
    async with open_session(server, ALICE) as alice:
        for path in (f"{MAPS}?", f"{MAPS}/a?", f"{WATCH}&"):
            assert (await alice.call("GET", f"{path}resourceVersion=0"))[0] == 403


@both_protocols()
async def test_the_write_of_a_zombie_arrives_late(session, alice):
    await session.call("POST", MAPS, config_map("a"))
    await aim(session, "zombie-leader", verb="patch")

    async def write():
        await alice.call("PATCH", f"{MAPS}/a", {"data": {"by": "zombie"}}, **MERGE)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        await wait_for_hit(session)
        await session.call("PATCH", f"{MAPS}/a", {"data": {"by": "successor"}}, **MERGE)
        await session.call("DELETE", FAULTS)
    assert (await session.call("GET", f"{MAPS}/a"))[1]["data"] == {"by": "zombie"}


@both_protocols()
async def test_the_write_of_a_zombie_arrives_although_it_has_given_up(server, session, alice):
    await aim(session, "zombie-leader", verb="create")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(alice.call, "POST", MAPS, config_map("late"))
        await wait_for_hit(session)
        nursery.cancel_scope.cancel()
    await alice.stream.aclose()
    async with open_watch(server, WATCH) as watch:
        await session.call("DELETE", FAULTS)
        with trio.fail_after(20):
            assert await watch.brief() == ("ADDED", "late")


@both_protocols()
async def test_a_lost_reply_can_be_a_reset(session, alice):
    await aim(session, "lost-reply", reset=True)
    with pytest.raises(NO_ANSWER):
        await alice.call("POST", MAPS, config_map("a"))
    assert await names(session) == ["a"]


@pytest.mark.slow
def test_a_server_loads_no_chaos_until_it_is_used():
    program = "import sys, k8slite.programs.apiserver; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "k8slite.lab.injection.api.hook" in loaded
    assert not [name for name in loaded if name.startswith("k8slite.lab.faults")]
