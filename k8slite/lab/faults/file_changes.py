"""The effects that change the files of pods while these are down. Pure, given their `PodFiles`."""

from __future__ import annotations

import abc
import random
from collections.abc import Sequence
from typing import Protocol

__all__ = ["FileChange", "PodFiles"]


class PodFiles(Protocol):
    """The regular files on the volumes of one pod, by the paths that its containers see.

    No method reaches a file outside of them. All raise OSError.
    """

    @property
    def paths(self) -> Sequence[str]:
        """All of them, sorted."""
        ...

    def used_bytes(self, path: str) -> int:
        """The size of a file without the zeros at its end, which logs allocate in advance."""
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
        """Why `change` would alter none of these files; "" if it would. The pod may still run."""

    @abc.abstractmethod
    def change(self, files: PodFiles, rng: random.Random) -> dict[str, str]:
        """Change the files of one pod. Returns what was done to each, by its path."""
