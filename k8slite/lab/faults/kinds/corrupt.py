"""The fault that corrupts files on pod volumes."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from itertools import islice
from typing import ClassVar, Final

import attrs

from k8slite.grammar.fields import TEXT, Invalid, integer, option
from k8slite.lab.faults.file_changes import FileChange, PodFiles
from k8slite.lab.faults.kinds.disks import NO_VOLUMES
from k8slite.lab.faults.search_profile import SearchProfile
from k8slite.lab.faults.values import Platform, TargetedFault
from k8slite.lab.journal.traits import KILLS

FILES_MAX: Final = 100
"""The journal names each change, so their number is limited."""
SHOWN_MAX: Final = 5


@attrs.frozen
class Corruption(FileChange):
    """Truncates up to `count` matching files by up to `cut_bytes`, then flips `bits` bits."""

    pattern: str
    count: int
    bits: int
    cut_bytes: int

    def why_not(self, files: PodFiles) -> str:
        if any(_with_data(files, self._matching(files))):
            return ""
        some = [repr(path) for path, _ in islice(_with_data(files, list(files.paths)), SHOWN_MAX)]
        found = f"there are, among others, {', '.join(some)}" if some else "they have none"
        return f"no plain file with data on its volumes matches {self.pattern!r}: {found}"

    def change(self, files: PodFiles, rng: random.Random) -> dict[str, str]:
        paths = self._matching(files)
        rng.shuffle(paths)
        chosen = sorted(islice(_with_data(files, paths), self.count))
        return {path: ", ".join(self._damage(files, path, used, rng)) for path, used in chosen}

    def _matching(self, files: PodFiles) -> list[str]:
        pattern = self.pattern if self.pattern.startswith("/") else f"*/{self.pattern}"
        return [path for path in files.paths if fnmatchcase(path, pattern)]

    def _damage(self, files: PodFiles, path: str, used: int, rng: random.Random) -> Iterator[str]:
        if self.cut_bytes:
            left = used - rng.randint(1, min(self.cut_bytes, used))
            files.truncate(path, left)
            yield f"cut from {used} to {left} bytes"
            used = left
        for place in sorted(rng.sample(range(used * 8), min(self.bits, used * 8))):
            offset, bit = divmod(place, 8)
            files.write(path, offset, bytes([files.read(path, offset, 1)[0] ^ 1 << bit]))
            yield f"flipped bit {bit} of byte {offset}"


def _with_data(files: PodFiles, paths: list[str]) -> Iterator[tuple[str, int]]:
    """The files that hold more than zeros, each with its number of used bytes."""
    for path in paths:
        try:
            if used := files.used_bytes(path):
                yield path, used
        except FileNotFoundError:  # the pod still runs, and has deleted it
            continue


@attrs.frozen(kw_only=True)
class Corrupt(TargetedFault):
    """Kill pods, then flip bits in or truncate the files on their volumes.

    The seed picks the positions, and the fault's evidence lists them. Trailing zeros in a file do
    not count as data. The containers restart when the fault ends, by default immediately, and the
    files stay corrupted.
    """

    kind = "corrupt"
    traits = KILLS
    on_pods, in_menu = True, False
    roles = ("pods",)
    unavailable: ClassVar[Mapping[str, str]] = {"simulation": NO_VOLUMES}
    for_help = "start the containers again after this time (default: immediately)"
    search_profile = SearchProfile(
        order=9,
        family="damage",
        phrase="get{s} damaged files",
        is_fair=False,
        draw_options=lambda rng: {"truncate": 100} if rng.random() < 0.5 else {},
    )

    files: str = option(TEXT, "file path or path suffix in the container; * is a wildcard", "*")
    count: int = option(integer(1, FILES_MAX), "maximum number of files per pod", FILES_MAX)
    bits: int | None = option(
        integer(1, 100), "number of bits to flip per file (default: 1, or none with truncate)", None
    )
    truncate: int | None = option(integer(1, 2**40), "maximum bytes to cut off each file", None)

    def __attrs_post_init__(self) -> None:
        if not self.files or ".." in self.files.split("/"):
            raise Invalid("must be a pattern without .., such as *.aof or /data/wal/*", "files")

    @property
    def effect(self) -> Corruption:
        bits = self.bits or (0 if self.truncate else 1)
        return Corruption(self.files, self.count, bits, self.truncate or 0)

    def why_not(self, platform: Platform) -> str:
        wrong = "" if self.aims_at_pods else f"corrupt hits only pods, not {self.target}"
        return super().why_not(platform) or wrong

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0
