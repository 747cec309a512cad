"""The file `peers`: the incarnation that this member has seen for each other one.

msgpack: [CRC-32 of the encoded rows, rows], row: [member id, incarnation]
"""

from __future__ import annotations

import zlib
from typing import Final

from raftkv.base.host import Disk
from raftkv.errors import Corrupt, ProtocolError
from raftkv.wire.framing import pack, unpack

FILE: Final = "peers"


def read_incarnations(disk: Disk) -> dict[int, int]:
    """The recorded incarnations by member id. Raises Corrupt if the file is damaged."""
    if FILE not in disk.names():
        return {}
    try:
        checksum, rows = unpack(disk.read(FILE))
        if checksum != zlib.crc32(pack(rows)):
            raise ValueError("checksum")
        return dict(rows)
    except (ProtocolError, ValueError, TypeError) as error:
        raise Corrupt(
            f"{FILE} is damaged; if no member of this cluster was ever wiped, deleting it is safe"
        ) from error


async def write_incarnations(disk: Disk, known: dict[int, int]) -> None:
    rows = sorted(known.items())
    await disk.replace(FILE, pack([zlib.crc32(pack(rows)), rows]))
