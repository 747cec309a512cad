"""Reports what a series of runs has moved to the trash, and keeps that from filling the disk."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs
from humanize import naturalsize

from k8slite.cloud import disks
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import Entry, Keeper, Trash

RUNS_MAX: Final = 20
BYTES_MAX: Final = 1_000_000_000
FREE_SPACE_SHARE_MAX: Final = 0.1


def to_discard(
    runs: Sequence[Sequence[Entry]], older_volumes: Collection[Path], bytes_max: float
) -> list[Entry]:
    """Select the oldest entries that exceed the limits. `runs` has the entries of each run.

    An entry stays if it may have data from before the first run. That is the first copy of each
    older volume, and all entries of the first run, which may have taken a backup. The entries of
    the latest run stay too.
    """
    unseen = set(older_volumes)
    candidates: list[tuple[int, Entry]] = []
    for number, entries in enumerate(runs):
        for entry in entries:
            sources = {volume.origin.directory for volume in entry.volumes}
            if number > 0 and unseen.isdisjoint(sources):
                candidates.append((len(runs) - 1 - number, entry))
            unseen -= sources
    size = sum(entry.size_bytes for _, entry in candidates)
    discarded = []
    for later_runs, entry in candidates:
        if later_runs and (later_runs >= RUNS_MAX or size > bytes_max):
            discarded.append(entry)
            size -= entry.size_bytes
    return discarded


@attrs.define
class TrashOfRuns:
    """Follows the entries that the runs of one command write. It leaves all others alone."""

    _trash: Trash
    _cluster: str
    _older_volumes: set[Path]
    _known: set[str]
    """The entries that existed before the current run."""
    _runs: list[list[Entry]] = attrs.Factory(list)
    _fault_ids: Sequence[int] = ()
    _cleanup: Keeper | None = None
    _discarded_count: int = 0

    @classmethod
    def open(cls, layout: Layout, cluster: str) -> TrashOfRuns | None:
        """Begin before the first run. Returns None for a temporary cluster. Raises OSError."""
        trash = Trash(layout)
        if not trash.is_on:
            return None
        # A power loss drops unsynced writes for good, so none of them may be older than the run.
        for disk in disks.disks_in(disks.home_of(layout.volumes)):
            disk.sync()
        empty_dirs = layout.nodes.glob("*/pods/*/volumes/kubernetes.io~empty-dir/*")
        return cls(trash, cluster, {*layout.volumes.glob("*"), *empty_dirs}, set(trash.ids()))

    def begin_run(self, fault_ids: Sequence[int], cleanup: Keeper | None) -> None:
        """Follow the next run, which adds the IDs of its faults to `fault_ids`."""
        self._collect()
        self._runs.append([])
        self._fault_ids = fault_ids
        self._cleanup = cleanup

    def report(self, tell: Callable[[str], None]) -> None:
        """Say what is in the trash, after the cleanup of the last run."""
        self._collect()
        entries = [entry for run in self._runs for entry in run]
        if len(self._runs) == 1:
            for entry in entries:
                tell(f"note: {_describe_entry(entry, self._cluster)}")
        elif entries:
            size = naturalsize(sum(entry.size_bytes for entry in entries))
            count = self._discarded_count
            discarded = f" To save space, {count} of their entries were discarded." if count else ""
            tell(
                f"note: the trash has {size} of what the runs deleted.{discarded} "
                f"To list it: k8slite trash list --name {self._cluster}"
            )

    def _collect(self) -> None:
        """Find the entries of the run that has ended, and discard those that exceed the limits."""
        new = [entry_id for entry_id in self._trash.ids() if entry_id not in self._known]
        self._known.update(new)
        if not (new and self._runs):
            return
        for entry_id in new:
            with contextlib.suppress(OSError):  # the user may discard an entry at any time
                entry = self._trash.read(entry_id)
                is_cleanup = self._cleanup is not None and entry.id == self._cleanup.id
                if is_cleanup or entry.fault_id in self._fault_ids:
                    self._runs[-1].append(entry)
        self._runs[-1].sort(key=lambda entry: entry.created)
        free = shutil.disk_usage(self._trash.directory).free
        bytes_max = min(BYTES_MAX, FREE_SPACE_SHARE_MAX * free)
        discarded = to_discard(self._runs, self._older_volumes, bytes_max)
        for entry in discarded:
            with contextlib.suppress(OSError):
                self._trash.discard(entry.id)
        self._discarded_count += len(discarded)
        self._runs = [[entry for entry in run if entry not in discarded] for run in self._runs]


@contextlib.contextmanager
def reporting_trash(layout: Layout, cluster: str, tell: Callable[[str], None]) -> Iterator[None]:
    """Describe the entries that appear during the block, however it ends."""
    trash = Trash(layout)
    earlier = trash.ids()
    try:
        yield
    finally:
        for entry in trash.entries()[0]:
            if entry.id not in earlier:
                tell(f"note: {_describe_entry(entry, cluster)}")


def _describe_entry(entry: Entry, cluster: str) -> str:
    return (
        f"the trash has what {entry.cause} removed ({naturalsize(entry.size_bytes)}): "
        f"{entry.contents}. To restore it: k8slite trash restore {entry.id} --name {cluster}"
    )
