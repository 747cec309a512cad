"""Priority and fairness: classification into flows, queueing, and exempt requests."""

from __future__ import annotations

import pytest
import trio
import trio.testing

from k8slite.api.status import ApiError
from k8slite.apiserver.bootstrap.flow import flow_objects
from k8slite.apiserver.flow.classify import Classifier
from k8slite.apiserver.flow.control import FLOW_SCHEMAS
from k8slite.apiserver.flow.levels import Level
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.user import User
from tests.k8slite.apiserver.support import Session, open_session, open_test_apiserver

NODE = User("system:node:n", "", ("system:nodes", "system:authenticated"))
MANAGER = User("system:kube-controller-manager", "", ("system:authenticated",))
ACCOUNT = User(
    "system:serviceaccount:shop:web", "", ("system:serviceaccounts", "system:authenticated")
)
OPERATOR = User(
    "system:serviceaccount:kube-system:op", "", ("system:serviceaccounts", "system:authenticated")
)
ALICE = User("alice", "", ("system:authenticated",))
ADMIN = User("admin", "", ("system:masters", "system:authenticated"))
NOBODY = User("system:anonymous", "", ("system:unauthenticated",))
LEASES = RequestInfo("", "update", "coordination.k8s.io", "v1", "kube-system", "leases", "l")
PODS = RequestInfo("", "list", "", "v1", "shop", "pods")
NODE_STATUS = RequestInfo("", "patch", "", "v1", "", "nodes", "n", "status")
HEALTH = RequestInfo("/readyz", "get")
METRICS = RequestInfo("/metrics", "get")


@pytest.mark.parametrize(
    ("user", "info", "level", "flow"),
    [
        (ADMIN, PODS, "exempt", ("exempt", "")),
        (NOBODY, HEALTH, "exempt", ("probes", "")),
        (NOBODY, METRICS, "global-default", ("global-default", "system:anonymous")),
        (MANAGER, LEASES, "leader-election", ("system-leader-election", MANAGER.name)),
        (OPERATOR, LEASES, "leader-election", ("system-leader-election", OPERATOR.name)),
        (NODE, LEASES, "node-high", ("system-node-high", NODE.name)),
        (NODE, NODE_STATUS, "node-high", ("system-node-high", NODE.name)),
        (NODE, PODS, "system", ("system-nodes", NODE.name)),
        (MANAGER, PODS, "workload-high", ("kube-controller-manager", "shop")),
        (OPERATOR, PODS, "workload-high", ("kube-system-service-accounts", "shop")),
        (ACCOUNT, PODS, "workload-low", ("service-accounts", ACCOUNT.name)),
        (ACCOUNT, LEASES, "workload-low", ("service-accounts", ACCOUNT.name)),
        (ALICE, PODS, "global-default", ("global-default", "alice")),
        (User("x"), PODS, "catch-all", ("catch-all", "")),
    ],
)
def test_flows_of_a_stock_server(
    user: User, info: RequestInfo, level: str, flow: tuple[str, str]
) -> None:
    classifier = Classifier(obj for kind, obj in flow_objects() if kind is FLOW_SCHEMAS)
    for _ in range(2):
        assert classifier.classify(user, info) == (level, flow)


async def test_flows_take_turns() -> None:
    level = Level("l", 1, 10)
    order: list[str] = []

    async def request(who: str) -> None:
        if not level.try_enter(1):
            await level.enter((who, ""), 1)
        order.append(who)
        await trio.testing.wait_all_tasks_blocked()
        level.leave(1)

    async with trio.open_nursery() as nursery:
        assert level.try_enter(1)
        for who in ("noisy", "noisy", "noisy", "noisy", "quiet"):
            nursery.start_soon(request, who)
            await trio.testing.wait_all_tasks_blocked()
        level.leave(1)
    assert order == ["noisy", "quiet", "noisy", "noisy", "noisy"]
    assert (level.at_work, level.waiting, level.dispatched) == (0, 0, 6)


async def test_a_full_line_and_a_long_wait(autojump_clock: trio.testing.MockClock) -> None:
    level = Level("l", 1, 1)
    assert level.try_enter(1)
    async with trio.open_nursery() as nursery:

        async def wait() -> None:
            with pytest.raises(ApiError) as refused:
                await level.enter(("a", ""), 1)
            assert (refused.value.code, refused.value.retry_after) == (429, 1)

        nursery.start_soon(wait)
        await trio.testing.wait_all_tasks_blocked()
        await wait()  # the queue is full: refused immediately
    with trio.move_on_after(1):
        await level.enter(("b", ""), 1)
    assert level.waiting == 0
    level.leave(1)
    assert level.at_work == 0


