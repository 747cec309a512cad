"""Decodes JSON, YAML and protobuf bodies, with kube-apiserver's error messages.

`decode` is for request bodies. Normally it takes one parse with orjson and one pass over the
schema. Duplicate keys are only searched for, with a second parser, if a count of colons indicates
some.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

import orjson

from k8slite.api import kinds
from k8slite.api.encoding.normalise import BadValue, WrongType, normalise
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.schema import Type, get_type, type_of_gvk
from k8slite.api.status import ApiError, bad_request, quote, unknown_format
from k8slite.api.values.numbers import NotANumber, parse_int
from raftkv.base.varint import ProtobufError

JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = "application/vnd.kubernetes.protobuf"

DEPTH_SURE = 200
"""With at most this many brackets, nesting is certainly below orjson's limit of 254."""
IGNORE, WARN, STRICT = "Ignore", "Warn", "Strict"


class Expected(NamedTuple):
    """The expected kind of a body, if it is not that of a resource."""

    group: str
    version: str
    kind: str


DELETE_OPTIONS = Expected("", "v1", "DeleteOptions")
EVICTION = Expected("policy", "v1", "Eviction")
TOKEN_REQUEST = Expected("authentication.k8s.io", "v1", "TokenRequest")
BINDING = Expected("", "v1", "Binding")
SCALE = Expected("autoscaling", "v1", "Scale")


class Decoded(NamedTuple):
    """A normalised object, and warnings for the response (`unknown field "spec.x"`...)."""

    obj: Obj
    warnings: list[str]


def encode(value: Any) -> bytes:
    """Encode a value as compact JSON."""
    return orjson.dumps(value)


def media_type(content_type: str) -> str:
    """Return the bare, lower-case type of a Content-Type header; "" means JSON."""
    return content_type.partition(";")[0].strip().lower() or JSON


def decode(
    body: bytes,
    content_type: str,
    expected: Kind | Expected,
    field_validation: str = WARN,
) -> Decoded:
    """Decode a body that must contain an object of this kind. Raises ApiError (400, 415).

    Custom resources (kinds without a built-in schema) are returned as sent.
    """
    media = media_type(content_type)
    if media == PROTOBUF:
        return _decode_protobuf(body, expected)
    problems: list[str] = []
    if media == JSON:
        raw = _parse_json(body, expected, field_validation, problems)
    elif media in (YAML, "application/x-yaml", "text/yaml", "application/apply-patch+yaml"):
        raw = _parse_yaml(body, expected, field_validation, problems)
    else:
        raise unknown_format((JSON, YAML, PROTOBUF))
    return from_parsed(raw, expected, field_validation, problems, body)


def from_parsed(
    raw: Any,
    expected: Kind | Expected,
    field_validation: str = WARN,
    problems: list[str] | None = None,
    body: bytes = b"",
) -> Decoded:
    """Decode data that is already parsed, such as a patched object. See `decode`."""
    problems = [] if problems is None else problems
    raw = {} if raw is None else raw
    if type(raw) is not dict:
        raise _unrecognized(expected, _not_an_object(raw), body or orjson.dumps(raw))
    type_ = type_of_gvk(expected.group, expected.version, expected.kind)
    if type_ is None:
        obj = _custom(raw, expected, body)
    else:
        _check_kind(raw, expected, body)
        unknown: list[str] | None = None if field_validation == IGNORE else []
        obj = _normalised(type_, raw, expected, unknown)
        problems.extend(f"unknown field {quote(path)}" for path in unknown or ())
        if len(problems) > 1 and body[:1] == b"{":
            problems[:] = in_order(body, problems)
        _check_numbers(obj, expected)
    if problems and field_validation == STRICT:
        raise _cannot_be_handled(expected, f"strict decoding error: {', '.join(problems)}")
    _fill_kind(obj, expected)
    return Decoded(obj, problems if field_validation == WARN else [])


def _custom(raw: Obj, expected: Kind | Expected, body: bytes) -> Obj:
    """Check apiVersion, kind and metadata of a custom resource."""
    api_version = raw.get("apiVersion") or ""
    kind = raw.get("kind") or ""
    text = (body or orjson.dumps(raw)).decode(errors="replace")
    if not kind:
        why = f"Object 'Kind' is missing in '{text}'"
        raise _unrecognized(expected, why, body or orjson.dumps(raw), "")
    own = f"{expected.group}/{expected.version}"
    if api_version != own:
        raise bad_request(
            f"the API version in the data ({api_version}) does not match the expected API version"
            f" ({own})"
        )
    metadata = raw.get("metadata")
    if metadata is None:
        return raw
    type_ = get_type("meta.v1.ObjectMeta")
    if type(metadata) is not dict:
        what = _not_an_object(metadata).split()[3]
        why = f"json: cannot unmarshal {what} into Go value of type v1.ObjectMeta"
        raise _cannot_be_handled(expected, why)
    unknown = {name: value for name, value in metadata.items() if name not in type_.fields}
    return {**raw, "metadata": {**_normalised(type_, metadata, expected, None), **unknown}}


