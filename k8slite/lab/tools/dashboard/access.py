"""Decides who may use the dashboard. Pure.

Other users of the machine can reach a port on loopback, and so can any site that is open in the
browser. The token keeps both out. The checks of Host and Origin hold even if the token leaks to a
site: the first against names that resolve to loopback, the second against requests across sites.
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Mapping
from typing import Final

# Any port is accepted, because a tunnel such as `ssh -L` may use another one.
_LOOPBACK: Final = re.compile(rb"(127\.0\.0\.1|localhost|\[::1\])(:\d{1,5})?")


def refusal(headers: Mapping[bytes, bytes], query_token: str, token: str) -> tuple[int, str] | None:
    """Return the status and message for a request that must be refused."""
    host = headers.get(b"host", b"").lower()
    if not _LOOPBACK.fullmatch(host):
        return 403, "The dashboard answers only as 127.0.0.1 or localhost."
    if headers.get(b"origin", b"http://" + host).lower() != b"http://" + host:
        return 403, "The dashboard does not answer other sites."
    given = headers.get(b"authorization", b"").removeprefix(b"Bearer ") or query_token.encode()
    if not hmac.compare_digest(given, token.encode()):
        return (
            401,
            "The token is missing or wrong. Open the address that `k8slite dashboard` printed.",
        )
    return None
