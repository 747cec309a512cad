"""Effects that modify the files of stopped pods. Pure, given their `PodFiles`."""

from __future__ import annotations

import abc
import random
from collections.abc import Sequence
from typing import Protocol


class PodFiles(Protocol):
    """The regular files on the volumes of one pod, by the paths that its containers see.

    No method reaches a file outside of them. All raise OSError.
    """

    @property
    def paths(self) -> Sequence[str]:
        """The paths of all files, sorted."""
        ...

    def used_bytes(self, path: str) -> int:
        """Return a file's size without trailing zeros, since logs often preallocate space."""
        ...

    def read(self, path: str, offset: int, count: int) -> bytes: ...

    def write(self, path: str, offset: int, data: bytes) -> None: ...

    def truncate(self, path: str, size: int) -> None: ...


class FileChange(abc.ABC):
    """Containers are killed, files on their volumes change, and at the end the containers start.

    A subclass is a frozen attrs class whose fields JSON can hold.
    """

    @abc.abstractmethod
    def why_not(self, files: PodFiles) -> str:
        """Return why `change` would modify nothing, or "". The pod may still be running."""

    @abc.abstractmethod
    def change(self, files: PodFiles, rng: random.Random) -> dict[str, str]:
        """Change the files of one pod. Returns what was done to each, by its path."""
