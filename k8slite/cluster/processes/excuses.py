"""The file in which the supervisor tells components whether starvation excuses a silent peer.

Components read it only when a timeout expires (`raftkv/base/postponing.py`). They cannot judge by
their own waits for a CPU: an idle standby gets one at once, while the leader's API server starves.
"""

from __future__ import annotations

import contextlib
import os
import struct
import time
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.cluster.state.layout import Layout

PERIOD_SECONDS: Final = 0.5
"""How often the supervisor writes the file."""
OVERDUE_SECONDS: Final = 0.8
"""If the file is older, the supervisor is starved itself. An election timeout is longer."""
FORMAT: Final = struct.Struct("dd?")


class Outlook(NamedTuple):
    """What the supervisor last saw. Times are on the machine's monotonic clock."""

    seen_at: float
    faultless_since: float
    """When the last fault ended; infinite while one is in force."""
    is_starved: bool

    def excuses(self, silence: float, now: float) -> bool:
        """Whether a silence is due to starvation. One that began during a fault is not (pure)."""
        is_starved = self.is_starved or now - self.seen_at > OVERDUE_SECONDS
        return is_starved and now - silence >= self.faultless_since


def _path(layout: Layout) -> Path:
    return layout.lock.with_name("starvation")


def publish(layout: Layout, outlook: Outlook) -> None:
    """Overwrite the file in place, which also works when the disk has become full."""
    with contextlib.suppress(OSError):
        fd = os.open(_path(layout), os.O_WRONLY | os.O_CREAT, 0o600)
        with open(fd, "wb", buffering=0) as file:
            file.write(FORMAT.pack(*outlook))


def is_excused_in(layout: Layout, silence: float) -> bool:
    """The `postponing.Excuse` of a cluster's processes."""
    try:
        outlook = Outlook(*FORMAT.unpack(_path(layout).read_bytes()))
    except (OSError, struct.error):
        return False
    return outlook.excuses(silence, time.monotonic())
