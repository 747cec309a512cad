"""A new leader learns the custom kinds without reading their schemas."""

from __future__ import annotations

from k8slite.controllers.custom_kinds import _kind
from tests.counted_work import ROOT, counting_lines


def definition_with(fields):
    properties = {f"field{number}": {"type": "string"} for number in range(fields)}
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}
    return {
        "spec": {
            "group": "example.com",
            "names": {"kind": "Flow", "plural": "flows"},
            "versions": [{**version, "schema": schema}],
        },
        "status": {"conditions": [{"type": "Established", "status": "True"}]},
    }


def test_the_size_of_a_schema_does_not_lengthen_a_failover():
    lines = []
    for definition in (definition_with(1), definition_with(500)):
        with counting_lines((str(ROOT),)) as counts:
            kind = _kind(definition)
        assert (kind.kind, list(kind.subresources)) == ("Flow", ["status"])
        lines.append(counts.total())
    assert 0 < lines[1] <= lines[0]
