"""CEL environments with Kubernetes' functions, declared in tables.

Values of Kubernetes' types (quantities, URLs, addresses...) are messages with their canonical text,
so that `==` compares them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timedelta
from functools import cache
from itertools import permutations
from typing import Any

import orjson
from cel_expr_python import cel
from cel_expr_python.ext import ext_optional
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    message_factory,
    struct_pb2,
    timestamp_pb2,
)

from k8slite.api.cel import (
    addresses,
    authorizer,
    formats,
    guards,
    lists,
    quantities,
    rewrites,
    strings,
    unordered,
    urls,
    versions,
)
from k8slite.api.cel.budget import metered

__all__ = ["returnable", "message", "new_environment"]

_TEXT_FIELD = 1
_TYPE_STRING = 9
_LABEL_OPTIONAL = 1
_NAMES = {
    "Q": "kubernetes.Quantity",
    "U": "kubernetes.URL",
    "V": "kubernetes.Semver",
    "I": "net.IP",
    "C": "net.CIDR",
    "A": "kubernetes.authorization.Authorizer",
    "P": "kubernetes.authorization.PathCheck",
    "G": "kubernetes.authorization.GroupCheck",
    "R": "kubernetes.authorization.ResourceCheck",
    "D": "kubernetes.authorization.Decision",
    "F": "kubernetes.NamedFormat",
}


def _make_pool(messages: Any = None) -> Any:
    pool = descriptor_pool.DescriptorPool()
    if messages is not None:
        for known in (struct_pb2, timestamp_pb2, duration_pb2):
            pool.AddSerializedFile(known.DESCRIPTOR.serialized_pb)
        pool.AddSerializedFile(messages.SerializeToString())
    packages: dict[str, Any] = {}
    for full_name in _NAMES.values():
        package, _, name = full_name.rpartition(".")
        file = packages.get(package)
        if file is None:
            file = packages[package] = descriptor_pb2.FileDescriptorProto(
                name=f"{package}.proto", package=package, syntax="proto3"
            )
        file.message_type.add(name=name).field.add(
            name="text", number=_TEXT_FIELD, type=_TYPE_STRING, label=_LABEL_OPTIONAL
        )
    for file in packages.values():
        pool.AddSerializedFile(file.SerializeToString())
    return pool


_POOL = _make_pool()
_CLASSES = {
    code: message_factory.GetMessageClass(_POOL.FindMessageTypeByName(name))
    for code, name in _NAMES.items()
}
_CODES = frozenset(_CLASSES.values())
_HIDDEN = {"f": "F"}
"""Results whose type is hidden from the checker, since `rewrites` makes them optional."""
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
    "*": _T.DYN,
    **dict.fromkeys(_HIDDEN, _T.DYN),
    **{code: _T(name) for code, name in _NAMES.items()},
}


def message(code: str, text: str) -> Any:
    """A value of one of Kubernetes' types."""
    return _CLASSES[code](text=text)


_Signature = tuple[str, str, Callable[..., Any]]
"""Parameter types, result type, implementation."""


def returnable(value: Any) -> Any:
    """The evaluator gives times as Python's types, but takes them back only as messages."""
    if isinstance(value, list):
        return [returnable(item) for item in value]
    if isinstance(value, dict):
        return {key: returnable(item) for key, item in value.items()}
    if isinstance(value, timedelta):
        (duration := duration_pb2.Duration()).FromTimedelta(value)
        return duration
    if isinstance(value, datetime):
        (timestamp := timestamp_pb2.Timestamp()).FromDatetime(value)
        return timestamp
    return value


def _dispatch(signatures: list[_Signature]) -> Callable[..., Any]:
    """One function for overloads that the evaluator cannot distinguish. It checks message types."""
    by_types: dict[tuple[Any, ...], _Signature] = {}
    for signature in signatures:
        by_types[tuple(_CLASSES.get(code) for code in signature[0])] = signature

    def call(*given: Any) -> Any:
        types = tuple(type(v) if type(v) in _CODES else None for v in given)
        found = by_types.get(types)
        if found is None:
            raise ValueError("no such overload")
        value = found[2](*(v if t is None else v.text for v, t in zip(given, types, strict=True)))
        wrap = _CLASSES.get(_HIDDEN.get(found[1], found[1]))
        return value if wrap is None else wrap(text=value)

    ours = _NAMES.keys() | _HIDDEN.keys()
    if all(code not in ours for types, result, _ in signatures for code in types + result):
        assert len(signatures) == 1, signatures
        _, result, function = signatures[0]
        return (lambda *given: returnable(function(*given))) if result in "*L" else function
    return call


