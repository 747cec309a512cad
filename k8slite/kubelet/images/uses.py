"""Records which images the nodes of this host use, in one small file per node in the store.

All nodes of a cluster share their images, so a node must not remove images that others use. The
file of a stopped kubelet remains valid, as its containers may still run.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path

import attrs

from raftkv.base.atomic_files import write_file


@attrs.frozen
class _Used:
    in_use: frozenset[str] = frozenset()
    last_used: dict[str, float] = attrs.field(factory=dict)


@attrs.frozen
class Uses:
    """Records which image IDs each node uses.

    `directory` holds one file per node, and `owner` names this node's file.
    """

    directory: Path
    owner: str

    def note(self, in_use: Iterable[str], now: float) -> None:
        """Set the images that this node uses. Raises OSError."""
        images = sorted(set(in_use))
        times = {**self._read(self.owner).last_used, **dict.fromkeys(images, now)}
        self.directory.mkdir(parents=True, exist_ok=True)
        path = self.directory / f"{self.owner}.json"
        write_file(path, json.dumps({"in_use": images, "last_used": times}).encode(), sync=False)

    def add(self, image: str, now: float) -> None:
        """Add the image of a container that is being created. Raises OSError."""
        self.note([*self._read(self.owner).in_use, image], now)

    def _read(self, owner: str) -> _Used:
        try:
            found = json.loads((self.directory / f"{owner}.json").read_text())
            return _Used(frozenset(found["in_use"]), dict(found["last_used"]))
        except FileNotFoundError:
            return _Used()

    def in_use(self) -> frozenset[str]:
        """Return the images used by any node."""
        return frozenset().union(*(used.in_use for used in self._all()))

    def last_used(self) -> dict[str, float]:
        """Return when each image was last used by any node; wall-clock seconds."""
        latest: dict[str, float] = {}
        for used in self._all():
            for image, at in used.last_used.items():
                latest[image] = max(at, latest.get(image, 0.0))
        return latest

    def _all(self) -> list[_Used]:
        return [self._read(path.stem) for path in sorted(self.directory.glob("*.json"))]
