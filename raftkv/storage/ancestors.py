"""The file `ancestors` of a restored member: the incarnations of the store that made its backup.

By them, that store's clients know its successor. JSON: {"version": 1, "incarnations": [...]}
"""

from __future__ import annotations

import json
import logging
from collections.abc import Sequence
from typing import Final

from raftkv.base.host import Disk

log = logging.getLogger(__name__)

FILE: Final = "ancestors"
VERSION: Final = 1


def read_ancestors(disk: Disk) -> tuple[int, ...]:
    """Read the ancestors file, treating it as empty if missing or damaged.

    A damaged file only causes a warning, since the member can still serve.
    """
    if FILE not in disk.names():
        return ()
    try:
        fields = json.loads(disk.read(FILE))
        if fields["version"] == VERSION:
            return tuple(map(int, fields["incarnations"]))
    except (ValueError, TypeError, KeyError):
        pass
    log.warning(
        "%s is damaged or of a newer version: open clients from before the restore anew", FILE
    )
    return ()


async def write_ancestors(disk: Disk, incarnations: Sequence[int]) -> None:
    """Record the stores from which this store was restored. Raises OSError."""
    await disk.replace(
        FILE, json.dumps({"version": VERSION, "incarnations": incarnations}).encode()
    )
