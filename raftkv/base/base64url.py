"""Decodes the URL-safe Base64 of tokens and headers, the same way on every Python version."""

from __future__ import annotations

import base64


def decode(text: str, *, validate: bool = False) -> bytes:
    """Decode either Base64 alphabet, with or without padding. Raises ValueError.

    From Python 3.15, `base64.urlsafe_b64decode` warns about `+` and `/`, which any client can send.
    """
    standard = text.replace("-", "+").replace("_", "/")
    return base64.b64decode(standard + "=" * (-len(text) % 4), validate=validate)
