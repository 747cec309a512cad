"""Limits how much data a pod spec can make the kubelet generate. Pure.

A small spec can refer to a megabyte ten thousand times, or double a variable forty times.
"""

from __future__ import annotations

from collections.abc import Sized
from typing import TypeVar

from k8slite.kubelet.runtime.interface import ConfigFailure

BYTES_MAX = 64 * 1024 * 1024
ITEM_BYTES = 100
"""What a variable or file takes beside its content."""

S = TypeVar("S", bound=Sized)


class Allowance:
    """A size budget that limits content to BYTES_MAX in total.

    `what` is a plural noun that names the content in the error message.
    """

    def __init__(self, what: str) -> None:
        self._what = what
        self._left = BYTES_MAX

    def take(self, content: S) -> S:
        """Count the content and return it. Raises ConfigFailure."""
        self._left -= len(content) + ITEM_BYTES
        if self._left < 0:
            raise ConfigFailure(f"the {self._what} take more than {BYTES_MAX >> 20} MiB")
        return content
