"""Parses Accept headers, with the preferences of kube-apiserver. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from k8slite.api.caches import memoised

JSON_TYPE = "application/json"
YAML_TYPE = "application/yaml"
PROTOBUF_TYPE = "application/vnd.kubernetes.protobuf"
_MADE = (JSON_TYPE, YAML_TYPE, PROTOBUF_TYPE)
_ANY = ("*/*", "application/*", "*", "")


class Clause(NamedTuple):
    """A media type in an Accept header that we can produce, and its parameters except `q`."""

    media: str
    params: Mapping[str, str]


@memoised
def clauses(header: str) -> tuple[Clause, ...]:
    """Return the clauses of the header, best first: by quality, then exact types before wildcards.

    A wildcard means JSON. Media types that the server cannot produce are left out.
    """
    found = []
    for text in header.split(","):
        media, *rest = (part.strip() for part in text.split(";"))
        params = {k.strip(): v.strip() for k, _, v in (each.partition("=") for each in rest)}
        quality = _quality(params.pop("q", "1"))
        made = JSON_TYPE if media in _ANY else media.lower()
        if made in _MADE:
            found.append((-quality, media in _ANY, Clause(made, params)))
    found.sort(key=lambda row: row[:2])
    return tuple(clause for *_, clause in found)


def _quality(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return 1.0


def plain_types(header: str) -> Iterator[str]:
    """Yield the accepted media types for responses that have only one form, such as errors."""
    for clause in clauses(header):
        if "as" not in clause.params:
            yield clause.media
