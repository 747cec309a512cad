"""Objects in the form of kube-apiserver's internal types, for error messages that contain them.

Validation uses internal types. Messages that print a whole struct have Go's field names in Go's
order, with unset fields as null, "" or 0. `internal` converts a versioned object to this form;
`difference` describes the changes of an update.

Source: pkg/apis/*/types.go of Kubernetes 1.36 and the conversions beside them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from difflib import unified_diff
from functools import lru_cache
from typing import Any, NamedTuple

from k8slite.api.encoding.internal_table import TYPES
from k8slite.api.meta import Obj

_ZERO: Mapping[str, Any] = {"s": "", "i": 0, "b": False, "q": "0", "-": None}


class _Field(NamedTuple):
    """One field `Name=json:TYPE` of a row.

    `type` is a letter of _ZERO or a name of TYPES. Embedded structs have no name.
    """

    name: str
    json: str
    type: str
    pointer: bool
    many: bool


def _json_name(name: str) -> str:
    """Convert DNSPolicy to dnsPolicy, TTY to tty."""
    return re.sub(r"^[A-Z]+(?=[A-Z][a-z]|$)|^[A-Z]", lambda m: m[0].lower(), name)


@lru_cache(maxsize=1)
def _types() -> dict[str, tuple[_Field, ...]]:
    found = {}
    for row in TYPES.strip().split("\n\n"):
        name, _, words = row.partition(":")
        found[name.strip()] = tuple(_field(word) for word in words.split())
    return found


def _field(word: str) -> _Field:
    if word.startswith("+"):
        return _Field("", "", word[1:], pointer=False, many=False)
    head, _, kind = word.partition(":")
    name, _, alias = head.partition("=")
    many = kind.startswith("[]")
    pointer = kind.startswith("*")
    bare = kind.removeprefix("[]").removeprefix("*") or "-"
    return _Field(name, alias or _json_name(name), bare, pointer, many)


def internal(type_name: str, value: Obj | None) -> Obj | None:
    """Convert a versioned struct to the internal form of `type_name`. None remains None."""
    if value is None:
        return None
    if type_name == "PodSpec":
        value = _with_shared_namespaces(value)
    shown: Obj = {}
    for field in _types()[type_name]:
        if not field.name:
            shown.update(_embedded(field.type, value))
        else:
            shown[field.name] = _value(field, value.get(field.json))
    return shown


def _embedded(type_name: str, value: Obj) -> Obj:
    if type_name == "ObjectMeta":  # it has its own JSON field
        return {k: v for k, v in (value.get("metadata") or {}).items() if v}
    return internal(type_name, value) or {}


def _value(field: _Field, value: Any) -> Any:
    structured = field.type not in _ZERO
    if field.many:
        if not value:
            return None
        return [internal(field.type, v) for v in value] if structured else value
    if structured:
        return internal(field.type, value if field.pointer else value or {})
    if value is None:
        return None if field.pointer else _ZERO[field.type]
    return dict(sorted(value.items())) if isinstance(value, dict) else value


_SHARED = ("hostNetwork", "hostPID", "hostIPC", "shareProcessNamespace", "hostUsers")


def _with_shared_namespaces(spec: Obj) -> Obj:
    """Copy the host namespace fields into the security context, where internal types keep them."""
    shared = {k: spec[k] for k in _SHARED if k in spec}
    return {**spec, "securityContext": {**(spec.get("securityContext") or {}), **shared}}


def difference(type_name: str, old: Any, new: Any) -> str:
    """Return the differences of the internal forms with three lines of context, like `diff -u`.

    `[]TYPE` means a list of structs.
    """
    bare = type_name.removeprefix("[]")
    many = bare != type_name
    before, after = (
        _lines([internal(bare, each) for each in v] if many else internal(bare, v))
        for v in (old, new)
    )
    found = list(unified_diff(before, after, n=3, lineterm=""))[2:]
    return "".join(f"{line}\n" for line in found)


def _lines(value: Any) -> list[str]:
    return json.dumps(value, indent=1, ensure_ascii=False).splitlines()
