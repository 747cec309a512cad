"""The directory of a search: its state in `search.json`, and the reports that are made from it."""

from __future__ import annotations

import json
import os
import types
from collections.abc import Iterable
from enum import Enum
from pathlib import Path
from typing import Any, Final, get_args, get_origin, get_type_hints

import attrs

from k8slite.grammar.documents import BadFile
from k8slite.lab.report.directory import report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.search.page import search_page
from k8slite.lab.search.results import Part, SearchResult
from raftkv.base.version import VERSION

__all__ = ["STATE", "merge", "parts_in", "read_part", "save_part", "write_reports"]

STATE: Final = "search.json"
FORMAT: Final = 1


def save_part(part: Part, directory: Path) -> None:
    """Replace the state as a whole. Raises OSError."""
    state = {"kind": "Search", "version": FORMAT, "k8slite": VERSION, **attrs.asdict(part)}
    report_files(directory).write(STATE, json.dumps(state, separators=(",", ":")) + "\n")


def read_part(directory: Path) -> Part:
    """Read the state of a search from its directory. Raises BadFile."""
    path = directory / STATE
    try:
        state = json.loads(path.read_bytes())
        if (state["kind"], state["version"]) == ("Search", FORMAT):
            part: Part = _read(Part, state)
            return part
    except OSError as error:
        raise BadFile(f"{path} cannot be read: {error.strerror}") from None
    except (ValueError, TypeError, LookupError, RecursionError):
        raise BadFile(f"{path} is damaged, or not the state of a search") from None
    raise BadFile(f"{path} has the format {state['version']}: use a newer k8slite")


def _read(hint: Any, value: Any) -> Any:
    """The value of this type that `attrs.asdict` has turned into JSON."""
    if isinstance(hint, types.UnionType):
        return None if value is None else _read(get_args(hint)[0], value)
    if attrs.has(hint):
        hints = get_type_hints(hint)
        return hint(**{name: _read(hints[name], value[name]) for name in hints if name in value})
    if get_origin(hint) is tuple:
        items = get_args(hint)
        items = items[:1] * len(value) if items[-1] is ... else items
        return tuple(_read(*pair) for pair in zip(items, value, strict=True))
    if hint is float or issubclass(hint, Enum):
        return hint(value)
    if hint is not Any and type(value) is not hint:
        raise TypeError
    return value


def parts_in(path: Path) -> list[Path]:
    """The directory of a search, or else those directly in it."""
    if path.name == STATE or (path / STATE).exists():
        return [path.parent if path.name == STATE else path]
    return sorted(each.parent for each in path.glob(f"*/{STATE}"))


def merge(directories: Iterable[Path]) -> SearchResult:
    """The verdict on these parts of one search. Raises BadFile."""
    found: dict[int, tuple[Part, Path]] = {}
    for directory in {os.path.realpath(each): each for each in directories}.values():
        part = read_part(directory)
        first, place = next(iter(found.values()), (part, directory))
        if (part.identity, part.seed, part.shard[1]) != (
            first.identity,
            first.seed,
            first.shard[1],
        ):
            problem = "their scenarios, seeds, flags or numbers of shards differ"
            raise BadFile(f"{place} and {directory} are not parts of one search: {problem}")
        if part.shard[0] in found:
            other = found[part.shard[0]][1]
            raise BadFile(f"{other} and {directory} both have shard {part.shard[0]}: leave one out")
        found[part.shard[0]] = part, directory
    parts, places = zip(*(found[number] for number in sorted(found)), strict=True)
    return SearchResult(parts, tuple(map(str, places)))


def write_reports(result: SearchResult, directory: Path) -> Path:
    """Write `junit.xml` and `report.html`, and return the path of the page. Raises OSError."""
    write_junit([result.verdict()], directory)
    scenario, link = "", None
    if result.failing and result.file:
        place = Path(result.failing[1])
        page = place / (
            "report.html" if result.failing[0].unit == "seed" else "failure/report.html"
        )
        link = os.path.relpath(page, directory) if page.exists() else None
        if os.path.isfile(result.file):
            scenario = Path(result.file).read_text(encoding="utf-8", errors="replace")
    return report_files(directory).write("report.html", search_page(result, scenario, link))