def _normalised(type_: Type, raw: Obj, expected: Kind | Expected, unknown: list[str] | None) -> Obj:
    try:
        return normalise(type_, raw, unknown)
    except (WrongType, BadValue) as error:
        raise _cannot_be_handled(expected, str(error)) from error


_GENERATION = "deprecated.daemonset.template.generation"
_ROLLBACK = "deprecated.deployment.rollback.to"


def _check_numbers(obj: Obj, expected: Kind | Expected) -> None:
    """Check annotations that kube-apiserver parses as numbers, since they were once fields."""
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    try:
        if expected.kind == "DaemonSet" and _GENERATION in annotations:
            annotations[_GENERATION] = str(parse_int(annotations[_GENERATION]))
        elif expected.kind == "Deployment" and annotations.get(_ROLLBACK):
            annotations[_ROLLBACK] = str(parse_int(annotations[_ROLLBACK]))
    except NotANumber as error:
        why = str(error)
        if expected.kind == "Deployment":
            given = annotations[_ROLLBACK]
            why = f"failed to parse annotation[{_ROLLBACK}]={given} as int64: {why}"
        raise _cannot_be_handled(expected, why) from None


def _fill_kind(obj: Obj, expected: Kind | Expected) -> None:
    group, version = expected.group, expected.version
    obj["apiVersion"] = obj.get("apiVersion") or (f"{group}/{version}" if group else version)
    obj["kind"] = obj.get("kind") or expected.kind
    if type(obj.get("metadata")) is not dict and expected.kind != "DeleteOptions":
        obj["metadata"] = {}


_NO_VERSION = "couldn't get version/kind; json parse error: "


def _cannot_be_handled(expected: Kind | Expected, why: str, kind: str = "") -> ApiError:
    return bad_request(
        f'{kind or expected.kind} in version "{expected.version}" cannot be handled as a'
        f" {expected.kind}: {why}"
    )


def _unrecognized(
    expected: Kind | Expected, why: str, body: bytes, part: str = _NO_VERSION
) -> ApiError:
    if not body:
        shown = "<empty>"
    else:
        cut = body[:30]
        shown = cut.decode(errors="replace") if body[:1] == b"{" else cut.hex()
        shown += " ..." if len(body) > 30 else ""
    text = f"the object provided is unrecognized (must be of type {expected.kind})"
    return bad_request(f"{text}: {part}{why} ({shown})")


_TYPE_META = (
    'struct { APIVersion string "json:\\"apiVersion,omitempty\\""; Kind string'
    ' "json:\\"kind,omitempty\\"" }'
)


def _not_an_object(raw: Any) -> str:
    if isinstance(raw, bool):
        what = "bool"
    elif isinstance(raw, str):
        what = "string"
    else:
        what = "array" if isinstance(raw, list) else "number"
    return f"json: cannot unmarshal {what} into Go value of type {_TYPE_META}"


def _check_kind(raw: Obj, expected: Kind | Expected, body: bytes) -> None:
    """Reject a body of another kind. Missing apiVersion and kind are accepted."""
    api_version = raw.get("apiVersion") or ""
    kind = raw.get("kind") or ""
    for name, value in (("APIVersion", api_version), ("Kind", kind)):
        if type(value) is not str:
            field = "apiVersion" if name == "APIVersion" else "kind"
            why = f"json: cannot unmarshal number into Go struct field .{field} of type string"
            raise _unrecognized(expected, why, body or orjson.dumps(raw))
    own = f"{expected.group}/{expected.version}" if expected.group else expected.version
    if (not api_version or api_version == own) and (not kind or kind == expected.kind):
        return
    if expected.kind == "DeleteOptions" and kind == "DeleteOptions":
        return
    if expected.kind == "DeleteOptions" and not kind:
        return
    kind = kind or expected.kind
    group, _, version = api_version.rpartition("/")
    if kind != expected.kind and kinds.by_gvk(api_version or own, kind) is not None:
        package = expected.group.split(".")[0] or "core"
        why = (
            f"converting ({version or expected.version}.{kind}) to ({package}.{expected.kind}):"
            " unknown conversion"
        )
        raise _cannot_be_handled(expected, why, kind)
    if kind == expected.kind and group == expected.group:
        if kinds.by_gvk(api_version, kind) is None:
            raise _not_registered(expected, api_version, kind)
        raise bad_request(
            f"the API version in the data ({api_version}) does not match the expected API version"
            f" ({own})"
        )
    raise _not_registered(expected, api_version or own, kind)


def _not_registered(expected: Kind | Expected, api_version: str, kind: str) -> ApiError:
    version = api_version.rpartition("/")[2]
    return bad_request(
        f'{kind} in version "{version}" cannot be handled as a {expected.kind}: no kind "{kind}" is'
        f' registered for version "{api_version}" in scheme "pkg/api/legacyscheme/scheme.go:30"'
    )


def _parse_json(
    body: bytes, expected: Kind | Expected, field_validation: str, problems: list[str]
) -> Any:
    try:
        raw = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise _unrecognized(expected, go_syntax_error(body, error), body) from None
    check_depth(raw, body)
    if field_validation != IGNORE:
        problems.extend(repetitions(body, raw))
    return raw


