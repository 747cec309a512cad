"""Answers of kube-apiserver that ours gave too, kept so that tests need no kube-apiserver."""

from __future__ import annotations

import lzma
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import orjson

from tests.differential.requests import Request

FILE = Path(__file__).with_suffix(".json.xz")

Answers = dict[str, list[str]]
"""The facts of each answer, by the key of its request."""


def keyed(requests: Iterable[Request]) -> Iterator[tuple[str, Request]]:
    """Each request with a key that stays the same if other requests are added."""
    seen: Counter[str] = Counter()
    for request in requests:
        seen[request.title] += 1
        yield f"{request.title} #{seen[request.title]}", request


def load() -> dict[str, Answers]:
    """By kind or story."""
    return orjson.loads(lzma.decompress(FILE.read_bytes())) if FILE.exists() else {}


def save(answers: dict[str, Answers]) -> None:
    FILE.write_bytes(lzma.compress(orjson.dumps(answers)))
