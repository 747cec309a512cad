"""Parses authentication challenges of registries: `WWW-Authenticate` (RFC 9110, 11.6.1). Pure."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

TOKEN: Final = r"[!#$%&'*+.^_`|~0-9A-Za-z-]+"
PARAMETER: Final = re.compile(rf'\s*,?\s*({TOKEN})\s*=\s*(?:"((?:[^"\\]|\\.)*)"|({TOKEN}))')
SCHEME: Final = re.compile(rf"[\s,]*({TOKEN})(?=[\s,]|$)(?!\s*=)( +[\w.~+/-]+=* *(?=,|$))?")
"""With the opaque value that some schemes, such as Negotiate, have in place of parameters."""


class Challenge(NamedTuple):
    """A WWW-Authenticate challenge, with its scheme and parameter names in lower case."""

    scheme: str
    parameters: dict[str, str]


def parse_challenges(header: str) -> list[Challenge]:
    """Return all challenges of a header, up to the first syntax error."""
    found: list[Challenge] = []
    at = 0
    while at < len(header):
        scheme = SCHEME.match(header, at)
        if scheme is None:
            break
        at = scheme.end()
        parameters: dict[str, str] = {}
        while parameter := PARAMETER.match(header, at):
            name, quoted, bare = parameter.groups()
            value = bare if quoted is None else re.sub(r"\\(.)", r"\1", quoted)
            parameters[name.lower()] = value
            at = parameter.end()
        found.append(Challenge(scheme.group(1).lower(), parameters))
    return found
