"""The paths that client-go requests for the URLs of webhooks. Pure."""

from __future__ import annotations

import posixpath
from urllib.parse import quote

UNESCAPED = "/$&+,:;=@"
"""What Go leaves in a path, beside letters, digits and `-._~`."""


def webhook_path(path: str) -> str:
    """Return a decoded path as it is sent: without empty segments, `.`, `..` and a final slash.

    envtest relies on this, since it writes URLs such as `https://127.0.0.1:9443//validate`.
    """
    cleaned = posixpath.normpath("/" + path.lstrip("/"))
    return quote(cleaned, safe=UNESCAPED, errors="surrogateescape")
