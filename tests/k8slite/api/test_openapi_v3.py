"""OpenAPI v3 has what clients need to merge objects, and what generators need to name methods."""

from __future__ import annotations

import re
from typing import Any

import orjson
import pytest
from kubernetes import client

from k8slite.api.apply.shapes import keys_of_field
from k8slite.api.kinds import Kind
from k8slite.api.openapi.v3 import built_in_documents, document
from k8slite.api.schema import get_type

DOCUMENTS = {path: orjson.loads(text) for path, text in built_in_documents()}
CORE = DOCUMENTS["api/v1"]["components"]["schemas"]


def core(name: str) -> dict[str, Any]:
    return CORE[f"io.k8s.api.core.v1.{name}"]


def test_keys_of_lists_have_the_defaults_with_which_the_server_merges() -> None:
    checked = 0
    for name in (name for name in CORE if ".core." in name and not name.endswith("List")):
        for field in get_type(name.removeprefix("io.k8s.api.")).fields.values():
            for key, default in keys_of_field(field).items() if field.map_keys else ():
                published = CORE[field.type.open_api_name]["properties"][key]
                assert published.get("default") == default, (name, field.name, key)
                checked += 1
    assert checked > 30


def test_atomic_structs_are_marked() -> None:
    assert core("ObjectReference")["x-kubernetes-map-type"] == "atomic"
    assert "x-kubernetes-map-type" not in core("PodSpec")
    claim = core("PersistentVolumeSpec")["properties"]["claimRef"]
    assert claim["x-kubernetes-map-type"] == "granular"


@pytest.mark.long
@pytest.mark.parametrize("path", ["api/v1", "apis/apps/v1", "apis/rbac.authorization.k8s.io/v1"])
def test_operations_are_those_from_which_the_python_client_was_generated(path: str) -> None:
    generated = set()
    for item in DOCUMENTS[path]["paths"].values():
        for operation in (each for each in item.values() if "operationId" in each):
            (tag,) = operation["tags"]
            api = "".join(part[0].upper() + part[1:] for part in tag.split("_"))
            generated.add(operation["operationId"].replace(api, "", 1).lower())
    methods = " ".join(vars(getattr(client, f"{api}Api")))
    names = re.findall(r"\b([a-z]\w*)_with_http_info", methods)
    assert generated == {name.replace("_", "") for name in names}


def test_every_reference_resolves() -> None:
    for path, text in built_in_documents():
        used = {name.decode() for name in re.findall(rb'"#/components/schemas/([^"]+)"', text)}
        assert used == DOCUMENTS[path]["components"]["schemas"].keys()


def test_integers_or_strings_of_custom_resources_are_spelled_out() -> None:
    kind = Kind("example.org", "v1", "Thing", "things", verbs=("get",))
    given = {"type": "object", "properties": {"port": {"x-kubernetes-int-or-string": True}}}
    schema = document([kind], {"Thing": given})["components"]["schemas"]["org.example.v1.Thing"]
    assert schema["properties"]["port"]["anyOf"] == [{"type": "integer"}, {"type": "string"}]
