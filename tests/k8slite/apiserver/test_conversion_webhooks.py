"""What a conversion webhook is sent, and what clients are told when it fails."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.apiserver.outbound.backends import ANSWER_BYTES_MAX
from tests.k8slite.apiserver.disks import (
    DEFINITIONS,
    MERGE,
    ONE,
    TWO,
    converts,
    disk,
    good,
    world,
)
from tests.k8slite.apiserver.hooks import Hooks
from tests.k8slite.apiserver.support import open_watch

FAILURES: list[tuple[dict[str, Any] | None, str]] = [
    ({"result": {"status": "Failed", "message": "no disk today"}}, "failed: no disk today"),
    ({"result": {"status": "What"}}, "failed: response.result.status was 'What', not 'Success'"),
    (
        {"result": {"status": "Success"}, "convertedObjects": []},
        "returned 0 objects, expected 1",
    ),
    (
        {"result": {"status": "Success"}, "convertedObjects": [{"apiVersion": "rec.io/v1"}]},
        "returned invalid object at index 0: invalid groupVersion (expected rec.io/v2, received "
        "rec.io/v1)",
    ),
    (
        {
            "result": {"status": "Success"},
            "convertedObjects": [
                {"apiVersion": "rec.io/v2", "kind": "Disk", "metadata": {"name": "other"}}
            ],
        },
        "returned invalid object: must have the same name: a != other",
    ),
]


@pytest.mark.parametrize(("answer", "message"), FAILURES)
async def test_failures_are_told(hooks: Hooks, answer: dict[str, Any], message: str) -> None:
    async with world(hooks) as (server, session):
        await good(session, "POST", ONE, disk("v1", "a", size="1"))
        hooks.answers["/convert"] = lambda request: answer
        for path in (f"{TWO}/a", TWO):
            status, told = await session.call("GET", path)
            assert status == 500
            head = "conversion webhook for rec.io/v1, Kind=Disk "
            assert told["message"] == head + message
        async with open_watch(server, f"{TWO}?watch=1&resourceVersion=0") as watch:
            event = await watch.next()
            assert (event["type"], event["object"]["code"]) == ("ERROR", 500)
        status, told = await session.call("GET", f"{ONE}/a")
        assert (status, told["spec"]) == (200, {"size": "1"})


async def test_an_unreachable_webhook(hooks: Hooks) -> None:
    async with world(hooks) as (_, session):
        await good(session, "POST", ONE, disk("v1", "a", size="1"))
        service = {"name": "hook", "namespace": "default", "path": "/convert"}
        patch = {
            "spec": {"conversion": {"webhook": {"clientConfig": {"url": None, "service": service}}}}
        }
        path = f"{DEFINITIONS}/disks.rec.io"
        await good(session, "PATCH", path, patch, content_type=MERGE)
        status, told = await session.call("GET", f"{TWO}/a")
        assert (status, told["message"]) == (
            500,
            'conversion webhook for rec.io/v1, Kind=Disk failed: service "hook" not found',
        )


async def test_the_object_that_is_wrong_is_named_by_its_index(hooks: Hooks) -> None:
    def spoils_the_last(request: dict[str, Any]) -> dict[str, Any]:
        answer = converts(request)
        answer["convertedObjects"][-1]["kind"] = "Tape"
        return answer

    async with world(hooks) as (_, session):
        for name in "abc":
            await good(session, "POST", ONE, disk("v1", name, size="1"))
        hooks.answers["/convert"] = spoils_the_last
        _, told = await session.call("GET", TWO)
        assert told["message"].endswith("at index 2: invalid kind (expected Disk, received Tape)")


async def test_a_list_larger_than_a_webhook_may_answer_is_converted_in_parts(hooks: Hooks) -> None:
    size = "1" * 700_000
    count = ANSWER_BYTES_MAX // len(size) + 1
    async with world(hooks) as (_, session):
        for number in range(count):
            await good(session, "POST", ONE, disk("v1", f"d{number}", size=size))
        listed = await good(session, "GET", TWO)
        assert [item["spec"] == {"capacity": size} for item in listed["items"]] == [True] * count
        assert 1 < len(hooks.paths()) < count
