"""Parses concatenated JSON objects into YAML syntax trees, which know their lines. Pure.

YAML 1.1 is no superset of JSON: it rejects such streams, and escaped surrogate pairs.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

import orjson
import yaml

from k8slite.api.encoding.yaml_codec import (
    DEPTH_MAX,
    FILE_VALUES_MAX,
    ITEMS_MAX,
    TOO_DEEP,
    TOO_MANY_ITEMS,
    TOO_MANY_VALUES,
)

SPACE: Final = re.compile(r"\s*")
STARTS_OBJECT: Final = re.compile(r"\s*\{")
TOKEN: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"|[][{}\n]|[-+.\w]+')
TAG: Final = "tag:yaml.org,2002:"
SCALAR_TAGS: Final = {"null": "null", "true": "bool", "false": "bool"}


class TooLarge(ValueError):
    """The text is JSON, but exceeds a limit on nesting or size."""


def parse_objects(text: str) -> list[tuple[yaml.Node, Any]]:
    """Return the syntax tree and the data of each object. Raises ValueError for any other text."""
    # Decoding would already take seconds and gigabytes.
    tokens = (token for token in TOKEN.finditer(text) if token[0] != "\n")
    if STARTS_OBJECT.match(text) and next(islice(tokens, FILE_VALUES_MAX, None), None):
        raise TooLarge(TOO_MANY_VALUES)
    decoder = json.JSONDecoder()
    objects = []
    end = 0
    while (space := SPACE.match(text, end)) and (start := space.end()) < len(text):
        if text[start] != "{":
            raise ValueError("expected an object")
        try:
            end = decoder.raw_decode(text, start)[1]
        except RecursionError:
            raise TooLarge(TOO_DEEP) from None
        objects.append(text[start:end])
    nodes = list(_nodes(_tokens(text), 0))  # checks the depth, which orjson calls a syntax error
    return list(zip(nodes, map(orjson.loads, objects), strict=True))  # rejects NaN


def _tokens(text: str) -> Iterator[tuple[str, yaml.Mark]]:
    mark = yaml.Mark("", 0, 0, 0, None, 0)
    for token in TOKEN.finditer(text):
        if token[0] == "\n":
            mark = yaml.Mark("", token.end(), mark.line + 1, 0, None, 0)
        else:
            yield token[0], mark


def _nodes(tokens: Iterator[tuple[str, yaml.Mark]], depth: int) -> Iterator[yaml.Node]:
    """Yield the keys and values of valid JSON, up to the next closing bracket."""
    if depth > DEPTH_MAX:
        raise TooLarge(TOO_DEEP)
    for count, (token, mark) in enumerate(tokens):
        if token in "]}":
            return
        if count >= ITEMS_MAX:
            raise TooLarge(f"line {mark.line + 1}: {TOO_MANY_ITEMS}")
        if token == "[":
            yield yaml.SequenceNode(f"{TAG}seq", list(_nodes(tokens, depth + 1)), mark, mark, True)
        elif token == "{":
            children = list(_nodes(tokens, depth + 1))
            pairs = list(zip(children[::2], children[1::2], strict=True))
            yield yaml.MappingNode(f"{TAG}map", pairs, mark, mark, True)
        elif token.startswith('"'):
            yield yaml.ScalarNode(f"{TAG}str", orjson.loads(token), mark, mark, '"')
        else:
            yield yaml.ScalarNode(TAG + SCALAR_TAGS.get(token, "float"), token, mark, mark)
