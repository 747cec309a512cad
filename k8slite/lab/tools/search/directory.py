"""Reads and writes a search's directory: the state in `search.json`, and the reports."""

from __future__ import annotations

import contextlib
import fcntl
import functools
import json
import os
import types
from collections.abc import Iterable, Iterator
from enum import Enum
from pathlib import Path
from typing import Any, Final, get_args, get_origin, get_type_hints

import attrs

from k8slite.grammar.documents import BadFile
from k8slite.grammar.fields import Invalid
from k8slite.lab.report.directory import report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.tools.search.page import search_page
from k8slite.lab.tools.search.private_files import remove_private_files
from k8slite.lab.tools.search.results import Part, SearchResult
from k8slite.lab.tools.search.shrinker import Failure
from k8slite.lab.tools.search.surveys import untraced
from k8slite.lab.tools.search.trials import Trial
from raftkv.base.version import VERSION

STATE: Final = "search.json"
FORMAT: Final = 3
STATE_BYTES_MAX: Final = 512 << 20
FORMATS: Final = (1, 2, FORMAT)
"""The fields that an older format lacks have defaults. Format 2 gave surveys negative numbers."""
FILE: Final = "failure.yaml"
RUN: Final = "failure"
"""The directory with the report of the failing run."""
TRIALS: Final = "trials"
JOURNALS_BYTES_MAX: Final = 100 << 20


@contextlib.contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Lock the directory against other searches. Raises Invalid and OSError."""
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Invalid(
                f"another search is using {directory}: wait, or choose another --report"
            ) from None
        except OSError:
            pass  # NFS cannot lock directories
        yield
    finally:
        os.close(handle)


def clear(directory: Path, finding: str = "") -> None:
    """Delete what an earlier search has written, or only the files of one finding."""
    names = [finding] if finding else [RUN, f"{RUN}-[0-9]*", TRIALS]
    report_files(directory).remove(*(f"{name}.yaml" for name in names), "report.html", "junit.xml")
    for place in (each for name in names for each in directory.glob(name) if each.is_dir()):
        remove_private_files(place)
        report_files(place).remove("*")


def keep_journal(directory: Path, name: str, journal: bytes) -> None:
    """Save a trial's journal, and delete the oldest journals beyond JOURNALS_BYTES_MAX."""
    files = report_files(directory / TRIALS)
    total = 0
    files.write(f"{name}.jsonl", journal)
    for path in sorted(files.directory.glob("*.jsonl"), key=os.path.getmtime, reverse=True):
        total += path.stat().st_size
        if total > JOURNALS_BYTES_MAX:
            files.remove(path.name)


def save_part(part: Part, directory: Path) -> None:
    """Write the state of a search to `search.json`. Raises OSError."""
    state = {"kind": "Search", "version": FORMAT, "k8slite": VERSION, **attrs.asdict(part)}
    report_files(directory).write(STATE, json.dumps(state, separators=(",", ":")) + "\n")


def read_part(directory: Path) -> Part:
    """Read the state of a search from its directory. Raises BadFile."""
    path = directory / STATE
    try:
        if path.stat().st_size > STATE_BYTES_MAX:
            raise BadFile(f"{path} is larger than {STATE_BYTES_MAX >> 20} MiB")
        state = json.loads(path.read_bytes())
        if state["kind"] == "Search" and state["version"] in FORMATS:
            part: Part = _read(Part, state)
            return _from_format_2(part) if state["version"] == 2 else part
    except OSError as error:
        raise BadFile(f"{path} cannot be read: {error.strerror}") from None
    except (ValueError, TypeError, LookupError, RecursionError):
        raise BadFile(f"{path} is damaged, or is not a search state file") from None
    raise BadFile(f"{path} has format version {state['version']}: use a newer k8slite")


def _from_format_2(part: Part) -> Part:
    def numbered(run: Trial) -> Trial:
        return attrs.evolve(run, number=abs(run.number))

    def failure(old: Failure) -> Failure:
        first, best, *runs = (untraced(numbered(e)) for e in (old.first, old.best, *old.attempts))
        return attrs.evolve(old, first=first, best=best, attempts=tuple(runs))

    return attrs.evolve(
        part,
        trials=tuple(map(numbered, part.trials)),
        failure=failure(part.failure) if part.failure else None,
        further=tuple(map(failure, part.further)),
    )


_hints_of: Final = functools.cache(get_type_hints)


def _read(hint: Any, value: Any) -> Any:
    """Rebuild a value of type `hint` from the JSON form that `attrs.asdict` gave it."""
    if isinstance(hint, types.UnionType):
        return None if value is None else _read(get_args(hint)[0], value)
    if attrs.has(hint):
        hints = _hints_of(hint)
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
    """Return `path` if it holds a search, or else its subdirectories that do."""
    if path.name == STATE or (path / STATE).exists():
        return [path.parent if path.name == STATE else path]
    return sorted(each.parent for each in path.glob(f"*/{STATE}"))


def merge(directories: Iterable[Path]) -> SearchResult:
    """Combine the shards in these directories into one result. Raises BadFile."""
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
            raise BadFile(f"{place} and {directory} are not shards of the same search: {problem}")
        if part.shard[0] in found:
            other = found[part.shard[0]][1]
            raise BadFile(f"{other} and {directory} both have shard {part.shard[0]}: leave one out")
        found[part.shard[0]] = part, directory
    parts, places = zip(*(found[number] for number in sorted(found)), strict=True)
    return SearchResult(parts, tuple(map(str, places)))


def write_reports(result: SearchResult, directory: Path) -> Path:
    """Write `junit.xml` and `report.html`, and return the path of the page. Raises OSError."""
    write_junit([result.verdict()], directory)
    files = []
    for finding in result.findings:
        file = Path(finding.file)
        is_seed = finding.part.unit == "seed"
        page = Path(finding.place, "" if is_seed else file.stem, "report.html")
        text = file.read_text(encoding="utf-8", errors="replace") if file.is_file() else ""
        files.append((text, os.path.relpath(page, directory) if page.exists() else None))
    scenario, link = files[0] if files else ("", None)
    return report_files(directory).write(
        "report.html", search_page(result, scenario, link, files[1:])
    )
