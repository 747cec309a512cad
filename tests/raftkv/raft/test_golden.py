"""Golden traces; story.py describes their language.

`pytest tests/raftkv/raft/test_golden.py --regenerate-traces` writes them again; review the diff.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.raftkv.raft.story import Story

STORIES = sorted((Path(__file__).parent / "golden").glob("*.txt"))


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_golden(path: Path, golden: Callable[[str, str], None]) -> None:
    golden(path.stem, Story().run(path.read_text()))


def test_there_are_stories() -> None:
    assert len(STORIES) >= 20
