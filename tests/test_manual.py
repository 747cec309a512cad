"""The manual keeps its shape: its size, the index, and pointers into it."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.test_docs import LINK, ROOT, anchor_of, anchors, files, name_of

DOCS = ROOT / "docs"
INDEX = DOCS / "README.md"
README = ROOT / "README.md"
ACCURACY = DOCS / "evidence/accuracy.md"
PAGES_MAX = 55
MANUAL_WORDS_MAX = 60_000
WORDS_MAX = {
    "README.md": 882,
    "CHANGELOG.md": 2_000,
    "ARCHITECTURE.md": 4_500,
    "CONTRIBUTING.md": 2_500,
    "bench/README.md": 3_000,
}
GENERATED = {DOCS / "reference/cli.md", DOCS / "reference/journal-records.md"}
PAGES = sorted(set(DOCS.rglob("*.md")) - {INDEX})
USER_PAGES = [page for page in set(PAGES) - GENERATED if page.parent.name != "development"]
POINTER = re.compile(
    r"""(?:[`"](?P<heading>[^`"\n]+)[`"] in )?"""
    r"(?<![\w./-])(?P<page>docs/[\w/.-]+\.md)(?:#(?P<anchor>[\w-]+))?"
)
"""A page's path in code, optionally with a quoted heading before it or an anchor after it."""
MADE_UP_PAGES = ("/tests/test_site.py", "/tests/test_manual.py")
"""These tests name pages that do not exist."""


def words_in(page: Path) -> int:
    """Count as `wc -w` does."""
    return len(page.read_text().split())


def links_of(page: Path) -> set[str]:
    """The targets of a page's links, relative to the top of the checkout."""
    folder = page.parent.relative_to(ROOT)
    return {os.path.normpath(folder / link) for link in LINK.findall(page.read_text())}


def broken_pointers(text: str) -> Iterator[str]:
    for found in POINTER.finditer(text):
        page = ROOT / found["page"]
        anchor = found["anchor"] or anchor_of(found["heading"] or "")
        if not page.exists() or (anchor and anchor not in anchors(page)):
            yield found[0]


def test_the_manual_stays_within_its_page_limit() -> None:
    assert len({INDEX, *PAGES} - GENERATED) <= PAGES_MAX


def test_the_manual_stays_within_its_word_limit() -> None:
    written = {INDEX, *PAGES} - GENERATED
    assert sum(map(words_in, written)) <= MANUAL_WORDS_MAX


@pytest.mark.parametrize(("name", "limit"), WORDS_MAX.items())
def test_a_page_beside_the_manual_stays_within_its_word_limit(name: str, limit: int) -> None:
    assert words_in(ROOT / name) <= limit


def test_the_index_links_to_every_page() -> None:
    assert set(map(name_of, PAGES)) - links_of(INDEX) == set()


def test_every_page_and_heading_that_code_names_exists() -> None:
    broken = {}
    for name in files():
        path = ROOT / name.lstrip("/")
        if path.suffix != ".md" and name not in MADE_UP_PAGES and path.is_file():
            data = path.read_bytes()
            if b"docs/" in data and (found := list(broken_pointers(data.decode(errors="ignore")))):
                broken[name] = found
    assert broken == {}


@pytest.mark.parametrize(
    ("pointer", "is_broken"),
    [
        ("docs/gone.md", True),
        ("docs/start/concepts.md#gone", True),
        ("`Gone` in docs/start/concepts.md", True),
        ("`Glossary` in docs/start/concepts.md", False),
        ("https://example.com/docs/gone.md", False),
    ],
)
def test_a_pointer_to_a_missing_page_or_heading_is_found(pointer: str, is_broken: bool) -> None:
    assert list(broken_pointers(f"error (see {pointer})")) == [pointer] * is_broken


def test_pages_for_users_name_no_source_files_and_no_tests() -> None:
    internal = re.compile(r"\b(?:tests[/.](?!md)\w|(?:k8slite|raftkv|netsim)/[\w/]+\.py).*")
    assert [found for page in USER_PAGES for found in internal.findall(page.read_text())] == []


def test_every_list_of_limitations_is_linked_from_the_limitations_page() -> None:
    overview = DOCS / "evidence/limitations.md"
    linked, unlinked = links_of(overview), []
    for page in set(USER_PAGES) - {overview}:
        lists = {anchor for anchor in anchors(page) if anchor.endswith("limitations")}
        if len(lists) > 1:  # The plain heading then only groups the other lists.
            lists.discard("limitations")
        unlinked += {f"{name_of(page)}#{anchor}" for anchor in lists} - linked
    assert unlinked == []


def test_the_readme_says_what_to_type_in_its_first_words() -> None:
    opening = " ".join(README.read_text().split()[:120])
    wanted = ("make demo", "make test", "for testing only")
    assert [words for words in wanted if words not in opening] == []


def test_the_readme_counts_every_first_attempt() -> None:
    section = ACCURACY.read_text().split("## First attempts")[1].split("\n#")[0]
    *rows, total = (line.split("|")[3:6] for line in re.findall(r"^\| .*", section, re.M)[1:])
    counts = [(int(tests), int(right)) for tests, right, _ in rows]
    tests, right = map(sum, zip(*counts, strict=True))
    assert (int(total[0]), int(total[1])) == (tests, right)
    unexplained = [row for row in rows if int(row[0]) != int(row[1]) and not row[2].strip()]
    assert unexplained == []
    readme = " ".join(README.read_text().split())
    assert f"[{right} of {tests} tests]" in readme
    mistakes = set(re.findall(r"wrong (?:PASS|FAIL)", section))
    assert mistakes == set(re.findall(r"wrong (?:PASS|FAIL)", readme))


def test_the_readme_cites_the_recorded_conformance_run() -> None:
    run = re.compile(r"(\d+\.\d+\.\d+) passed \[?all (\d+) conformance tests.*?, (\d+) ")
    (recorded,) = run.findall(ACCURACY.read_text())
    assert run.findall(README.read_text()) == [recorded]
