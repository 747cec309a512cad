"""TLS contexts for gRPC, whose servers require ALPN."""

from __future__ import annotations

import ssl

from raftkv.base.tls import verifying_context


def client_context(ca: str = "", certificate: str = "", key: str = "") -> ssl.SSLContext:
    """Create a client TLS context from PEM files.

    An empty `ca` uses the system's CAs, and an empty `certificate` sends no client certificate.
    Raises OSError or ssl.SSLError.
    """
    context = verifying_context(cafile=ca or None)
    context.set_alpn_protocols(["h2"])
    if certificate:
        context.load_cert_chain(certificate, key or None)
    return context
