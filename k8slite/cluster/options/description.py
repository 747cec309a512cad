"""The cluster config format, used by `up --config`, scenarios and fixtures (pure).

Its fields are the options of `UpOptions`, and take the same values as their flags. Only
`nodes` says more than its flag: it may be a list, with the settings of each node.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import attrs

from k8slite.cluster.options.flags import DIRECTORY_HELP
from k8slite.cluster.settings.node_settings import NODE, NodeSettings
from k8slite.cluster.settings.option_types import FILE, PATH, PATH_LIST
from k8slite.cluster.settings.spec import ClusterSpec, check_name
from k8slite.cluster.settings.up_options import FAKE_NODES_MAX, UpOptions
from k8slite.grammar.fields import (
    TEXT,
    Invalid,
    Type,
    at,
    integer,
    key_of,
    list_of,
    mapping,
    option,
    record,
    unknown,
)

API_VERSION: Final = "k8slite.io/v1"
KIND: Final = "Cluster"
ANCHORS: Final = "x-"
"""Keys with this prefix are ignored, as a place for YAML's anchors."""

_COUNT: Final = integer(0, FAKE_NODES_MAX)
_LISTED: Final = list_of(NODE)
NODES: Final = Type(
    lambda value: (_LISTED if isinstance(value, list | tuple) else _COUNT).read(value),
    {"anyOf": [_COUNT.schema, {**_LISTED.schema, "type": "array"}]},
    lambda value: value if isinstance(value, int) else _LISTED.write(value),
)


@attrs.frozen(kw_only=True)
class Description(UpOptions):
    """A cluster. The fields are the flags of `k8slite up`."""

    dir: str = option(PATH, DIRECTORY_HELP, "")

    @property
    def options(self) -> dict[str, Any]:
        """The stated fields that can change a cluster, for `reading.parse_options`."""
        fields = attrs.fields(Description)
        return {f.name: value for f in fields if (value := getattr(self, f.name)) != f.default}


_SPEC: Final = record(Description, nodes=NODES)
KEYS: Final = {field.name: key_of(field) for field in attrs.fields(Description)}
"""For each option, its key in a file: controlPlanes for control_planes."""
PATHS: Final = {
    field.name for field in attrs.fields(Description) if field.metadata["type"] in (PATH, FILE)
}
"""The options whose values are paths."""
PATH_LISTS: Final = {
    field.name for field in attrs.fields(Description) if field.metadata["type"] is PATH_LIST
}


def options_from(data: Any) -> dict[str, Any]:
    """The options that a document gives, with its `name` if it has one. Raises Invalid."""
    header = f"a cluster config file starts with `apiVersion: {API_VERSION}` and `kind: {KIND}`"
    if not isinstance(data, Mapping) or not {"apiVersion", "kind"} <= data.keys():
        raise Invalid(header)
    for key, wanted in (("kind", KIND), ("apiVersion", API_VERSION)):
        if data[key] != wanted:
            raise Invalid(f"this k8slite cannot read {data[key]!r} here: {header}", key)
    document = _only(data, "apiVersion", "kind", "metadata", "spec")
    with at("metadata"):
        metadata = _only(document.get("metadata"), "name", "labels", "annotations")
        named = {"name": metadata["name"]} if "name" in metadata else {}
        with at("name"):
            check_name(TEXT.read(named.get("name", "local")))
    with at("spec"):
        given = _only(document.get("spec"), *KEYS.values())
        described = _SPEC.read(given)
    stated = {name: getattr(described, name) for name, key in KEYS.items() if key in given}
    return named | {name: value for name, value in stated.items() if value is not None}


def _only(value: Any, *keys: str) -> dict[str, Any]:
    found = {key: each for key, each in mapping(value).items() if not key.startswith(ANCHORS)}
    for key in (key for key in found if key not in keys):
        is_misplaced = "spec" in keys and key in KEYS.values()
        raise Invalid(
            "it belongs below `spec`" if is_misplaced else unknown("field", key, keys), key
        )
    return found


def values_of(spec: ClusterSpec) -> dict[str, Any]:
    """The fields of the `Description` of an existing cluster."""
    listed = []
    for place, number in enumerate(spec.worker_numbers, 1):
        node = spec.settings_of(number) or NodeSettings()
        # Without its name, a new cluster would name the node after its place in the list.
        listed.append(node if place == number else attrs.evolve(node, name=spec.node_name(number)))
    listed += spec.plane_settings
    return {name: getattr(spec, name) for name in KEYS if name != "dir"} | {
        "nodes": tuple(listed) if set(listed) - {NodeSettings()} else spec.nodes,
        "runtime": spec.runtime_flag,
        "store": spec.shown.kept_in,
        "fast": spec.fast or None,
        "realistic": spec.realistic or None,
        "isolated_nodes": spec.isolated_nodes if spec.bridged else None,
    }


def document_of(spec: ClusterSpec, directory: str = "") -> dict[str, Any]:
    """The description of an existing cluster. `directory` is the --dir that it was given, or ""."""
    written = _SPEC.write(Description(**values_of(spec), dir=directory))
    return {
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": {"name": spec.name},
        "spec": written,
    }


def json_schema() -> dict[str, Any]:
    """The JSON Schema of descriptions, for editors."""
    anchors = {"patternProperties": {f"^{ANCHORS}": {}}, "additionalProperties": False}
    metadata = {
        "name": TEXT.schema,
        "labels": {"type": "object"},
        "annotations": {"type": "object"},
    }
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "k8slite cluster",
        "type": "object",
        "required": ["apiVersion", "kind"],
        "properties": {
            "apiVersion": {"const": API_VERSION},
            "kind": {"const": KIND},
            "metadata": {"type": ["object", "null"], "properties": metadata, **anchors},
            "spec": {**_SPEC.schema, **anchors},
        },
        **anchors,
    }