_TABLES = (
    strings.FUNCTIONS,
    lists.FUNCTIONS,
    urls.FUNCTIONS,
    quantities.FUNCTIONS,
    addresses.FUNCTIONS,
    versions.FUNCTIONS,
    formats.FUNCTIONS,
    rewrites.FUNCTIONS,
    guards.FUNCTIONS,
    unordered.FUNCTIONS,
    authorizer.FUNCTIONS,
)


_PATCHES = (
    ("jsonpatch.escapeKey", "s", "s", lambda key: key.replace("~", "~0").replace("/", "~1")),
)


_PRINTABLE = {
    "s": "string", "b": "bool", "i": "int64", "u": "uint64", "d": "double", "y": "bytes",
    "t": "timestamp", "e": "duration",
}  # fmt: skip
"""The standard overloads of `string`, which is declared anew to take addresses, too."""


def _functions(tables: Iterable[Iterable[tuple[Any, ...]]]) -> list[Any]:
    """Function declarations. A name with a leading dot is a method of its first parameter."""
    named: dict[str, dict[str, list[_Signature]]] = {}
    for table in tables:
        for name, parameters, result, implementation in table:
            if table not in (guards.FUNCTIONS, unordered.FUNCTIONS):  # guards charge for these
                implementation = metered(implementation)
            for types in _each(parameters):
                # The evaluator only knows that a value is a message, not its type.
                alike = "".join("Q" if code in _NAMES else code for code in types)
                found = named.setdefault(name, {}).setdefault(alike, [])
                found.append((types, result, implementation))
    overloads: dict[str, list[Any]] = {
        "string": [
            cel.Overload(f"{name}_to_string", return_type=_T.STRING, parameters=[_KINDS[code]])
            for code, name in _PRINTABLE.items()
        ]
    }
    for name, groups in named.items():
        plain = name.removeprefix(".")
        declared = overloads.setdefault(plain, [])
        for signatures in groups.values():
            for i, (types, result, _) in enumerate(signatures):
                first: dict[str, Any] = {} if i else {"impl": _dispatch(signatures)}
                declared.append(
                    cel.Overload(
                        f"{plain}_{len(declared)}_{types}",
                        return_type=_KINDS[result],
                        parameters=[_KINDS[code] for code in types],
                        is_member=name.startswith("."),
                        **first,
                    )
                )
    return [cel.FunctionDecl(name, found) for name, found in overloads.items()]


def _each(parameters: str) -> Iterable[str]:
    """`?` means any type of data. The evaluator needs an overload for each."""
    if "?" not in parameters:
        return (parameters,)
    return [parameters.replace("?", code) for code in "biudsyteLm"]


_DECLARED = {
    **{
        name: {
            f"list<~T>.{name}(~T)": "int",
            f"string.{name}(string)": "int",
            f"string.{name}(string,int)": "int",
        }
        for name in ("indexOf", "lastIndexOf")
    },
    "unwrapOpt": {"list<optional_type<~T>>.unwrapOpt()": "list<~T>"},
    "optional.unwrap": {r"optional\.unwrap(list<optional_type<~T>>)": "list<~T>"},
}
"""Signatures with type parameters, for the checker only, and their results."""


@cache
def _configuration() -> Any:
    """The library's extensions, `_DECLARED`, and `1 < 1.5`, which only its evaluator knows.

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
    functions: bool = True,
) -> Any:
    """An environment with these variables, including those with known types.

    `patches`: add the functions for creating patches. `messages` (a FileDescriptorProto): add these
    types.
    """
    declared = {**dict.fromkeys(variables, _T.DYN), **(typed or {})}
    if "authorizer" in declared:
        declared["authorizer"] = _KINDS["A"]
        declared["authorizer.requestResource"] = _KINDS["R"]
    return cel.NewEnv(
        _POOL if messages is None else _make_pool(messages),
        config=_configuration(),
        variables=declared,
        extensions=[ext_optional.ExtOptional()],
        functions=_functions((*_TABLES, _PATCHES) if patches else _TABLES) if functions else (),
    )
