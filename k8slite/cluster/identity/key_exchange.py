"""Chooses the elliptic curve for TLS key exchange between a cluster's components.

Their certificates use P-256. OpenSSL's settings on some machines prefer a larger curve, which makes
each of the 150 handshakes of a start four times as slow. Settings that forbid P-256 or offer a
post-quantum group are obeyed, and connections to and from other programs are left as they are.
"""

from __future__ import annotations

import contextlib
import functools
import ssl
import struct
from typing import Final

from raftkv.base.tls import unverified_context

P256: Final = 23
"""The number of the curve P-256 among the groups of TLS."""
POST_QUANTUM: Final = frozenset((512, 513, 514, 4587, 4588, 4589))
"""The groups of ML-KEM, alone and with a curve. OpenSSL prefers X25519MLKEM768 from 3.5 on."""
SUPPORTED_GROUPS: Final = 10
SESSION_ID_AT: Final = 43


def use_p256(client: ssl.SSLContext) -> None:
    """Make a client offer only P-256, if this machine allows it and has no post-quantum group."""
    if P256 in allowed_groups() and POST_QUANTUM.isdisjoint(allowed_groups()):
        client.set_ecdh_curve("prime256v1")


@functools.cache
def allowed_groups() -> tuple[int, ...]:
    """The TLS groups that OpenSSL offers, read from a ClientHello, as Python has no API for it."""
    sent = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        unverified_context().wrap_bio(ssl.MemoryBIO(), sent).do_handshake()
    hello = sent.read()
    at = SESSION_ID_AT
    for width in (1, 2, 1):  # the lengths of the session id, the ciphers and the compressions
        at += width + int.from_bytes(hello[at : at + width])
    at += 2  # the length of all extensions
    while at < len(hello):
        kind, length = struct.unpack_from(">HH", hello, at)
        if kind == SUPPORTED_GROUPS:
            return struct.unpack_from(f">{length // 2 - 1}H", hello, at + 6)
        at += 4 + length
    return ()
