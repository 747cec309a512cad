"""Reads `stories.txt`: sequences of requests that depend on each other.

`== NAME` begins a story, in a namespace of that name. A request is `METHOD[:TYPE][@USER] PATH
[BODY]` and continues on indented lines. A path may begin with the plural of a kind. The body is
YAML and is sent as JSON, unless it is text. The type is that of the body or, with GET, of the
answer. `WAIT` gives the caches of kube-apiserver time to see what was written.

In a body, LAST_UID stands for the uid of the object that was read last, and HOOK and HOOK_CA for
the URL and the authority of `webhook.py`. What that is asked counts as a part of the answer.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import yaml

from k8slite.api.kinds import KINDS, Kind
from tests.differential.expressions import expressions
from tests.differential.merges import merges
from tests.differential.requests import MEDIA, Request

THINGS = Kind("example.org", "v1", "Thing", "things")
BY_PLURAL = {kind.plural: kind for kind in (*reversed(KINDS), THINGS)}


def stories() -> dict[str, list[Request]]:
    text = Path(__file__).with_suffix(".txt").read_text().replace("\n    ", " ")
    parts = (part.strip().splitlines() for part in text.split("\n== ")[1:])
    written = {name: list(_requests(name, lines)) for name, *lines in parts}
    return {**written, "merges": list(merges()), "expressions": list(expressions())}


def _requests(namespace: str, lines: list[str]) -> Iterator[Request]:
    yield Request("namespace", "POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
    for line in lines:
        verb, path, text = [*line.split(" ", 2), "", ""][:3]
        verb, _, user = verb.partition("@")
        method, _, media = verb.partition(":")
        body = yaml.safe_load(text)
        kind = BY_PLURAL.get(re.split("[/?]", path)[0])
        if kind is not None:
            path = kind.path(namespace) + path.removeprefix(kind.plural)
        if kind is THINGS and body is not None and media in ("", "apply"):
            body = {"apiVersion": kind.api_version, "kind": kind.kind, **body}
        yield Request(line, method, path, body, MEDIA[media], user)
