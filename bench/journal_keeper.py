"""A plug-in that keeps the journal of each run, which a search drops if the run has passed.

`search_speed.py` installs it in two releases, to count the faults of both by the same rule.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from k8slite.experiments import Check, Checker, Journal
from k8slite.lab.journal.codec import TYPES, encode

DIRECTORY: Final = "BENCH_JOURNALS"
"""The environment variable that says where they go. Each is named after its seed."""


class JournalKeeper(Checker):
    """Saves the journal, and checks nothing."""

    kind = "journal-keeper"
    always = True

    def check(self, journal: Journal) -> Iterable[Check]:
        lines = (encode(record) for kind in TYPES.values() for record in journal.of(kind))
        Path(os.environ[DIRECTORY], f"{journal.run.seed}.jsonl").write_bytes(b"".join(lines))
        return ()
