"""Tells the pytest plugin which results had the help of a fast cluster."""

from __future__ import annotations

import logging
from typing import Final

VERDICTS: Final = logging.getLogger("k8slite.verdicts")
"""Gets a record for each kind of help. `k8slite.testing.verdicts` shows them for passed tests."""
FAST_CLUSTER: Final = (
    "ran on a fast cluster, which hides failovers and shortens timeouts: leave out `fast` to test "
    "without this help"
)


def note_fast_cluster() -> None:
    """Record that the current test or fixture has opened a fast cluster."""
    VERDICTS.info(FAST_CLUSTER)
