"""Metadata that the server sets: names, uids, timestamps. Pure but for `rng`."""

from __future__ import annotations

import random
import zlib
from functools import lru_cache

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, format_time

_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"
_SUFFIX = 5
_NAME_MAX = 63
_SYSTEM_FIELDS = {
    "uid", "creationTimestamp", "generation", "deletionTimestamp", "deletionGracePeriodSeconds",
    "selfLink",
}  # fmt: skip


def new_uid(rng: random.Random) -> str:
    """Return a random UUID (version 4). `uuid.UUID` would take five times as long."""
    text = f"{rng.getrandbits(128) & ~(0b11 << 62) | 0b10 << 62:032x}"
    return f"{text[:8]}-{text[8:12]}-4{text[13:16]}-{text[16:20]}-{text[20:]}"


def new_name(prefix: str, rng: random.Random) -> str:
    """Return a random name for an object with generateName."""
    suffix = "".join(rng.choice(_ALPHABET) for _ in range(_SUFFIX))
    return prefix[: _NAME_MAX - _SUFFIX] + suffix


@lru_cache(maxsize=256)
def lasting_name(prefix: str, owner: str) -> str:
    """Return a name like those of `new_name`, but always the same for the same owner."""
    number = zlib.crc32(owner.encode())
    suffix = ""
    for _ in range(_SUFFIX):
        number, digit = divmod(number, len(_ALPHABET))
        suffix += _ALPHABET[digit]
    return prefix + suffix


def clear_system_fields(kind: Kind, obj: Obj, namespace: str) -> None:
    """Remove from a new object what only the server may set, and put it into its namespace."""
    metadata = obj["metadata"]
    for name in _SYSTEM_FIELDS & metadata.keys():
        del metadata[name]
    if kind.namespaced:
        metadata["namespace"] = namespace


def fill_created(kind: Kind, obj: Obj, namespace: str, now: float, rng: random.Random) -> None:
    """Set the system fields of a new object, replacing those of clients and webhooks."""
    clear_system_fields(kind, obj, namespace)
    metadata = obj["metadata"]
    if not metadata.get("name") and metadata.get("generateName"):
        metadata["name"] = new_name(metadata["generateName"], rng)
    metadata["uid"] = new_uid(rng)
    metadata["creationTimestamp"] = format_time(now)
