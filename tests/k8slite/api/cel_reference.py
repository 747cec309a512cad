"""Configures cel-expr-python, the binding of cel-cpp, as the reference for differential tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from itertools import permutations
from typing import Any

import orjson
from cel_expr_python import cel
from cel_expr_python.ext import ext_optional
from google.protobuf import descriptor_pb2, descriptor_pool, duration_pb2, struct_pb2, timestamp_pb2

from k8slite.api.cel.functions import KUBERNETES, PATCHES, Row
from k8slite.api.cel.values import OPAQUE_NAMES


def _make_pool(messages: Any = None) -> Any:
    pool = descriptor_pool.DescriptorPool()
    if messages is not None:
        for known in (struct_pb2, timestamp_pb2, duration_pb2):
            pool.AddSerializedFile(known.DESCRIPTOR.serialized_pb)
        pool.AddSerializedFile(messages.SerializeToString())
    packages: dict[str, Any] = {}
    for full_name in OPAQUE_NAMES.values():
        package, _, name = full_name.rpartition(".")
        file = packages.get(package)
        if file is None:
            file = packages[package] = descriptor_pb2.FileDescriptorProto(
                name=f"{package}.proto", package=package, syntax="proto3"
            )
        file.message_type.add(name=name)
    for file in packages.values():
        pool.AddSerializedFile(file.SerializeToString())
    return pool


_POOL = _make_pool()
_T = cel.Type
_KINDS = {
    "b": _T.BOOL,
    "i": _T.INT,
    "u": _T.UINT,
    "d": _T.DOUBLE,
    "s": _T.STRING,
    "y": _T.BYTES,
    "n": _T.NULL,
    "t": _T.TIMESTAMP,
    "e": _T.DURATION,
    "L": _T.List(_T.DYN),
    "S": _T.List(_T.STRING),
    "m": _T.Map(_T.DYN, _T.DYN),
    "M": _T.Map(_T.STRING, _T.List(_T.STRING)),
    **{code: _T(name) for code, name in OPAQUE_NAMES.items()},
}


_PRINTABLE = {
    "s": "string", "b": "bool", "i": "int64", "u": "uint64", "d": "double", "y": "bytes",
    "t": "timestamp", "e": "duration",
}  # fmt: skip
"""The standard overloads of `string`, which is declared anew to take addresses, too."""


_KNOWN = frozenset((
    "matches", "lists.range", "distinct", "flatten", "reverse", "slice", "sort",
    "@sortByAssociatedKeys",
))  # fmt: skip
"""Functions that the library declares itself."""


def _functions(rows: Iterable[Row]) -> list[Any]:
    """The declarations of those functions that are neither `_KNOWN` nor `_DECLARED`."""
    overloads: dict[str, list[Any]] = {
        "string": [
            cel.Overload(f"{name}_to_string", return_type=_T.STRING, parameters=[_KINDS[code]])
            for code, name in _PRINTABLE.items()
        ]
    }
    for name, parameters, result, _ in rows:
        plain = name.removeprefix(".")
        if plain not in _KNOWN and plain not in _DECLARED:
            overloads.setdefault(plain, []).append(
                cel.Overload(
                    f"{plain}_{parameters}",
                    return_type=_KINDS[result],
                    parameters=[_KINDS[code] for code in parameters],
                    is_member=name.startswith("."),
                )
            )
    return [cel.FunctionDecl(name, found) for name, found in overloads.items()]


_SUMMABLE = ("int", "uint", "double", "google.protobuf.Duration")
_COMPARABLE = (*_SUMMABLE, "bool", "string", "bytes", "google.protobuf.Timestamp")
_DECLARED = {
    **{
        name: {
            f"list<~T>.{name}(~T)": "int",
            f"string.{name}(string)": "int",
            f"string.{name}(string,int)": "int",
        }
        for name in ("indexOf", "lastIndexOf")
    },
    "sum": {f"list<{each}>.sum()": each for each in _SUMMABLE},
    **{name: {f"list<{each}>.{name}()": each for each in _COMPARABLE} for name in ("min", "max")},
    "isSorted": {f"list<{each}>.isSorted()": "bool" for each in _COMPARABLE},
    "format.named": {r"format\.named(string)": "optional_type<kubernetes.NamedFormat>"},
    "validate": {"kubernetes.NamedFormat.validate(string)": "optional_type<list<string>>"},
    "unwrapOpt": {"list<optional_type<~T>>.unwrapOpt()": "list<~T>"},
    "optional.unwrap": {r"optional\.unwrap(list<optional_type<~T>>)": "list<~T>"},
}
"""Signatures that the tables' letters cannot express, and their results."""


@cache
def _configuration() -> Any:
    """The library's extensions, `_DECLARED`, and `1 < 1.5`, which its checker lacks.

    A standard function cannot be extended, only left out and declared anew. So is `string`, which
    `_functions` declares.
    """
    operators = {"_<_": "less", "_<=_": "less_equals", "_>_": "greater", "_>=_": "greater_equals"}
    numbers = {"int64": "int", "uint64": "uint", "double": "double"}
    ordered = numbers | {t: t for t in ("bool", "string", "bytes", "timestamp", "duration")}
    pairs = [*((t, t) for t in ordered), *permutations(numbers, 2)]

    def overload(word: str, pair: tuple[str, str]) -> dict[str, Any]:
        return {
            "id": "_".join((word, *dict.fromkeys(pair))),  # the standard ones, which costs refer to
            "args": [{"type_name": ordered[each]} for each in pair],
            "return": {"type_name": "bool"},
        }

    functions = {name: [overload(word, pair) for pair in pairs] for name, word in operators.items()}
    for name, results in _DECLARED.items():
        functions[name] = [{"signature": each, "return": results[each]} for each in results]
    config = {
        "stdlib": {"exclude_functions": [{"name": name} for name in (*operators, "string")]},
        "extensions": [{"name": "two-var-comprehensions"}, {"name": "lists"}],
        "functions": [{"name": name, "overloads": each} for name, each in functions.items()],
    }
    return cel.NewEnvConfigFromYaml(orjson.dumps(config).decode())


def new_environment(
    variables: tuple[str, ...],
    *,
    patches: bool = False,
    messages: Any = None,
    typed: Mapping[str, Any] | None = None,
) -> Any:
    """An environment with these variables, including those of object types.

    `patches`: add the functions for creating patches. `messages` (a FileDescriptorProto): add these
    types.
    """
    declared = dict.fromkeys(variables, _T.DYN)
    for name, type_ in (typed or {}).items():
        # A type that is constructed from its name alone would have no fields.
        literal = new_environment((), messages=messages).compile(f"{type_.name()}{{}}")
        declared[name] = literal.return_type()
    if "authorizer" in declared:
        declared["authorizer"] = _KINDS["A"]
        declared["authorizer.requestResource"] = _KINDS["R"]
    return cel.NewEnv(
        _POOL if messages is None else _make_pool(messages),
        config=_configuration(),
        variables=declared,
        extensions=[ext_optional.ExtOptional()],
        functions=_functions(KUBERNETES + PATCHES if patches else KUBERNETES),
    )
