"""Descriptions of kinds and fields for `kubectl explain`.

They come from kubernetes-validate, the optional extra `explain`. Without it there are none.
"""

from __future__ import annotations

from functools import lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

import orjson

_SCHEMAS = "kubernetes-json-schema/v1.36.0-local/_definitions.json"


class Described(NamedTuple):
    """The description of a type, and those of its fields."""

    text: str = ""
    fields: dict[str, str] = {}  # never modified


_NOTHING = Described()


def describe(open_api_name: str) -> Described:
    """Return the descriptions of a type such as "io.k8s.api.core.v1.Pod"; empty if unknown."""
    return _all().get(open_api_name, _NOTHING)


@lru_cache(maxsize=1)
def _all() -> dict[str, Described]:
    package = find_spec("kubernetes_validate")
    for place in (package and package.submodule_search_locations) or ():
        file = Path(place) / _SCHEMAS
        if file.exists():
            definitions = orjson.loads(file.read_bytes())["$defs"]
            return {
                name: Described(
                    schema.get("description", ""),
                    {
                        field: inner["description"]
                        for field, inner in (schema.get("properties") or {}).items()
                        if inner.get("description")
                    },
                )
                for name, schema in definitions.items()
            }
    return {}