def repetitions(body: bytes, raw: Any) -> list[str]:
    """Return an error for each duplicate key in `body`. `raw` is the parsed body."""
    if not _may_repeat_keys(body, raw):
        return []
    return [f"duplicate field {quote(path)}" for path in duplicate_fields(body)]


def check_depth(raw: Any, body: bytes) -> None:
    """Reject nesting that could not be encoded again. Raises ApiError 400."""
    if body.count(b"{") + body.count(b"[") > DEPTH_SURE:
        try:
            orjson.dumps(raw)
        except TypeError:
            raise bad_request("the request is nested too deeply") from None


def _may_repeat_keys(body: bytes, raw: Any) -> bool:
    """Return whether a JSON body might contain duplicate keys.

    It cannot if re-encoding the parsed value `raw` gives the same number of colons.
    """
    text = orjson.dumps(raw)
    if len(text) == len(body) and text == body:
        return False
    return body.count(b'":') != text.count(b'":') or b'" :' in body


class _Pairs(list[tuple[str, Any]]):
    """A JSON object as a list of pairs, including duplicates."""


def _fields(body: bytes) -> Iterator[tuple[str, bool]]:
    """Each field in the order of Go's decoder: its path ("data.a", "spec.containers[0].name"), and
    whether its object already had a field with this name.
    """

    def walk(value: Any, path: str) -> Iterator[tuple[str, bool]]:
        if isinstance(value, _Pairs):
            seen: set[str] = set()
            for key, item in value:
                below = f"{path}.{key}" if path else key
                yield below, key in seen
                seen.add(key)
                yield from walk(item, below)
        elif isinstance(value, list):
            for i, item in enumerate(value):
                yield from walk(item, f"{path}[{i}]")

    return walk(json.loads(body, object_pairs_hook=_Pairs), "")


def duplicate_fields(body: bytes) -> list[str]:
    """Return the paths of duplicate keys."""
    return list(dict.fromkeys(path for path, again in _fields(body) if again))


def in_order(body: bytes, problems: list[str]) -> list[str]:
    """Sort errors about unknown and duplicate fields by their position in the document."""
    places: dict[str, int] = {}
    for i, (path, again) in enumerate(_fields(body)):
        places.setdefault(f"{'duplicate' if again else 'unknown'} field {quote(path)}", i)
    return sorted(problems, key=lambda problem: places.get(problem, 0))


def go_syntax_error(body: bytes, error: orjson.JSONDecodeError) -> str:
    """Return the message of Go's decoder for common errors, otherwise that of orjson."""
    text = body.decode(errors="replace")
    if not text.strip() or error.pos >= len(text.rstrip()):
        return "unexpected end of JSON input"
    if re.search(r"end of (data|file)|EOF|unexpected end", error.msg):
        return "unexpected end of JSON input"
    at = error.pos + ("trailing comma" in error.msg)
    rest = text[at:].lstrip()
    return f"invalid character '{rest[:1]}' {_expectation(text[:at])}"


def _expectation(valid: str) -> str:
    """Describe the state of Go's JSON scanner after this valid prefix of a document."""
    opened: list[str] = []
    before = last = ""
    for token in re.finditer(r'"(?:\\.|[^"\\])*+"?|[^\s{}\[\]:,"]+|\S', valid):
        before, last = last, token[0]
        if last in "{[":
            opened.append(last)
        elif last in "}]":
            del opened[-1:]
    in_object = opened[-1:] == ["{"]
    if last in ("", ":", "[", "{", ","):
        wanted = "object key string" if in_object and last != ":" else "value"
        return f"looking for beginning of {wanted}"
    if not in_object:
        return "after array element" if opened else "after top-level value"
    is_key = last.startswith('"') and before != ":"
    return "after object key" if is_key else "after object key:value pair"


def _parse_yaml(
    body: bytes, expected: Kind | Expected, field_validation: str, problems: list[str]
) -> Any:
    from k8slite.api.encoding import yaml_codec

    try:
        return yaml_codec.load(
            body, problems if field_validation != IGNORE else None, is_manifest=True
        )
    except yaml_codec.YamlError as error:
        raise _unrecognized(expected, str(error), body, "") from None


def _decode_protobuf(body: bytes, expected: Kind | Expected) -> Decoded:
    from k8slite.api.encoding import protobuf_reader

    try:
        envelope = protobuf_reader.read_envelope(body)
        type_meta: Obj = {"apiVersion": envelope.api_version, "kind": envelope.kind}
        _check_kind(type_meta, expected, body)
        type_ = type_of_gvk(expected.group, expected.version, expected.kind)
        if type_ is None:
            raise unknown_format((JSON, YAML))
        raw = protobuf_reader.read_object(type_, envelope.raw)
    except ProtobufError as error:
        raise bad_request(f"the object provided is unrecognized: {error}") from None
    except UnicodeDecodeError as error:
        raise bad_request(f"the object provided holds text that is not UTF-8: {error}") from None
    obj = _normalised(type_, {**raw, **type_meta}, expected, None)
    _fill_kind(obj, expected)
    return Decoded(obj, [])
