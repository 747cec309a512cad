"""Checksums of the whole store, which are computed one at a time."""

from __future__ import annotations

from raftkv.server.steps import LongReads


class Hashes(LongReads):
    def __init__(self) -> None:
        super().__init__("checksums")
