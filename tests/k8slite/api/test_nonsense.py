"""Invalid objects are refused, and no step from decoding to validation crashes."""

from __future__ import annotations

from random import Random
from typing import Any

import orjson
import pytest

from k8slite.api import defaults, strategies, validation
from k8slite.api.apply import server_side_apply, track_update
from k8slite.api.custom.nested_schemas import normalise_schemas
from k8slite.api.encoding import codec
from k8slite.api.encoding.normalise import BadValue, WrongType
from k8slite.api.encoding.protobuf_reader import read_envelope, read_object
from k8slite.api.encoding.protobuf_writer import encode
from k8slite.api.kinds import KINDS, Kind
from k8slite.api.meta import copy
from k8slite.api.schema import type_of
from k8slite.api.status import ApiError, bad_request, invalid
from k8slite.api.validation.statuses import validate_status_update
from tests.k8slite.api.random_objects import make

pytestmark = pytest.mark.slow

STORED = [kind for kind in KINDS if "create" in kind.verbs and type_of(kind) is not None]
NOW = "2026-01-01T00:00:00Z"


def _object(kind: Kind, random: Random) -> Any:
    type_ = type_of(kind)
    assert type_ is not None
    obj = make(type_, random)
    obj["metadata"] = {**(obj.get("metadata") or {}), "name": "a", "resourceVersion": "1"}
    if kind.namespaced:
        obj["metadata"]["namespace"] = "default"
    for field in ("apiVersion", "kind"):
        obj.pop(field, None)
    decoded = codec.from_parsed(obj, kind, codec.WARN).obj
    try:
        normalise_schemas(decoded)
    except (BadValue, WrongType) as error:
        raise bad_request(str(error)) from error
    defaults.apply_defaults(kind, decoded)
    return decoded


@pytest.mark.mostly_long(4)
@pytest.mark.sampled(20)
@pytest.mark.parametrize("kind", STORED, ids=lambda kind: kind.resource)
def test_any_object_has_a_verdict(kind: Kind) -> None:
    random = Random(kind.resource)
    for _ in range(60):
        try:
            old, new = _object(kind, random), _object(kind, random)
        except ApiError:
            continue
        strategies.prepare_for_create(kind, old)
        errors = validation.validate_create(kind, old)
        errors += validation.validate_update(kind, copy(new), copy(old))
        errors += validate_status_update(kind, copy(new), copy(old))
        strategies.prepare_for_update(kind, new, old)
        errors += validation.validate_update(kind, new, old)
        orjson.dumps(invalid(kind, "a", errors).to_status())


@pytest.mark.sampled(20)
@pytest.mark.parametrize("kind", STORED, ids=lambda kind: kind.resource)
def test_any_object_has_owners(kind: Kind) -> None:
    random = Random(kind.resource)
    for _ in range(25):
        try:
            old, new = _object(kind, random), _object(kind, random)
        except ApiError:
            continue
        track_update(kind, None, old, "a", NOW)
        track_update(kind, old, new, "b", NOW)
        new["metadata"].pop("managedFields", None)
        server_side_apply(kind, old, new, "c", NOW, force=True)


@pytest.mark.mostly_long(10)
@pytest.mark.parametrize("kind", STORED, ids=lambda kind: kind.resource)
def test_any_object_goes_through_protobuf(kind: Kind) -> None:
    random, type_ = Random(kind.resource), type_of(kind)
    assert type_ is not None
    for _ in range(25):
        try:
            obj = _object(kind, random)
        except ApiError:
            continue
        for template in (obj.get("spec") or {}).get("volumeClaimTemplates") or ():
            del template["apiVersion"], template["kind"]  # not part of the messages
        data = encode(obj)
        assert data is not None
        envelope = read_envelope(data)
        assert (envelope.api_version, envelope.kind) == (kind.api_version, kind.kind)
        read = codec.from_parsed(read_object(type_, envelope.raw), kind, codec.IGNORE).obj
        assert read == codec.from_parsed(obj, kind, codec.IGNORE).obj
