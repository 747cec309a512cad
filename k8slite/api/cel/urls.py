"""URLs, parsed like Go's url.ParseRequestURI. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any
from urllib.parse import SplitResult, parse_qs, quote, urlsplit

from k8slite.api.custom.formats import succeeds

__all__ = ["FUNCTIONS"]


_MALFORMED = re.compile(r"^ |[\x00-\x1f\x7f]|^[^?]*%(?![0-9a-fA-F]{2})")


def _parse(text: str) -> SplitResult:
    try:
        parts = urlsplit(text)
        _ = parts.port
    except ValueError as error:
        raise ValueError(f"URL parse error during conversion from string: {error}") from None
    absolute = parts.scheme or text.startswith("/")
    if not absolute or _MALFORMED.search(text) or " " in parts.netloc:
        reason = f'parse "{text}": invalid URI for request'
        raise ValueError(f"URL parse error during conversion from string: {reason}")
    return parts


def _url(text: str) -> str:
    _parse(text)
    return text


def _host_and_port(text: str) -> str:
    return _parse(text).netloc.rpartition("@")[2]


def _host_name(text: str) -> str:
    host = _host_and_port(text)
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.partition(":")[0]


def _port(text: str) -> str:
    port = _parse(text).port
    return "" if port is None else str(port)


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("url", "s", "U", _url),
    ("isURL", "s", "b", succeeds(_parse)),
    (".getScheme", "U", "s", lambda text: _parse(text).scheme),
    (".getHost", "U", "s", _host_and_port),
    (".getHostname", "U", "s", _host_name),
    (".getPort", "U", "s", _port),
    (".getEscapedPath", "U", "s", lambda t: quote(_parse(t).path, safe="/%:@!$&'()*+,;=~-._")),
    (".getQuery", "U", "M", lambda t: parse_qs(_parse(t).query, keep_blank_values=True)),
)
