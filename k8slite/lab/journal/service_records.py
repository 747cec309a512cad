"""Journal records about Services and the lives of their pods. Pure."""

from __future__ import annotations

from typing import Final

REFUSED: Final = "Connection refused"
LOST: Final = "connection lost"
STATUS: Final = "status "
"""The errors of the `http` load. `STATUS` is followed by the status code."""
