"""Runs `raftkv serve` with a disk that can lose power, and optionally with a planted bug.

    python -m tests.raftkv.robustness.member BUG serve ...

The member writes real files, and notes beside each log segment how much of it has been synced.
While a file named `stall` exists beside its data directory, no sync completes.
"""

import os
import runpy
import struct
import sys

import attrs
import trio

from raftkv.base.kv.results import revision_of
from raftkv.base.linux import host
from raftkv.base.linux.file import OsFile
from raftkv.cli import member
from raftkv.etcd.watch import EventEncoder
from raftkv.server import reading

STALL = "stall"
CATCH_UP_ENTRIES = 20
"""So few that a member which was briefly away needs a snapshot. No flag sets this."""
SIZE = struct.Struct("<Q")
SYNCED = 0
WRITTEN = SIZE.size
"""The offsets of the two sizes in a segment's note."""


def note_of(segment):
    return segment.parent / "sizes" / segment.name


def sizes_of(segment):
    """Return how many bytes of a segment are synced, and how many are written."""
    return tuple(size for (size,) in SIZE.iter_unpack(note_of(segment).read_bytes()))


def discard_unsynced(directory):
    """Cut a dead member's log back to its last completed sync. Returns the bytes that were lost."""
    segment = max(directory.glob("*.wal"))
    synced, written = sizes_of(segment)
    os.truncate(segment, synced)
    return written - synced


class TrackedFile(OsFile):
    def __init__(self, path):
        super().__init__(path)
        self.stall = path.parent.parent / STALL
        note_of(path).parent.mkdir(exist_ok=True)
        self.note = os.open(note_of(path), os.O_WRONLY | os.O_CREAT)
        os.write(self.note, 2 * SIZE.pack(self.size))

    def append(self, data):
        super().append(data)
        os.pwrite(self.note, SIZE.pack(self.size), WRITTEN)

    async def sync(self):
        await super().sync()
        if self.stall.exists():
            await self.stalled()
        else:
            os.pwrite(self.note, SIZE.pack(self.size), SYNCED)

    async def stalled(self):
        await trio.sleep_forever()


def keep_released_segments():
    """Link each segment into `released` before it is deleted: the validators need all entries."""
    delete = host.OsDisk.delete

    def keep_and_delete(disk, name):
        if (disk._directory.parent / STALL).exists():
            return  # A deletion would not survive the power loss that follows.
        if name.endswith(".wal"):
            (disk._directory / "released").mkdir(exist_ok=True)
            os.link(disk._directory / name, disk._directory / "released" / name)
        delete(disk, name)

    host.OsDisk.delete = keep_and_delete


def shorten_the_log():
    config_of = member.config_of
    member.config_of = lambda arguments: attrs.evolve(
        config_of(arguments), catch_up_entries=CATCH_UP_ENTRIES
    )


def acknowledge_before_sync():
    async def carry_on(file):
        await trio.lowlevel.checkpoint()

    TrackedFile.stalled = carry_on


def skip_watch_events():
    encode = EventEncoder.encode
    EventEncoder.encode = lambda encoder, events: encode(
        encoder, [event for event in events if revision_of(event) != 50]
    )


def read_the_present_for_the_past():
    read_page = reading._read_page

    def read_current_page(store, arguments):
        key, end, limit, revision, options = arguments
        store.check_revision(revision)
        return read_page(store, [key, end, limit, 0, options])

    reading._read_page = read_current_page


BUGS = {
    "none": lambda: None,
    "acknowledges-before-sync": acknowledge_before_sync,
    "skips-watch-events": skip_watch_events,
    "ignores-the-read-revision": read_the_present_for_the_past,
}

if __name__ == "__main__":
    BUGS[sys.argv.pop(1)]()
    host.OsFile = TrackedFile
    keep_released_segments()
    shorten_the_log()
    runpy.run_module("raftkv.cli", run_name="__main__")
