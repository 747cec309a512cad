"""Defaults of custom resources that are served in more than one version."""

from __future__ import annotations

from typing import Any

import trio

from tests.k8slite.apiserver.disks import DEFINITIONS, TWO, definition, disk, establish, good
from tests.k8slite.apiserver.support import open_session, open_test_apiserver


async def test_objects_have_the_defaults_of_the_version_they_are_stored_in() -> None:
    body = definition(None)

    def set_defaults(body: dict[str, Any], *defaults: str | None) -> None:
        for each, default in zip(body["spec"]["versions"], defaults, strict=True):
            spec = each["schema"]["openAPIV3Schema"]["properties"]["spec"]
            spec["properties"]["size"] = {"type": "string"} | (
                {"default": default} if default else {}
            )

    async with open_test_apiserver() as server, open_session(server) as session:
        set_defaults(body, "1", None)
        await establish(server, session, body)
        made = await good(session, "POST", TWO, disk("v2", "a", replicas=3))
        assert made["spec"] == {"replicas": 3, "size": "1"}
        assert (await good(session, "GET", f"{TWO}/a"))["spec"] == made["spec"]
        body = await good(session, "GET", f"{DEFINITIONS}/disks.rec.io")
        set_defaults(body, None, "2")
        await good(session, "PUT", f"{DEFINITIONS}/disks.rec.io", body)
        with trio.fail_after(20):  # the default was never stored, so it disappears
            while (await good(session, "GET", f"{TWO}/a"))["spec"] != {"replicas": 3}:
                await trio.sleep(0.01)
