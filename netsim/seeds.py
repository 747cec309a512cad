"""Derives independent random streams from one seed.

Pure. Each link, disk and host has its own stream. So an additional message on one link does not
change the random choices of others, and runs stay comparable.
"""

from __future__ import annotations

import hashlib
import random


def stream(seed: int, purpose: str) -> random.Random:
    """The random stream for `purpose`. It is the same in every process."""
    digest = hashlib.blake2b(f"{seed}/{purpose}".encode(), digest_size=16).digest()
    return random.Random(int.from_bytes(digest, "big"))
