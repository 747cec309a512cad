"""What k8slite 1.3 stored keeps working after a restore, even if it would be rejected today."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest

from k8slite.api import validation
from k8slite.api.meta import copy
from k8slite.apiserver.store.base import Write
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.cluster.backup.objects import decode, encode, read_all
from tests.k8slite.apiserver.support import config_map, open_session, open_test_apiserver, pod
from tests.k8slite.apiserver.test_rules import DEFINITIONS, MERGE, WIDGETS, definition

RULES, JSON = "x-kubernetes-validations", "application/json-patch+json"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
POLICIES = f"{ADMISSION}/validatingadmissionpolicies"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
SPEC = {
    "type": "object",
    "properties": {
        "raw": {
            "type": "object",
            "x-kubernetes-preserve-unknown-fields": True,
            RULES: [{"rule": "self.on", "message": "is off"}],
        },
        "hosts": {
            "type": "array",
            "maxItems": 100,
            "items": {"type": "string", RULES: [{"rule": "isIP(self)", "message": "no address"}]},
        },
        "typo": {"type": "object", "nullable": True, RULES: [{"rule": "self.b > 0"}]},
    },
}
RULE = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["configmaps"]}
NAMED = {"metadata": {"name": "old"}}
INVALID_NOW = {
    DEFINITIONS: definition(SPEC),
    POLICIES: NAMED
    | {
        "spec": {
            "matchConstraints": {"resourceRules": [RULE]},
            "validations": [{"expression": "!(object.metadata.name in ['bad', 1])"}],
        }
    },
    "/apis/resource.k8s.io/v1/deviceclasses": NAMED
    | {"spec": {"selectors": [{"cel": {"expression": "has(device.drivr)"}}]}},
    "/api/v1/namespaces/default/pods": pod(
        "old",
        containers=[{"name": "c", "image": "i", "securityContext": {"procMount": "Unmasked"}}],
    ),
}


def widget(name, **spec):
    return {"apiVersion": "rules.io/v1", "kind": "Widget", "metadata": {"name": name}, "spec": spec}


@asynccontextmanager
async def open_restored():
    """Store the objects without today's checks, and serve a restored backup of them."""
    store = MemoryStore()
    async with open_test_apiserver(store) as server, open_session(server) as session:
        binding = NAMED | {"spec": {"policyName": "old", "validationActions": ["Deny"]}}
        made = {**INVALID_NOW, f"{ADMISSION}/validatingadmissionpolicybindings": binding}
        for path, body in INVALID_NOW.items():
            assert (await session.call("POST", path, body))[0] == 422, path
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(validation, "CREATE", {})
            patch.setattr("k8slite.api.custom_kinds.check_rules", lambda *_: [])
            for path, body in made.items():
                assert (await session.call("POST", path, body))[0] == 201, path
            old = widget("old", raw={"on": True}, typo={})
            while (status := (await session.call("POST", WIDGETS, old))[0]) == 404:
                pass  # the CRD is not established yet
            assert status == 201
        revision, items = await read_all(store)
    restored = MemoryStore()
    for key, value, _ in decode(encode(items), revision):
        await restored.commit([Write(key, value, 0)])
    async with open_test_apiserver(restored) as server, open_session(server) as session:
        yield session


async def test_stored_expressions_are_enforced_and_their_objects_stay_usable():
    async with open_restored() as session:
        for path, body, message in (
            (WIDGETS, widget("a", raw={"on": False}), "is off"),
            (WIDGETS, widget("a", hosts=["a"]), "no address"),
            (CONFIG_MAPS, config_map("bad"), "denied request"),
        ):
            assert message in (await session.call("POST", path, body))[1]["message"]
        assert (await session.call("POST", CONFIG_MAPS, config_map("good")))[0] == 201
        path, change = f"{WIDGETS}/old", {"spec": {"hosts": ["::1"]}}
        assert (await session.call("GET", path))[0] == 200
        assert (await session.call("PATCH", path, change, content_type=MERGE))[0] == 200
        assert (await session.call("DELETE", path))[0] == 200


async def test_an_update_can_keep_an_invalid_expression_but_not_add_one():
    wider = copy(SPEC)
    wider["properties"]["more"] = {"type": "string"}
    wider["properties"]["raw"][RULES].insert(0, {"rule": "true"})
    worse = copy(wider)
    worse["properties"]["raw"][RULES].append({"rule": "self.other"})
    crd, policy = f"{DEFINITIONS}/widgets.rules.io", f"{POLICIES}/old"
    spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec"
    async with open_restored() as session:
        for path, where, value, status in (
            (crd, spec, worse, 422),
            (crd, spec, wider, 200),
            (policy, "/spec/validations/0", {"expression": "1 in ['a', 1]"}, 422),
            (policy, "/spec/validations/0", {"expression": "true"}, 200),
        ):
            patch = [{"op": "add", "path": where, "value": value}]
            found, answer = await session.call("PATCH", path, patch, content_type=JSON)
            assert found == status, answer
        label = {"metadata": {"labels": {"a": "b"}}}
        for collection, body in INVALID_NOW.items():
            path = f"{collection}/{body['metadata']['name']}"
            assert (await session.call("PATCH", path, label, content_type=MERGE))[0] == 200, path
            assert (await session.call("DELETE", path))[0] == 200, path
