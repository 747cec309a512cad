"""Validation of kinds that were not recorded: the tables `data/refusals*.yaml`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from k8slite.api import defaults, strategies, validation
from k8slite.api.encoding import codec
from k8slite.api.meta import Obj, copy
from k8slite.api.patch import merge_patch
from k8slite.api.validation.statuses import validate_status_update
from tests.k8slite.api import replay
from tests.tables import load_table

TABLES = sorted((Path(__file__).parent / "data").glob("refusals*.yaml"))
TABLE = [kind for path in TABLES for kind in load_table(path.read_text())]


def _cases() -> Iterator[Any]:
    for kind in TABLE:
        for verb in ("create", "update", "status"):
            for i, (change, *says) in enumerate(kind.get(verb, ())):
                name = f"{kind['path'].rpartition('/')[2]}-{verb}-{i}"
                yield pytest.param(kind, verb, change, says, id=name)


@pytest.mark.parametrize(("row", "verb", "change", "says"), list(_cases()))
def test_it_says_what_is_wrong(row: Obj, verb: str, change: Obj, says: list[str]) -> None:
    if verb == "create":
        status, answer = replay.create(row["path"], merge_patch(row["object"], change))
        assert _causes(answer) == says
        assert status == (422 if says else 201)
        return
    status, old = replay.create(row["path"], row["object"])
    assert status == 201, old
    assert _updated(row["path"], old, merge_patch(old, change), verb) == says


@pytest.mark.parametrize(
    ("row", "change", "effect"),
    [pytest.param(k, *case, id=k["path"]) for k in TABLE for case in k.get("stored", ())],
)
def test_it_is_stored_otherwise(row: Obj, change: Obj, effect: Obj) -> None:
    """Fields that are dropped or added: the effect of a change on the stored object."""
    _, base = replay.create(row["path"], row["object"])
    status, answer = replay.create(row["path"], merge_patch(row["object"], change))
    assert status == 201, answer
    assert replay.difference(base, answer) == effect


def _causes(answer: Obj) -> list[str]:
    causes = (answer.get("details") or {}).get("causes", []) if "code" in answer else []
    return [f"{cause['field']}: {cause['message']}" for cause in causes]


def _updated(path: str, old: Obj, changed: Obj, verb: str) -> list[str]:
    """The errors of an update, through the same steps as in the server."""
    kind = replay.kind_of(path)
    new = codec.from_parsed(copy(changed), kind, codec.STRICT).obj
    defaults.apply_defaults(kind, new)
    if verb == "status":
        strategies.prepare_for_status_update(kind, new, old)
        errors = validate_status_update(kind, new, old)
    else:
        strategies.prepare_for_update(kind, new, old)
        errors = validation.validate_update(kind, new, old)
    return [error.message() for error in errors]
