"""Random objects of any type: correct structure, meaningless values."""

from __future__ import annotations

from random import Random
from typing import Any

from k8slite.api.meta import Obj
from k8slite.api.schema import Field, Type

WORDS = (
    *[
        "*",
        "-",
        "/",
        "../a",
        "/a",
        "1",
        "1.2.3",
        "10.0.0.0/8",
        "10.0.0.1",
        "1::/64",
        "50%",
        "::1",
        "Always",
        "Block",
        "ClusterIP",
    ],
    *[
        "DualStack",
        "Exists",
        "ExternalName",
        "IPv4",
        "IPv6",
        "In",
        "Indexed",
        "LoadBalancer",
        "Never",
        "Node",
        "None",
        "Pod",
    ],
    *[
        "ReadWriteOnce",
        "RollingUpdate",
        "Service",
        "TCP",
        "Webhook",
        "a",
        "apps/v1",
        "array",
        "b",
        "https://a.b/c?d",
    ],
    *["in", "metadata.name", "object", "string", "v1", "x.y/z"],
    *("", "A b", "self.a == 1", "* * * * *", "TZ=x * * * * *", "é\n\x00", "x" * 300),
)
_SCALARS: dict[str, tuple[Any, ...]] = {
    "s": WORDS,
    "i": (0, 1, -1, 80, 65536, 2**31 - 1, -(2**31)),
    "l": (0, 1, -1, 600, 2**63 - 1, -(2**63)),
    "b": (True, False),
    "n": (0.5, -1.0, 3, 1e300),
    "B": ("", "YQ==", "eyJhIjoxfQ==", "LS0tLS1CRUdJTg=="),
    "t": ("2020-01-01T00:00:00Z", "0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z"),
    "u": ("2020-01-01T00:00:00.000001Z",),
    "q": ("0", "1", "-1", "100m", "1Gi", "1e30", "0.0001"),
    "x": (0, 1, -1, 80, "http", "50%", "-1%", ""),
    "a": (None, {}, [], {"a": [1, {"b": None}]}, "a", 1, True, {"type": "object"}),
}


def make(type_: Type, random: Random, depth: int = 7) -> Obj:
    """An object of a type, with some of its fields."""
    share = random.choice((0.15, 0.3, 0.6)) if depth < 6 else 0.8
    return {
        name: _shaped(field, field.shape, random, depth)
        for name, field in type_.fields.items()
        if random.random() < share and (depth > 0 or field.code != "@")
    }


def _shaped(field: Field, shape: str, random: Random, depth: int) -> Any:
    fewest = int(field.keeps_empty)  # protobuf cannot distinguish an empty list from a missing one
    if shape[:1] == "[":
        many = range(max(fewest, random.choice((0, 1, 1, 2))))
        return [_shaped(field, shape[1:], random, depth - 1) for _ in many]
    if shape[:1] == "{":
        keys = random.sample(WORDS, max(fewest, random.choice((0, 1, 2))))
        return {key: _shaped(field, shape[1:], random, depth - 1) for key in keys}
    if field.code == "@":
        return make(field.type, random, depth - 1)
    return random.choice(_SCALARS[field.code])
