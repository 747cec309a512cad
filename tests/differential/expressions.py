"""The lines of `expressions.txt` as rules, which a dry run of a definition checks on a default."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import yaml

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS
from tests.differential.requests import Request

SELF = yaml.safe_load("""
type: object
default: {set: [a, b], other: [b, a], when: "2020-01-01T00:00:00Z", day: "2020-01-01", span: 1d,
  data: YQ==, a-b: 1, namespace: 1, either: 1%, ratio: 1, nothing: null, map: {a: 1}}
properties:
  set: &set {type: array, x-kubernetes-list-type: set, maxItems: 9, items: {type: string}}
  other: *set
  when: {type: string, format: date-time}
  day: {type: string, format: date}
  span: {type: string, format: duration}
  data: {type: string, format: byte}
  a-b: {type: integer}
  namespace: {type: integer}
  absent: {type: integer}
  nothing: {type: integer, nullable: true}
  either: {x-kubernetes-int-or-string: true}
  ratio: {type: number}
  map: {type: object, maxProperties: 9, additionalProperties: {type: integer}}
""")


def expressions() -> Iterator[Request]:
    path = f"{CUSTOM_RESOURCE_DEFINITIONS.path()}?dryRun=All"
    for rule in Path(__file__).with_suffix(".txt").read_text().splitlines():
        checked = {**SELF, "x-kubernetes-validations": [{"rule": rule}]}
        schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": checked}}}
        spec = {
            "group": "example.org",
            "scope": "Cluster",
            "names": {"plural": "rules", "kind": "Rule"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        }
        yield Request(rule, "POST", path, {"metadata": {"name": "rules.example.org"}, "spec": spec})
