"""What one round of the benchmark measures."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import attrs

PARTS: Final = ("idle", "start", "scale", "logs", "exec", "cp", "port-forward")
PROTOCOLS: Final = {"websocket": "WebSocket", "spdy": "SPDY"}
PODS_MAX: Final = 100  # a node has room for 110


@attrs.frozen
class Options:
    """The values of the flags with the same names."""

    only: Sequence[str]
    protocols: Sequence[str]
    pods: int
    repeats: int
    megabytes: int
    idle_seconds: int
