"""The enums in OpenAPI are those that a stock server lists in its error messages."""

from __future__ import annotations

import re
from collections.abc import Iterator

from k8slite.api.kinds import KIND, KINDS
from k8slite.api.openapi.schemas import schema_name
from k8slite.api.openapi.v3 import document
from k8slite.api.openapi.values import DEFAULTS, ENUMS
from k8slite.api.schema import Type, type_of
from tests.k8slite.api import replay

FIELDS = replay.load("fields.json.gz")


def named(type_: Type, path: str) -> str:
    """The table's name for the field at a path; "" if the path leaves the known types."""
    *way, last = re.findall(r"[A-Za-z]\w*", path)
    for name in way:
        field = type_.fields.get(name)
        if field is None or field.code != "@":
            return ""
        type_ = field.type
    return f"{type_.go_name}.{last}"


def refused() -> Iterator[tuple[str, list[str]]]:
    kinds = {kind.kind: kind for kind in KINDS}
    for case in FIELDS["cases"]:
        type_ = type_of(kinds[FIELDS["bases"][case[1]]["kind"]])
        for field, _, message in case[4] if case[3] == 422 else ():
            _, told, words = message.partition("supported values: ")
            if told and type_ is not None:
                yield named(type_, field), re.findall(r'"([^"]*)"', words)


def test_they_are_those_of_refusals() -> None:
    found = {field: set(words) for field, words in refused() if field in ENUMS}
    assert len(found) > 10
    # For these, some values are refused by other rules.
    narrower = {
        "ValidatingWebhook.sideEffects",
        "StorageClass.reclaimPolicy",
        "ServiceSpec.ipFamilies",
    }
    assert {field for field, words in found.items() if words != {*ENUMS[field]}} == narrower


def test_every_field_is_there() -> None:
    """A misspelt field name would silently have no effect."""
    enums, defaults = set(), set()
    for kind in KINDS:
        for name, schema in document([kind])["components"]["schemas"].items():
            for field, each in (schema.get("properties") or {}).items():
                key = f"{name.rpartition('.')[2]}.{field}"
                if "enum" in (value := each.get("items", each)):
                    assert value["type"] == "string"
                    enums.add(key)
                if "default" in each:
                    defaults.add(key)
    assert enums == ENUMS.keys()
    assert defaults > DEFAULTS.keys()


def test_a_field_of_pods() -> None:
    schemas = document([KIND["pods"]])["components"]["schemas"]
    spec = schemas[schema_name(KIND["pods"]) + "Spec"]["properties"]
    assert spec["restartPolicy"]["enum"] == ["Always", "Never", "OnFailure"]
