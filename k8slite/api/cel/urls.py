"""Kubernetes' URL library. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from k8slite.api.custom.formats import succeeds
from k8slite.api.values.urls import parse_request_uri, parse_url


def _url(text: str) -> str:
    try:
        scheme = parse_url(text).scheme
    except ValueError as error:
        raise ValueError(f"URL parse error during conversion from string: {error}") from None
    return scheme + text[len(scheme) :]


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("url", "s", "U", _url),
    ("isURL", "s", "b", succeeds(parse_request_uri)),
    (".getScheme", "U", "s", lambda text: parse_url(text).scheme),
    (".getHost", "U", "s", lambda text: parse_url(text).host),
    (".getHostname", "U", "s", lambda text: parse_url(text).host_and_port()[0]),
    (".getPort", "U", "s", lambda text: parse_url(text).host_and_port()[1]),
    (".getEscapedPath", "U", "s", lambda text: parse_url(text).escaped_path()),
    (".getQuery", "U", "M", lambda text: parse_url(text).parameters()),
)
