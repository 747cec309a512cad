"""The paths of an OpenAPI v3 document, with kube-apiserver's operation ids and parameters. Pure.

kubectl looks here for the types of patches that a kind accepts, and for `fieldValidation`.
Generators of clients take the names of their classes and methods from tags and operation ids.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from k8slite.api.kinds import NAMESPACES, Kind, Subresource
from k8slite.api.meta import Obj
from k8slite.api.openapi.schemas import Schemas, tag_of
from k8slite.api.schema import type_of_gvk
from k8slite.api.strategies import RETURNS_DELETED

_TEXT = {"type": "string"}
_TEXTUAL = ("application/json", "application/yaml")
_MEDIA = (*_TEXTUAL, "application/vnd.kubernetes.protobuf")
_STREAMS = ("application/json;stream=watch", "application/vnd.kubernetes.protobuf;stream=watch")
_PATCHES = (
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
)
_STRATEGIC = "application/strategic-merge-patch+json"
_CODES = {200: "OK", 201: "Created", 202: "Accepted"}

# Query parameters: NAME for a string, else NAME:TYPE.
_WRITE = "dryRun fieldManager fieldValidation"
_SELECT = (
    "continue fieldSelector labelSelector limit:integer resourceVersion resourceVersionMatch "
    "sendInitialEvents:boolean timeoutSeconds:integer"
)
_LIST = f"{_SELECT} allowWatchBookmarks:boolean watch:boolean"
_DELETE = (
    "dryRun gracePeriodSeconds:integer ignoreStoreReadErrorWithClusterBreakingPotential:boolean "
    "orphanDependents:boolean propagationPolicy"
)
_LOG = (
    "container follow:boolean insecureSkipTLSVerifyBackend:boolean limitBytes:integer "
    "previous:boolean sinceSeconds:integer stream tailLines:integer timestamps:boolean"
)
_ATTACH = "container stderr:boolean stdin:boolean stdout:boolean tty:boolean"
_CONNECTIONS = {
    "attach": ("get post", _ATTACH),
    "exec": ("get post", f"command {_ATTACH}"),
    "portforward": ("get post", "ports:integer"),
    "proxy": ("get put post delete options head patch", "path"),
}
"""Subresources that are streams: their methods and parameters."""


class _Verb(NamedTuple):
    method: str
    action: str
    word: str
    """The beginning of the operation's id."""
    query: str
    codes: tuple[int, ...]
    description: str


_VERBS = {
    "get": _Verb("get", "get", "read", "", (200,), "read the specified {}"),
    "list": _Verb("get", "list", "list", _LIST, (200,), "list or watch objects of kind {}"),
    "create": _Verb("post", "post", "create", _WRITE, (200, 201, 202), "create a {}"),
    "update": _Verb("put", "put", "replace", _WRITE, (200, 201), "replace the specified {}"),
    "patch": _Verb(
        "patch", "patch", "patch", f"{_WRITE} force:boolean", (200, 201),
        "partially update the specified {}",
    ),
    "delete": _Verb("delete", "delete", "delete", _DELETE, (200, 202), "delete a {}"),
    "deletecollection": _Verb(
        "delete", "deletecollection", "delete", f"{_SELECT} {_DELETE}", (200,),
        "delete collection of {}",
    ),
}  # fmt: skip
_OF_COLLECTIONS = ("list", "create", "deletecollection")


def camel_case(group: str, version: str = "") -> str:
    """Format a group and version in CamelCase, such as "CoreV1" or "RbacAuthorizationV1"."""
    parts = (group or "core").removesuffix(".k8s.io").replace("-", ".").split(".")
    return "".join(part[:1].upper() + part[1:] for part in (*parts, version))


def _tags(group: str, version: str) -> list[str]:
    name = camel_case(group)
    return [f"{name[0].lower()}{name[1:]}_{version}".removesuffix("_")]


def discovery_path(group: str, version: str, operation_id: str, answer: Obj) -> Obj:
    """Build the OpenAPI path item for a discovery endpoint."""
    responses = _responses((200,), _MEDIA, answer)
    operation = {"tags": _tags(group, version), "operationId": operation_id}
    return {"get": {**operation, "responses": responses}}


