"""Sequences of requests with the answers of kube-apiserver 1.36: `data/answers*.yaml`.

A row is METHOD PATH, the body, the status and the message ("" for any). A path without a leading
slash is relative to the namespace default. The type of a patch is part of its method
(`PATCH:apply`); a body that is text is sent unchanged. `AWAIT` repeats the request until the status
is 200. Requests are made by the administrator unless the path is followed by `as` and another user.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio

from tests.k8slite.apiserver.support import Session
from tests.tables import load_table

TYPES = {
    "json": "application/json-patch+json",
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "apply": "application/apply-patch+yaml",
    "yaml": "application/yaml",
    "": "application/json",
}


def _stories() -> Iterator[Any]:
    for path in sorted((Path(__file__).parent / "data").glob("answers*.yaml")):
        for name, rows in load_table(path.read_text()).items():
            yield pytest.param(rows, id=name.replace(" ", "-"))


@pytest.mark.parametrize("rows", list(_stories()))
async def test_it_answers_the_same(rows: list[list[Any]], session: Session) -> None:
    for request, body, status, message in rows:
        verb, path = request.split(" ", 1)
        method, _, type_ = verb.partition(":")
        path, _, who = path.partition(" as ")
        if not path.startswith("/"):
            path = f"/api/v1/namespaces/default/{path}"
        with trio.fail_after(20):
            while method == "AWAIT" and (await session.call("GET", path))[0] != 200:
                await trio.sleep(0.02)
        if method == "AWAIT":
            continue
        given, answer = await session.call(
            method, path, body, content_type=TYPES[type_], token=f"{who}-token" if who else None
        )
        said = answer.get("message", "") if isinstance(answer, dict) and message else ""
        assert (given, said) == (status, message), f"{request}: {answer}"
