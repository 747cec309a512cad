"""The subset of JSONPath for printer columns: fields, indices, slices, wildcards, `..`, filters.

Like Kubernetes' implementation, a path that does not match finds no values.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Iterable
from itertools import chain, islice
from typing import Any

from k8slite.api.caches import memoised

VALUES_MAX = 10_000
"""After each step, since repeated `..` or `[0,0]` multiply them."""
_Step = Callable[[Any], Iterable[Any]]
"""Maps a value to the values that one step selects."""

_TOKEN = re.compile(
    r"""(?P<deep>\.\.)
    | \.?\[\?\( \s* @ (?P<left>(?:\.(?:[^.\s=!<>()\\]|\\.)+)*) \s*
        (?:(?P<how>[=!<>]=|[<>]) \s* (?P<right>"[^"]*"|'[^']*'|[^\s)]+) \s*)? \)\]
    | \.?\[ (?: (?P<star>\*) | '(?P<one>[^']*)' | "(?P<two>[^"]*)" | (?P<items>[-\d:,\s]+) ) \]
    | \.? (?P<field>(?:[^.\[\]\\]|\\.)+)
    """,
    re.VERBOSE,
)
_HOW: dict[str, Callable[[Any, Any], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def find(value: Any, path: str) -> list[Any]:
    """Return the values at a path, or [] if there are none or the path is not supported."""
    steps = _steps(path)
    found = [value] if steps else []
    for step in steps:
        found = list(islice(chain.from_iterable(map(step, found)), VALUES_MAX))
    return found


def is_supported(path: str) -> bool:
    return bool(_steps(path))


def parts_of(path: str) -> list[str]:
    """Return the text of each step of a supported path, such as `.items`, `[0]` and `.name`."""
    return [match[0] for match in _TOKEN.finditer(_bare(path))]


def _bare(path: str) -> str:
    return path.strip().removeprefix("{").removesuffix("}").removeprefix("$")


@memoised
def _steps(path: str) -> tuple[_Step, ...]:
    steps: list[_Step] = []
    text = _bare(path)
    at = 0
    while at < len(text):
        match = _TOKEN.match(text, at)
        if match is None:
            return ()
        steps.append(_step(match))
        at = match.end()
    return tuple(steps)


def _step(match: re.Match[str]) -> _Step:
    part = match.groupdict()
    if part["deep"]:
        return _all_below
    if part["left"] is not None:
        return _filter(part["left"], part["how"], part["right"])
    if part["star"] or part["field"] == "*":
        return _children
    if part["items"] is not None:
        return _items(part["items"])
    quoted = part["one"] if part["one"] is not None else part["two"]
    name = re.sub(r"\\(.)", r"\1", part["field"]) if quoted is None else quoted
    return lambda value: [value[name]] if isinstance(value, dict) and name in value else []


def _children(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _all_below(value: Any) -> Iterable[Any]:
    yield value
    for child in _children(value):
        yield from _all_below(child)


def _items(text: str) -> _Step:
    """Compile a list subscript such as `0`, `-1`, `1:3`, `-1:` or `0,2`."""
    slices = []
    for part in text.split(","):
        bounds = [int(b) if b.strip(" -") else None for b in part.split(":")]
        first = bounds[0]
        if len(bounds) == 1 and first is not None:
            bounds = [first, first + 1 or None]
        slices.append(slice(*bounds[:3]))
    return lambda value: (
        (item for each in slices for item in value[each]) if isinstance(value, list) else []
    )


def _filter(path: str, how: str | None, right: str | None) -> _Step:
    wanted = _literal(right or "")

    def fits(item: Any) -> bool:
        found = find(item, path) if path else [item]
        if how is None or not found:
            return bool(found)
        alike = type(found[0]) is type(wanted) or (_is_number(found[0]) and _is_number(wanted))
        return alike and _HOW[how](found[0], wanted)

    return lambda value: [item for item in _children(value) if fits(item)]


def _literal(text: str) -> Any:
    if text[:1] in ("'", '"'):
        return text[1:-1]
    if text in ("true", "false"):
        return text == "true"
    try:
        return float(text)
    except ValueError:
        return text


def _is_number(value: Any) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool)