class Resource:
    """The paths of one kind. `custom` is its openAPIV3Schema, unless it is built in."""

    def __init__(self, schemas: Schemas, kind: Kind, custom: Obj | None) -> None:
        self._schemas = schemas
        self._kind = kind
        self._is_custom = custom is not None
        self._object = schemas.of_kind(kind, custom)

    def paths(self) -> dict[str, Obj]:
        """Return the kind's OpenAPI path items, keyed by path."""
        items: dict[str, dict[str, Obj]] = {}
        for path, method, operation in self._operations():
            items.setdefault(path, {})[method] = operation
        return {path: _item(path, operations) for path, operations in items.items()}

    def _operations(self) -> Iterator[tuple[str, str, Obj]]:
        kind = self._kind
        name = f"Namespaced{kind.kind}" if kind.namespaced else kind.kind
        for verb in filter(_VERBS.__contains__, kind.verbs):
            path = kind.path("{namespace}", "" if verb in _OF_COLLECTIONS else "{name}")
            noun = f"Collection{name}" if verb == "deletecollection" else name
            yield path, _VERBS[verb].method, self._operation(verb, noun, self._object)
        if "list" in kind.verbs and kind.namespaced:
            everywhere = self._operation("list", f"{kind.kind}ForAllNamespaces", self._object)
            yield kind.path(), "get", everywhere
        for part in kind.subresources.values():
            path = kind.path("{namespace}", "{name}", part.name)
            noun = name + part.name.capitalize()
            if part.name in _CONNECTIONS:
                yield from self._connections(path, noun, part)
            if part.name == "proxy":
                yield from self._connections(path + "/{path}", f"{noun}WithPath", part)
            elif part.name not in _CONNECTIONS:
                for verb in part.verbs:
                    yield path, _VERBS[verb].method, self._of_part(verb, noun, part)

    def _operation(self, verb: str, noun: str, body: Obj) -> Obj:
        kind, how = self._kind, _VERBS[verb]
        media: tuple[str, ...] = _TEXTUAL if self._is_custom else _MEDIA
        if verb == "list" and not self._is_custom:
            media += _STREAMS
        operation = {
            "tags": _tags(kind.group, kind.version),
            "description": how.description.format(kind.kind),
            "operationId": f"{how.word}{camel_case(kind.group, kind.version)}{noun}",
            "parameters": _query(f"pretty {how.query}"),
            "responses": _responses(how.codes, media, self._answer(verb, body)),
            "x-kubernetes-action": how.action,
            "x-kubernetes-group-version-kind": tag_of(kind.group, kind.version, kind.kind),
        }
        return operation if how.method == "get" else operation | self._request(how.method, body)

    def _answer(self, verb: str, body: Obj) -> Obj:
        kind = self._kind
        if verb == "list":
            return self._schemas.of_list(kind)
        returned = kind.resource in RETURNS_DELETED and kind is not NAMESPACES
        if verb == "deletecollection" or (verb == "delete" and not returned):
            return self._schemas.of_meta("Status")
        return body

    def _request(self, method: str, body: Obj) -> Obj:
        media: tuple[str, ...] = _TEXTUAL if self._is_custom else ("*/*",)
        if method == "delete":
            options = self._schemas.of_meta("DeleteOptions")
            return {"requestBody": {"content": _content(media, options)}}
        if method == "patch":
            media = _PATCHES if self._is_custom else (*_PATCHES, _STRATEGIC)
            body = self._schemas.of_patch()
        return {"requestBody": {"content": _content(media, body), "required": True}}

    def _of_part(self, verb: str, noun: str, part: Subresource) -> Obj:
        body = self._object
        if part.kind != self._kind.kind:
            type_ = type_of_gvk(part.group, part.version, part.kind)
            assert type_ is not None, part
            body = self._schemas.of_type(type_)
        operation = self._operation(verb, noun, body) | {
            "description": f"{_VERBS[verb].word} {part.name} of the specified {self._kind.kind}",
            "x-kubernetes-group-version-kind": tag_of(part.group, part.version, part.kind),
        }
        if part.name == "log":
            operation["parameters"] += _query(_LOG)
            operation["responses"] = _responses((200,), ("text/plain", *_MEDIA), _TEXT)
        return operation

    def _connections(
        self, path: str, noun: str, part: Subresource
    ) -> Iterator[tuple[str, str, Obj]]:
        kind = self._kind
        methods, query = _CONNECTIONS[part.name]
        for method in methods.split():
            group = camel_case(kind.group, kind.version)
            operation = {
                "tags": _tags(kind.group, kind.version),
                "description": f"connect {method.upper()} requests to {part.name} of {kind.kind}",
                "operationId": f"connect{group}{method.capitalize()}{noun}",
                "parameters": _query(query),
                "responses": _responses((200,), ("*/*",), _TEXT),
                "x-kubernetes-action": "connect",
                "x-kubernetes-group-version-kind": tag_of(part.group, part.version, part.kind),
            }
            yield path, method, operation


def _item(path: str, operations: dict[str, Obj]) -> Obj:
    """Build a path item, listing path parameters and those common to all operations once."""
    first, *others = (each["parameters"] for each in operations.values())
    common = [each for each in first if all(each in theirs for theirs in others)]
    for operation in operations.values():
        if own := [each for each in operation.pop("parameters") if each not in common]:
            operation["parameters"] = own
    names = [part[1:-1] for part in path.split("/") if part.startswith("{")]
    in_path = [{**_parameter(name), "in": "path", "required": True} for name in names]
    return {**operations, "parameters": in_path + common}


def _query(parameters: str) -> list[Obj]:
    return [_parameter(*each.split(":")) for each in sorted(parameters.split())]


def _parameter(name: str, type_: str = "string") -> Obj:
    return {"name": name, "in": "query", "schema": {"type": type_, "uniqueItems": True}}


def _content(media: Iterable[str], schema: Obj) -> Obj:
    return {each: {"schema": schema} for each in media}


def _responses(codes: Iterable[int], media: Iterable[str], schema: Obj) -> Obj:
    content = _content(media, schema)
    found: Obj = {str(code): {"description": _CODES[code], "content": content} for code in codes}
    return found | {"401": {"description": "Unauthorized"}}
