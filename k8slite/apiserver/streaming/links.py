"""Rewrites links in proxied HTML pages, so that they lead through the API server again.

Pure. Like kube-apiserver's proxy, it changes only attributes that contain URLs, and only absolute
paths on the same server. Pages are processed in chunks. If a tag does not end, the rest of the page
is not changed.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from urllib.parse import urlsplit

TAG_BYTES_MAX = 16 * 1024
_TAG = re.compile(rb"""<([a-zA-Z][a-zA-Z0-9]*)((?:[^>"']++|"[^"]*+"|'[^']*+')*+)>""")
_ATTRIBUTE = re.compile(
    rb"""(?<![^\s=>"'/])([^\s=>"'/]++)(\s*+=\s*+)("[^"]*+"|'[^']*+'|[^\s"'>]++)"""
)
_RAW = re.compile(rb"(?i)script|style|textarea|title|iframe|noembed|noframes|xmp")
_ADDRESSES = {
    b"a": {b"href"},
    b"applet": {b"codebase"},
    b"area": {b"href"},
    b"audio": {b"src"},
    b"base": {b"href"},
    b"blockquote": {b"cite"},
    b"body": {b"background"},
    b"button": {b"formaction"},
    b"command": {b"icon"},
    b"del": {b"cite"},
    b"embed": {b"src"},
    b"form": {b"action"},
    b"frame": {b"longdesc", b"src"},
    b"head": {b"profile"},
    b"html": {b"manifest"},
    b"iframe": {b"longdesc", b"src"},
    b"img": {b"longdesc", b"src", b"usemap"},
    b"input": {b"formaction", b"src", b"usemap"},
    b"ins": {b"cite"},
    b"link": {b"href"},
    b"object": {b"classid", b"codebase", b"data", b"usemap"},
    b"q": {b"cite"},
    b"script": {b"src"},
    b"source": {b"src"},
    b"video": {b"poster", b"src"},
}


def turned(prefix: str, hosts: tuple[str, ...], link: str) -> str:
    """Add `prefix` to a link on the same server; other links are unchanged."""
    try:
        parts = urlsplit(link)
    except ValueError:
        return link
    if (parts.netloc and parts.netloc not in hosts) or not parts.path.startswith("/"):
        return link
    path = parts.path if parts.path.startswith(prefix) else prefix + parts.path
    path += f"?{parts.query}" if parts.query else ""
    return path + (f"#{parts.fragment}" if parts.fragment else "")


class LinkRewriter:
    """Rewrites the links of a page in chunks."""

    def __init__(self, turn: Callable[[str], str]) -> None:
        self._turn = turn
        self._rest = b""
        self._until: bytes | None = None
        """The end of the current comment or script, in which tags are ignored."""
        self._lost = False

    def feed(self, data: bytes) -> bytes:
        """Add a chunk, and return the part of the page that can be sent."""
        if self._lost:
            return data
        data, at, out = self._rest + data, 0, []
        lower = data.lower()
        while True:
            if self._until is not None:
                end = lower.find(self._until, at)
                if end < 0:
                    # The end mark may be split between chunks.
                    stop = max(at, len(data) - len(self._until) + 1)
                    break
                end += len(self._until)
                out.append(data[at:end])
                at, self._until = end, None
            stop = data.find(b"<", at)
            if stop < 0:
                stop = len(data)
                break
            out.append(data[at:stop])
            at = stop
            if data.startswith(b"<!--", at):
                self._until = b"-->"
                continue
            tag = _TAG.match(data, at)
            if tag is not None:
                out.append(self._tag(tag))
                at = tag.end()
            elif len(data) - at < 4 or data[at + 1 : at + 2].isalpha():
                break  # the rest of it is missing
            else:
                out.append(b"<")
                at += 1
        out.append(data[at:stop])
        self._rest = data[stop:]
        if len(self._rest) > TAG_BYTES_MAX:
            self._lost = True
            out.append(self.end())
        return b"".join(out)

    def end(self) -> bytes:
        """Return the rest of the page."""
        rest, self._rest = self._rest, b""
        return rest

    def _tag(self, tag: re.Match[bytes]) -> bytes:
        name = tag[1].lower()
        if _RAW.fullmatch(name):
            self._until = b"</" + name
        known = _ADDRESSES.get(name)
        if known is None:
            return tag[0]

        def change(found: re.Match[bytes]) -> bytes:
            key, equals, value = found.groups()
            if key.lower() not in known:
                return found[0]
            quote = value[:1] if value[:1] in (b'"', b"'") else b""
            link = value.strip(quote) if quote else value
            new = self._turn(link.decode("latin-1")).encode("latin-1", "replace")
            return key + equals + quote + new + quote

        return b"<" + tag[1] + _ATTRIBUTE.sub(change, tag[2]) + b">"