async def test_one_noisy_user_does_not_keep_others_out() -> None:
    """All seats of one level are taken by requests that hang; other levels still answer."""
    async with open_test_apiserver(requests_max=10) as server, open_session(server) as session:
        flow = server.core.flow
        taken = []
        for _ in range(100):
            with trio.move_on_after(0):
                taken.append(await flow.take_seat(ALICE, PODS, 0))
            if len(taken) > 5:
                break
        levels = {level.name: level for level in flow.levels()}
        assert levels["global-default"].at_work == levels["global-default"].seats == len(taken)
        for user, info in ((MANAGER, LEASES), (NODE, NODE_STATUS), (ACCOUNT, PODS), (ADMIN, PODS)):
            seat = await flow.take_seat(user, info, 0)
            assert seat is not None
            seat.leave()
        for seat in taken:
            assert seat is not None
            seat.leave()
        assert (await session.call("GET", "/api/v1/nodes"))[0] == 200
        path = "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/system-nodes"
        status, schema = await session.call("GET", path)
        assert status == 200
        assert schema["status"]["conditions"][0]["reason"] == "Found"
        status, text = await session.call("GET", "/metrics")
        labels = 'flow_schema="system-leader-election",priority_level="leader-election"'
        assert f"dispatched_requests_total{{{labels}}} 1" in text
        assert f"current_executing_seats{{{labels}}} 0" in text


async def test_rejections_are_counted_by_flow_schema_and_reason(monkeypatch) -> None:
    monkeypatch.setattr("k8slite.apiserver.flow.levels.WAIT_SECONDS", 0.0)
    async with open_test_apiserver(requests_max=10) as server, open_session(server) as session:
        flow = server.core.flow
        level = next(each for each in flow.levels() if each.name == "global-default")
        level.at_work = level.seats
        for length in (1, 0, 0):
            level.waiting_max = length
            with pytest.raises(ApiError):
                await flow.take_seat(ALICE, PODS, 0)
        _, text = await session.call("GET", "/metrics")
    labels = 'flow_schema="global-default",priority_level="global-default"'
    assert f'rejected_requests_total{{{labels},reason="time-out"}} 1' in text
    assert f'rejected_requests_total{{{labels},reason="concurrency-limit"}} 2' in text
    assert f"current_inqueue_requests{{{labels}}} 0" in text


async def test_names_of_clients_do_not_grow_the_metrics() -> None:
    async with open_test_apiserver() as server, open_session(server) as session:
        for i in range(5):
            await session.call("GET", f"/apis/example.org/v{i}/things{i}")
            await session.call("GET", f"/api/v1/namespaces/default/pods/p/sub{i}")
        status, text = await session.call("GET", "/metrics")
        assert status == 200
        assert "things" not in text
        assert "sub1" not in text
        assert text.count('code="404"') == 2


async def test_answers_name_their_flow_and_themselves(session: Session) -> None:
    seen = set()
    for _ in range(2):
        await session.call("GET", "/api/v1/namespaces/default")
        seen.add(session.headers["audit-id"])
        for header, plural in (
            ("x-kubernetes-pf-flowschema-uid", "flowschemas"),
            ("x-kubernetes-pf-prioritylevel-uid", "prioritylevelconfigurations"),
        ):
            uid = session.headers[header]
            path = f"/apis/flowcontrol.apiserver.k8s.io/v1/{plural}"
            _, found = await session.call("GET", path)
            assert uid in {item["metadata"]["uid"] for item in found["items"]}
            await session.call("GET", "/api/v1/namespaces/default")
    assert len(seen) == 2


async def test_schemas_say_whether_their_level_exists(session: Session) -> None:
    group = "/apis/flowcontrol.apiserver.k8s.io/v1"
    schema = {"metadata": {"name": "s"}, "spec": {"priorityLevelConfiguration": {"name": "l"}}}
    limited = {"nominalConcurrencyShares": 1, "limitResponse": {"type": "Reject"}}
    level = {"metadata": {"name": "l"}, "spec": {"type": "Limited", "limited": limited}}
    for method, path, body, reason in (
        ("POST", "flowschemas", schema, "NotFound"),
        ("POST", "prioritylevelconfigurations", level, "Found"),
        ("DELETE", "prioritylevelconfigurations/l", None, "NotFound"),
    ):
        status, _ = await session.call(method, f"{group}/{path}", body)
        assert status in (200, 201)
        with trio.fail_after(10):
            while True:
                _, found = await session.call("GET", f"{group}/flowschemas/s")
                conditions = found.get("status", {}).get("conditions", ())
                if [(each["type"], each["reason"]) for each in conditions] == [
                    ("Dangling", reason)
                ]:
                    break
                await trio.sleep(0.01)


async def test_a_dangling_schema_exempts_nobody(session: Session) -> None:
    rule = {
        "subjects": [{"kind": "User", "user": {"name": "alice"}}],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
    }
    spec = {"priorityLevelConfiguration": {"name": "none"}, "rules": [rule]}
    path = "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas"
    assert (await session.call("POST", path, {"metadata": {"name": "s"}, "spec": spec}))[0] == 201
    _, default = await session.call("GET", f"{path}/global-default")
    await session.call("GET", "/version", token="alice-token")
    assert session.headers["x-kubernetes-pf-flowschema-uid"] == default["metadata"]["uid"]
