"""OpenAPI v3: the index at /openapi/v3, and one document for each group and version. Pure.

The index contains the hashes of the documents, so clients can cache them permanently.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache

from k8slite.api.caches import json_to_keep
from k8slite.api.kinds import KINDS, Kind
from k8slite.api.meta import Obj
from k8slite.api.openapi.operations import Resource, camel_case, discovery_path
from k8slite.api.openapi.schemas import Schemas

INFO = {"title": "Kubernetes", "version": "1.36"}
SECURITY = {"BearerToken": {"type": "apiKey", "name": "authorization", "in": "header"}}


def group_path(group: str, version: str) -> str:
    """Return the document's name in the index and in its URL: "api/v1" or "apis/apps/v1"."""
    return f"apis/{group}/{version}" if group else f"api/{version}"


def index(documents: Iterable[tuple[str, bytes]]) -> Obj:
    """Return the response to GET /openapi/v3: group path -> URL with the document's hash."""
    return {
        "paths": {
            path: {"serverRelativeURL": f"/openapi/v3/{path}?hash={digest(document)}"}
            for path, document in documents
        }
    }


def digest(document: bytes) -> str:
    """Return the document's hash, which is also its ETag."""
    return hashlib.sha512(document).hexdigest().upper()


def built_in_documents() -> Iterator[tuple[str, bytes]]:
    """Yield (group path, document) of every built-in group and version."""
    for group, version in dict.fromkeys((k.group, k.version) for k in KINDS):
        yield group_path(group, version), built_in_document(group, version)


_built_in: set[bytes] = set()


@cache
def built_in_document(group: str, version: str) -> bytes:
    """Return the document of one built-in group and version. Raises KeyError if there is none."""
    kinds = [k for k in KINDS if k.group == group and k.version == version]
    if not kinds:
        raise KeyError(group_path(group, version))
    made = json_to_keep(document(kinds))
    _built_in.add(made)
    return made


def is_built_in(document: bytes) -> bool:
    """Return whether it is a result of `built_in_document`."""
    return document in _built_in


def document(kinds: Sequence[Kind], custom: Mapping[str, Obj] = {}) -> Obj:
    """Return the document of these kinds, all of one group and version.

    `custom` is the openAPIV3Schema of each kind that is not built in, by its name.
    """
    schemas = Schemas()
    paths = {}
    if not custom:
        group, version = kinds[0].group, kinds[0].version
        paths[f"/{group_path(group, version)}/"] = discovery_path(
            group,
            version,
            f"get{camel_case(group, version)}APIResources",
            schemas.of_meta("APIResourceList"),
        )
    for kind in kinds:
        paths |= Resource(schemas, kind, custom.get(kind.kind)).paths()
    components = {"schemas": schemas.by_name, "securitySchemes": SECURITY}
    return {"openapi": "3.0.0", "info": INFO, "paths": paths, "components": components}
