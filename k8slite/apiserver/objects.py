"""The format of objects in the store, and how responses are built from the stored bytes.

An object is one key whose value is the JSON `{"metadata":{...},...}`: metadata first, without
apiVersion, kind and resourceVersion, which follow from the key, the requested path and the store's
revision. The `body` of an entry is the value with the resourceVersion inserted and the first brace
removed: `"metadata":{"resourceVersion":"7",...},...}`. A response is a constant prefix and the
body, and a list is a join of bodies.

Custom resources may be stored in different versions. Their values begin with the apiVersion in
which they were stored.

Pure. Responses are built without parsing JSON.
"""

from __future__ import annotations

import sys
from typing import Any

import orjson

from k8slite.api.caches import Memo
from k8slite.api.kinds import CONTROLLER_REVISIONS, KIND, KINDS, Kind
from k8slite.api.meta import Obj

ROOT = b"/registry/"
FAULTS_RESOURCE = ("k8slite", "faults")
"""The group and plural under which faults of the API are stored. The group of a definition needs a
dot, so no resource of the API can reach these keys."""
_VALUE_HEAD = b'{"metadata":{'
_VERSION_HEAD = b'{"apiVersion":"'
_BODY_HEAD = b'"metadata":{"resourceVersion":"%d",'
_CORE = frozenset(kind.plural for kind in KINDS if not kind.group)

_SAME_OBJECTS = {"events.events.k8s.io": "events"}
"""Resources of two API groups with the same objects."""


def storage_kind(kind: Kind) -> Kind:
    """Return the kind (group and version) in which objects of `kind` are stored."""
    resource = _SAME_OBJECTS.get(kind.resource, kind.resource)
    return KIND.get(resource, kind)


def resource_prefix(group: str, plural: str) -> bytes:
    """Return the store prefix of a resource, with the final slash."""
    path = f"{group}/{plural}/" if group else f"{plural}/"
    return ROOT + path.encode()


def storage_key(kind: Kind, namespace: str, name: str) -> bytes:
    """Return the store key of one object; kind is the storage kind."""
    rest = f"{namespace}/{name}" if kind.namespaced else name
    return resource_prefix(kind.group, kind.plural) + rest.encode()


def parse_key(key: bytes) -> tuple[str, str, str]:
    """Return (group, plural, rest) of a store key; rest is `namespace/name` or `name`."""
    assert key.startswith(ROOT), key
    first, _, rest = key[len(ROOT) :].decode().partition("/")
    if first in _CORE:
        return "", first, rest
    plural, _, rest = rest.partition("/")
    return first, plural, rest


def encode(obj: Obj, *, api_version: str = "") -> bytes:
    """Return the stored value of an object.

    `api_version` is stored with it if given. Needs a name.
    """
    metadata: dict[str, Any] = obj["metadata"]
    assert metadata.get("name"), "an object without a name cannot be stored"
    value = {"apiVersion": "", "metadata": metadata, **obj}  # these two come first
    value.pop("kind", None)
    if api_version:
        value["apiVersion"] = api_version
    else:
        del value["apiVersion"]
    if "resourceVersion" in metadata:
        value["metadata"] = metadata = metadata.copy()
        del metadata["resourceVersion"]
    data = orjson.dumps(value)
    if obj.get("kind") == CONTROLLER_REVISIONS.kind:
        # kubectl finds the current revision by comparing bytes with Go's encoding of the template,
        # and Go escapes these characters.
        for character in b"&<>":
            data = data.replace(b"%c" % character, b"\\u%04x" % character)
    return data


def body_of(value: bytes, revision: int) -> bytes:
    """Return the body of a stored value at this revision."""
    start = 0 if value.startswith(_VALUE_HEAD) else value.index(b'"metadata":{') - 1
    return _BODY_HEAD % revision + value[start + len(_VALUE_HEAD) :]


def version_of(value: bytes) -> str:
    """Return the apiVersion stored with a value, or ""."""
    if not value.startswith(_VERSION_HEAD):
        return ""
    start = len(_VERSION_HEAD)
    return sys.intern(value[start : value.index(b'"', start)].decode())


def body_at(body: bytes, revision: int) -> bytes:
    """Return the same body with another resourceVersion."""
    return _BODY_HEAD % revision + body[body.index(b'",') + 2 :]


def decode_body(body: bytes, kind: Kind) -> Obj:
    """Decode a new object, with apiVersion, kind and resourceVersion."""
    obj: Obj = {"kind": kind.kind, "apiVersion": kind.api_version}
    obj.update(orjson.loads(b"{" + body))
    return obj


def object_bytes(body: bytes, kind: Kind) -> bytes:
    """Return the JSON of one object, as in responses and watch events."""
    return _object_head(kind) + body


_heads: Memo[tuple[str, str], bytes] = Memo(4096)


def _object_head(kind: Kind) -> bytes:
    key = (kind.kind, kind.api_version)
    found = _heads.get(key)
    if found is None:
        found = b'{"kind":"%b","apiVersion":"%b",' % (kind.kind.encode(), kind.api_version.encode())
        _heads.keep(key, found)
    return found


def list_metadata(revision: int, continue_: str = "", remaining: int = 0) -> Obj:
    metadata: Obj = {"resourceVersion": str(revision)}
    if continue_:
        metadata["continue"] = continue_
        if remaining > 0:
            metadata["remainingItemCount"] = remaining
    return metadata


def list_bytes(kind: Kind, metadata: Obj, bodies: list[bytes]) -> bytes:
    """Return the JSON of a list. Items of built-in kinds have no apiVersion and kind."""
    head = orjson.dumps(
        {"kind": kind.list_kind, "apiVersion": kind.api_version, "metadata": metadata}
    )
    if not bodies:
        return head[:-1] + b',"items":[]}'
    opening = b"{" if KIND.get(kind.resource) is not None else _object_head(kind)
    items = bodies.copy()  # one join, so that megabytes are copied only once
    items[0] = b'%b,"items":[%b%b' % (head[:-1], opening, items[0])
    items[-1] += b"]}"
    return (b"," + opening).join(items)
