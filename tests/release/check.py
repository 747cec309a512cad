"""Compares the record with this checkout."""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.moved import GONE
from tests.release import defaults, names, record
from tests.release.record import Fact

RECORD = names.ROOT / "tests/released.txt"


def promised() -> set[Fact]:
    """What any release has offered, without the names that went before there was a promise."""
    earliest, *later = record.read(RECORD.read_text()).values()
    kept = {fact for fact in earliest if GONE.keys().isdisjoint([fact.group, entry_of(fact)])}
    return kept.union(*later)


def entry_of(fact: Fact) -> str:
    """The key that a module or a name would have in `GONE`."""
    return f"{fact.group}:{fact.name}".removesuffix(":")


def broken(facts: Iterable[Fact], seen: Iterable[Fact] = ()) -> list[str]:
    """A line for each break. Python names are looked up; commands and probes must be in `seen`."""
    present = {fact[:2]: fact.detail for fact in seen}
    found = set()
    for fact in facts:
        if fact.kind == "module":
            detail = names.detail_of(fact.group, fact.name)
        elif fact.kind == "defaults":
            detail = (
                defaults.detail_of(fact.group.removeprefix("= "), fact.name) if fact.name else ""
            )
        else:
            detail = present.get(fact[:2])
        problems = record.problems(fact.detail, detail, is_member="." in fact.name)
        found.update(f"{fact} {problem}" for problem in problems)
    return sorted(found)
