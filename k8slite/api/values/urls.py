"""Parses URLs like Go's net/url, which is stricter than urllib. Pure."""

from __future__ import annotations

import re
from ipaddress import IPv6Address
from typing import NamedTuple
from urllib.parse import quote, unquote, unquote_plus, unquote_to_bytes

from k8slite.api import status

_SCHEME = re.compile(r"([A-Za-z][-+.A-Za-z0-9]*):")
_BAD_ESCAPE = re.compile("%(?![0-9A-Fa-f]{2})")
_PLAIN = r"-\w.~!$&'()*+,;=:"
_USER = re.compile(rf"[{_PLAIN}%@]*", re.ASCII)
_HOST = re.compile(rf'(?:[{_PLAIN}\]<>"]|[^\x00-\x7f]|%25|%[89A-Fa-f][0-9A-Fa-f])*', re.ASCII)
_BRACKETED = re.compile(r"\[([^%]*)(?:%25(.+))?\](?::[0-9]*)?")
_ENCODED_PATH = re.compile(rf"[{_PLAIN}@\[\]%/]*", re.ASCII)


class Url(NamedTuple):
    scheme: str = ""
    host: str = ""
    """With the port."""
    path: str = ""
    query: str = ""

    def host_and_port(self) -> tuple[str, str]:
        match = re.fullmatch("(.*):([0-9]*)", self.host)
        name, port = match.groups() if match else (self.host, "")
        return name[1:-1] if name.startswith("[") and name.endswith("]") else name, port

    def escaped_path(self) -> str:
        if _ENCODED_PATH.fullmatch(self.path):
            return self.path
        return quote(unquote_to_bytes(self.path), safe="$&+,/:;=@")

    def parameters(self) -> dict[str, list[str]]:
        """Return the values in the query by name, without malformed pairs."""
        found: dict[str, list[str]] = {}
        for pair in self.query.split("&"):
            if pair and ";" not in pair and not _BAD_ESCAPE.search(pair):
                name, _, value = pair.partition("=")
                found.setdefault(unquote_plus(name), []).append(unquote_plus(value))
        return found


def parse_request_uri(text: str) -> Url:
    """Parse an absolute URL or path, in which `#` has no meaning. Raises ValueError."""
    url = _parse(text, is_request=True)
    if url is None:
        raise ValueError(f"parse {status.quote(text)}: invalid URI for request")
    return url


def parse_url(text: str) -> Url:
    """Parse an absolute URL or path, and drop its fragment. Raises ValueError."""
    parse_request_uri(text)
    rest, _, fragment = text.partition("#")
    url = _parse(rest, is_request=False)
    if url is None or _BAD_ESCAPE.search(fragment):
        raise ValueError(f"parse {status.quote(text)}: invalid URL")
    return url


def _parse(text: str, *, is_request: bool) -> Url | None:
    if text == "*":
        return Url(path=text)
    if re.search(r"[\x00-\x1f\x7f]", text):
        return None
    match = _SCHEME.match(text)
    scheme = match[1].lower() if match else ""
    host = ""
    path, _, query = text[match.end() if match else 0 :].partition("?")
    if not path.startswith("/"):
        return Url(scheme, query=query) if scheme else None
    if path.startswith("//") and (scheme or not (is_request or path.startswith("///"))):
        authority = path[2:].partition("/")[0]
        path = path[2 + len(authority) :]
        user, _, host = authority.rpartition("@")
        if not (_USER.fullmatch(user) and _is_host(host)) or _BAD_ESCAPE.search(user):
            return None
    return None if _BAD_ESCAPE.search(path) else Url(scheme, unquote(host), path, query)


def _is_host(host: str) -> bool:
    if match := _BRACKETED.fullmatch(host):
        try:
            IPv6Address(match[1])
        except ValueError:
            return False
        return bool(_HOST.fullmatch(match[2] or ""))
    has_bad_port = ":" in host and not re.fullmatch("[0-9]*", host.rpartition(":")[2])
    return not has_bad_port and bool(_HOST.fullmatch(host))
