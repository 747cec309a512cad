"""Custom resources that k8slite 1.8 stored open unchanged and can be updated.

The data file has the keys and values that 1.8 wrote. Today's validation would refuse the object
`invalid`, and `applied` has field owners in the spelling of 1.8.
"""

import json
from pathlib import Path

import pytest

from k8slite.api.equality import json_equal
from k8slite.apiserver.store.base import Write
from k8slite.apiserver.store.memory import MemoryStore
from tests.k8slite.apiserver.support import open_session, open_test_apiserver
from tests.waiting import until

STORED = json.loads((Path(__file__).parent / "data" / "stored-by-50b9f967.json").read_text())
THINGS = "/apis/old.io/v1/things"
MERGE, APPLY = "application/merge-patch+json", "application/apply-patch+yaml"


@pytest.fixture
async def session():
    store = MemoryStore()
    for key, value in STORED.items():
        await store.commit([Write(key.encode(), value.encode(), 0)])
    async with open_test_apiserver(store) as server, open_session(server) as opened:

        async def is_served():
            return (await opened.call("GET", THINGS))[0] == 200

        await until(is_served)
        yield opened


def stored_spec(name):
    (value,) = (value for key, value in STORED.items() if key.endswith(f"/{name}"))
    return json.loads(value)["spec"]


@pytest.mark.parametrize("name", ["invalid", "applied"])
async def test_an_update_keeps_the_other_fields(session, name):
    path = f"{THINGS}/{name}"
    _, before = await session.call("GET", path)
    assert json.dumps(before["spec"]) == json.dumps(stored_spec(name))
    status, after = await session.call("PATCH", path, {"spec": {"note": "a"}}, content_type=MERGE)
    assert status == 200, after
    assert json_equal(after["spec"], {**before["spec"], "note": "a"})
    assert (await session.call("PUT", path, after))[0] == 200


async def test_a_new_object_cannot_have_those_values(session):
    for field, value in stored_spec("invalid").items():
        body = {"apiVersion": "old.io/v1", "kind": "Thing", "metadata": {"name": "new"}}
        assert (await session.call("POST", THINGS, {**body, "spec": {field: value}}))[0] == 422


async def test_a_manager_still_owns_the_items_that_it_applied(session):
    body = {"apiVersion": "old.io/v1", "kind": "Thing", "metadata": {"name": "applied"}}
    body["spec"] = {"words": ["c"], "numbers": [2]}
    path = f"{THINGS}/applied?fieldManager=a"
    status, after = await session.call("PATCH", path, body, content_type=APPLY)
    assert (status, after["spec"]) == (200, body["spec"])
