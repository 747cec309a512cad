"""Evictions: what disruption budgets refuse, and when a budget is reduced."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.status import conflict
from k8slite.apiserver import Apiserver
from k8slite.apiserver.registry.verbs import deletes
from k8slite.apiserver.request.call import Call
from tests.k8slite.apiserver.support import Session, open_session, open_watch, pod

PODS = "/api/v1/namespaces/default/pods"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
MERGE = "application/merge-patch+json"


async def run_pod(session: Session, ready: str = "True") -> dict[str, Any]:
    """A pod on a node."""
    guarded = pod("p")
    guarded["metadata"]["labels"] = {"app": "x"}
    await session.call("POST", PODS, guarded)
    body = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n"}}
    await session.call("POST", f"{PODS}/p/binding", body)
    conditions = [{"type": "Ready", "status": ready}]
    running = {"phase": "Running", "conditions": conditions}
    _, made = await session.call(
        "PATCH", f"{PODS}/p/status", {"status": running}, content_type=MERGE
    )
    return dict(made)


async def set_budget(session: Session, spec: dict[str, Any], **status: int) -> None:
    spec = {"minAvailable": 2, "selector": {"matchLabels": {"app": "x"}}, **spec}
    await session.call("POST", BUDGETS, {"metadata": {"name": "b"}, "spec": spec})
    status = {"desiredHealthy": 2, "currentHealthy": 2, "disruptionsAllowed": 0, **status}
    status = {"expectedPods": 3, "observedGeneration": 1, **status}
    await session.call("PATCH", f"{BUDGETS}/b/status", {"status": status}, content_type=MERGE)


async def evict(session: Session, **options: Any) -> tuple[int, Any]:
    body = {"metadata": {"name": "p"}, "deleteOptions": options}
    return await session.call("POST", f"{PODS}/p/eviction", body)


async def marks(session: Session) -> list[str]:
    """The reasons of the pod's condition DisruptionTarget."""
    _, left = await session.call("GET", f"{PODS}/p")
    conditions = left["status"].get("conditions") or ()
    return [c["reason"] for c in conditions if c["type"] == "DisruptionTarget"]


async def test_a_watch_sees_what_a_disruption_budget_allows(server: Apiserver) -> None:
    async with open_session(server) as session, open_watch(server, f"{PODS}?watch=1") as watch:
        await session.call("POST", PODS, pod("p"))
        status, _ = await session.call("POST", f"{PODS}/p/eviction", {"metadata": {"name": "p"}})
        assert status == 201
        assert await watch.brief() == ("ADDED", "p")
        assert await watch.brief() == ("MODIFIED", "p"), "it is told why first"
        assert await watch.brief() == ("DELETED", "p")


@pytest.mark.parametrize(
    ("ready", "policy", "healthy", "code"),
    [
        ("True", None, 2, 429),
        ("True", "AlwaysAllow", 2, 429),
        ("False", None, 2, 201),
        ("False", "IfHealthyBudget", 1, 429),
        ("False", "AlwaysAllow", 1, 201),
    ],
)
async def test_whom_a_budget_of_two_guards(
    session: Session, ready: str, policy: str | None, healthy: int, code: int
) -> None:
    await set_budget(
        session, {"unhealthyPodEvictionPolicy": policy} if policy else {}, currentHealthy=healthy
    )
    await run_pod(session, ready)
    assert (await evict(session))[0] == code
    assert await marks(session) == (["EvictionByEvictionAPI"] if code == 201 else [])


async def test_only_what_happens_leaves_a_mark(session: Session) -> None:
    """Refused evictions and dry runs neither set the condition nor reduce the budget."""
    made = await run_pod(session)
    await set_budget(session, {}, disruptionsAllowed=1)
    for options, code in (
        ({"dryRun": ["All"]}, 201),
        ({"preconditions": {"resourceVersion": "1"}}, 409),
        ({"preconditions": {"resourceVersion": made["metadata"]["resourceVersion"]}}, 201),
    ):
        assert await marks(session) == []
        await session.call(
            "PATCH",
            f"{BUDGETS}/b/status",
            {"status": {"disruptionsAllowed": 1}},
            content_type=MERGE,
        )
        assert (await evict(session, **options))[0] == code
    assert await marks(session) == ["EvictionByEvictionAPI"]
    _, budget = await session.call("GET", f"{BUDGETS}/b")
    assert budget["status"]["disruptionsAllowed"] == 0
    assert list(budget["status"]["disruptedPods"]) == ["p"]


async def test_a_pod_that_changes_meanwhile_is_charged_once(
    session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the client names a version, a conflict on deletion ends the eviction."""
    made = await run_pod(session)
    await set_budget(session, {}, disruptionsAllowed=2)

    async def changed(call: Call, *_: Any, **__: Any) -> None:
        raise conflict(call.kind, "p")

    monkeypatch.setattr(deletes, "delete_object", changed)
    wanted = {"resourceVersion": made["metadata"]["resourceVersion"]}
    assert (await evict(session, preconditions=wanted))[0] == 409
    _, budget = await session.call("GET", f"{BUDGETS}/b")
    assert budget["status"]["disruptionsAllowed"] == 1


async def test_a_budget_that_nobody_has_looked_at(session: Session) -> None:
    await run_pod(session)
    await set_budget(session, {}, disruptionsAllowed=1, observedGeneration=0)
    status, refused = await evict(session)
    assert (status, refused["details"]["retryAfterSeconds"]) == (429, 10)
    assert "still being processed" in refused["details"]["causes"][0]["message"]


async def test_ephemeral_containers_stay(session: Session) -> None:
    await run_pod(session)
    path = f"{PODS}/p/ephemeralcontainers"
    debug = {"name": "debug", "image": "busybox"}
    for given, code in (([debug], 200), ([], 422), ([{**debug, "image": "other"}], 422)):
        body = {"spec": {"ephemeralContainers": given}}
        assert (await session.call("PATCH", path, body, content_type=MERGE))[0] == code
