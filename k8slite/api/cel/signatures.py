"""The signatures of CEL's operators and functions, for the type checker. Pure.

Most of Kubernetes' functions take theirs from the table in `functions`. Those written here are
standard, or generic, which that table cannot express. The order of a function's overloads matters:
the first that fits an empty list decides its item type.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import permutations

from k8slite.api.cel.functions import KUBERNETES, PATCHES
from k8slite.api.cel.static_types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    NULL,
    STRING,
    TIMESTAMP,
    UINT,
    Overload,
    Type,
    list_of,
    map_of,
    object_type,
    optional_of,
    type_of,
    type_variable,
)
from k8slite.api.cel.values import OPAQUE_NAMES

_Signatures = Iterator[tuple[str, Overload]]

_K = type_variable("K")
_V = type_variable("V")
_LIST = list_of(_V)
_MAP = map_of(_K, _V)
_OPTIONAL = optional_of(_V)
_NUMBERS = (INT, UINT, DOUBLE)
_ORDERED = (*_NUMBERS, BOOL, STRING, BYTES, TIMESTAMP, DURATION)
_ORDERS = {"_<_": "less", "_<=_": "less_equals", "_>_": "greater", "_>=_": "greater_equals"}
_CONVERTIBLE_FROM: dict[Type, tuple[Type, ...]] = {
    INT: (UINT, DOUBLE, STRING, TIMESTAMP, DURATION),
    UINT: (INT, DOUBLE, STRING),
    DOUBLE: (INT, UINT, STRING),
    BOOL: (STRING,),
    BYTES: (STRING,),
    STRING: (BOOL, *_NUMBERS, BYTES, TIMESTAMP, DURATION),
    TIMESTAMP: (STRING, INT),
    DURATION: (STRING, INT),
}
_LETTERS = {
    "b": BOOL,
    "i": INT,
    "u": UINT,
    "d": DOUBLE,
    "s": STRING,
    "y": BYTES,
    "n": NULL,
    "t": TIMESTAMP,
    "e": DURATION,
    "L": list_of(DYN),
    "S": list_of(STRING),
    "m": map_of(DYN, DYN),
    "M": map_of(STRING, list_of(STRING)),
    **{letter: object_type(name) for letter, name in OPAQUE_NAMES.items()},
}


@cache
def signatures(*, patches: bool) -> dict[tuple[str, int], list[Overload]]:
    """Return all overloads, by name (with a leading dot for methods) and number of parameters."""
    found = [*_operators(), *_arithmetic(), *_standard(), *_optionals(), *_collections()]
    complete = {name for name, _ in found} - {"string"}  # Kubernetes extends it to IPs and CIDRs
    for name, parameters, result, _ in KUBERNETES + PATCHES if patches else KUBERNETES:
        if name not in complete:
            types = tuple(_LETTERS[letter] for letter in parameters)
            found.append((name, Overload(types, _LETTERS[result], parameters)))
    table: dict[tuple[str, int], list[Overload]] = {}
    for name, overload in found:
        table.setdefault((name, len(overload.parameters)), []).append(overload)
    return table


def _operators() -> _Signatures:
    yield "!_", Overload((BOOL,), BOOL)
    yield "@not_strictly_false", Overload((BOOL,), BOOL)
    yield "_&&_", Overload((BOOL, BOOL), BOOL)
    yield "_||_", Overload((BOOL, BOOL), BOOL)
    yield "_?_:_", Overload((BOOL, _V, _V), _V)
    yield "_==_", Overload((_V, _V), BOOL, "equals")
    yield "_!=_", Overload((_V, _V), BOOL, "not_equals")
    for name, word in _ORDERS.items():
        for each in _ORDERED:
            yield name, Overload((each, each), BOOL, f"{word}_{each.kind}")
        for pair in permutations(_NUMBERS, 2):
            yield name, Overload(pair, BOOL)
    yield "@in", Overload((_V, _LIST), BOOL, "in_list")
    yield "@in", Overload((_K, _MAP), BOOL)
    yield "_[_]", Overload((_LIST, INT), _V, "index_list")
    yield "_[_]", Overload((_MAP, _K), _V, "index_map")


def _arithmetic() -> _Signatures:
    for each in (INT, DOUBLE, UINT, DURATION, BYTES, STRING, _LIST):
        yield "_+_", Overload((each, each), each, f"add_{each.kind}")
        if each == DURATION:
            yield "_+_", Overload((DURATION, TIMESTAMP), TIMESTAMP)
            yield "_+_", Overload((TIMESTAMP, DURATION), TIMESTAMP)
    for each in _NUMBERS:
        for name in ("_-_", "_*_", "_/_"):
            yield name, Overload((each, each), each)
    yield "_-_", Overload((DURATION, DURATION), DURATION)
    yield "_-_", Overload((TIMESTAMP, DURATION), TIMESTAMP)
    yield "_-_", Overload((TIMESTAMP, TIMESTAMP), DURATION)
    for each in (INT, UINT):
        yield "_%_", Overload((each, each), each)
    for each in (INT, DOUBLE):
        yield "-_", Overload((each,), each)


def _standard() -> _Signatures:
    for result, sources in _CONVERTIBLE_FROM.items():
        for each in (result, *sources):
            yield result.kind, Overload((each,), result, f"{each.kind}_to_{result.kind}")
    yield "dyn", Overload((_V,), DYN)
    yield "type", Overload((_V,), type_of(_V))
    for each in (_LIST, _MAP, BYTES, STRING):
        yield "size", Overload((each,), INT)
        yield ".size", Overload((each,), INT)
    for name in ("matches", ".matches", ".contains", ".startsWith", ".endsWith"):
        yield name, Overload((STRING, STRING), BOOL)
    time_parts = ("Hours", "Minutes", "Seconds", "Milliseconds")
    for part in ("FullYear", "Month", "DayOfYear", "DayOfMonth", "Date", "DayOfWeek", *time_parts):
        yield f".get{part}", Overload((TIMESTAMP,), INT)
        yield f".get{part}", Overload((TIMESTAMP, STRING), INT)
    for part in time_parts:
        yield f".get{part}", Overload((DURATION,), INT)


def _optionals() -> _Signatures:
    yield "optional.of", Overload((_V,), _OPTIONAL)
    yield "optional.ofNonZeroValue", Overload((_V,), _OPTIONAL)
    yield "optional.none", Overload((), _OPTIONAL)
    yield "optional.unwrap", Overload((list_of(_OPTIONAL),), _LIST)
    yield ".unwrapOpt", Overload((list_of(_OPTIONAL),), _LIST)
    yield ".value", Overload((_OPTIONAL,), _V)
    yield ".hasValue", Overload((_OPTIONAL,), BOOL)
    yield ".or", Overload((_OPTIONAL, _OPTIONAL), _OPTIONAL)
    yield ".orValue", Overload((_OPTIONAL, _V), _V)
    yield ".first", Overload((_LIST,), _OPTIONAL)
    yield ".last", Overload((_LIST,), _OPTIONAL)
    yield "_[_]", Overload((optional_of(_LIST), INT), _OPTIONAL)
    yield "_[_]", Overload((optional_of(_MAP), _K), _OPTIONAL)
    for pair in ((optional_of(_LIST), INT), (_LIST, INT), (_MAP, _K), (optional_of(_MAP), _K)):
        yield "_[?_]", Overload(pair, _OPTIONAL)
    yield "format.named", Overload((STRING,), optional_of(_LETTERS["F"]))
    yield ".validate", Overload((_LETTERS["F"], STRING), optional_of(list_of(STRING)))


def _collections() -> _Signatures:
    yield "cel.@mapInsert", Overload((_MAP, _K, _V), _MAP)
    yield "cel.@mapInsert", Overload((_MAP, _MAP), _MAP)
    yield "lists.range", Overload((INT,), list_of(INT))
    yield ".distinct", Overload((_LIST,), _LIST)
    yield ".reverse", Overload((_LIST,), _LIST)
    yield ".slice", Overload((_LIST, INT, INT), _LIST)
    yield ".flatten", Overload((list_of(DYN),), list_of(DYN))
    yield ".flatten", Overload((list_of(DYN), INT), list_of(DYN))
    for name in (".indexOf", ".lastIndexOf"):
        for parameters in ((_LIST, _V), (STRING, STRING), (STRING, STRING, INT)):
            yield name, Overload(parameters, INT)
    for each in (*_NUMBERS, DURATION):
        yield ".sum", Overload((list_of(each),), each)
    for each in _ORDERED:
        items = list_of(each)
        yield ".min", Overload((items,), each)
        yield ".max", Overload((items,), each)
        yield ".isSorted", Overload((items,), BOOL)
        yield ".sort", Overload((items,), items, each.kind)
        yield ".@sortByAssociatedKeys", Overload((_LIST, items), _LIST, each.kind)
