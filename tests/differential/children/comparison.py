"""Compares two clusters' objects field by field, without what is random or depends on time."""

from __future__ import annotations

import json
import lzma
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

FILE = Path(__file__).with_name("recorded.json.xz")
IGNORED = ("managedFields", "resourceVersion")
MASKS = {
    r"\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)": "TIME",
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "UID",
    r"(?<=minutely-)\d+": "MINUTE",
    r"(?<=bare-gpu-)\w+": "RANDOM",
    r"\b[bcdfghjklmnpqrstvwxz2456789]{5,10}\b": "RANDOM",  # name suffixes and template hashes
}
ACCEPTED = (
    r"^\+ ReplicaSet/.*\.terminatingReplicas = 0",  # newer than the recorded version
    r"^- ResourceClaim/.*\.generateName",  # our suffix is a hash, so a retry makes no second claim
)
"""Patterns of intended differences."""


def load() -> list[dict]:
    return json.loads(lzma.decompress(FILE.read_bytes()))["objects"]


def save(version: str, objects: list[dict]) -> None:
    text = json.dumps({"kubernetes": version, "objects": objects}, indent=1)
    FILE.write_bytes(lzma.compress(text.encode()))


def values(objects: list[dict]) -> Counter[str]:
    """Return a line for each value. They are counted, so that a surplus object shows."""
    text = json.dumps(objects)
    for pattern, mask in MASKS.items():
        text = re.sub(pattern, mask, text)
    return Counter(
        line
        for obj in json.loads(text)
        for line in _lines(f"{obj['kind']}/{obj['metadata']['name']} ", obj)
    )


def _lines(path: str, value) -> Iterator[str]:
    if value and isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            if key not in IGNORED:
                yield from _lines(f"{path}.{key}", item)
    else:
        yield f"{path} = {json.dumps(value)}"


def differences(objects: list[dict]) -> list[str]:
    """Return the values that only Kubernetes has (-), and those that only k8slite has (+)."""
    ours = values(objects)
    theirs = values(load())
    lines = [*(f"- {line}" for line in theirs - ours), *(f"+ {line}" for line in ours - theirs)]
    unexpected = (line for line in lines if not any(re.search(known, line) for known in ACCEPTED))
    return sorted(unexpected, key=lambda line: line[2:])
