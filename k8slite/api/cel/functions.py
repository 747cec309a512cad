"""The table of all functions, and the choice of an overload by the types of its arguments. Pure.

A row has a name, the types of the parameters, the type of the result, and the implementation. A
name with a leading dot is a method of its first parameter. Types are the letters of `values.TYPES`;
`S` is a list of strings, `M` a map of such lists, `?` any parameter and `*` any result.
Implementations take and return Kubernetes' types as their texts.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, Final

from k8slite.api.cel import (
    addresses,
    authorizer,
    formats,
    formatting,
    lists,
    quantities,
    standard,
    strings,
    times,
    urls,
    versions,
)
from k8slite.api.cel.values import NO_OVERLOAD, OPAQUE_NAMES, TYPES, Opaque, code_of

Row = tuple[str, str, str, Callable[..., Any]]

KUBERNETES: Final[tuple[Row, ...]] = (
    *strings.FUNCTIONS,
    *formatting.FUNCTIONS,
    *lists.FUNCTIONS,
    *urls.FUNCTIONS,
    *quantities.FUNCTIONS,
    *addresses.FUNCTIONS,
    *versions.FUNCTIONS,
    *formats.FUNCTIONS,
    *authorizer.FUNCTIONS,
)
"""What Kubernetes adds to CEL."""
PATCHES: Final[tuple[Row, ...]] = (
    ("jsonpatch.escapeKey", "s", "s", lambda key: key.replace("~", "~0").replace("/", "~1")),
)
"""What mutating policies have in addition."""


@cache
def function(name: str) -> Callable[..., Any]:
    """Return a function that dispatches to the overloads of this name, or raises ValueError."""
    overloads: dict[str, Callable[..., Any]] = {}
    for own, parameters, result, call in (
        *standard.FUNCTIONS,
        *times.FUNCTIONS,
        *KUBERNETES,
        *PATCHES,
    ):
        if own == name:
            on_values = _on_values(call, parameters, result)
            for code in TYPES if "?" in parameters else "?":
                overloads[parameters.replace("?", code).replace("S", "L")] = on_values
    plain = name.lstrip(".@")
    refusal = f"{NO_OVERLOAD}: {plain}" if plain[0].isalpha() else NO_OVERLOAD

    def dispatch(*given: Any) -> Any:
        found = overloads.get("".join(map(code_of, given)))
        if found is None:
            raise ValueError(refusal)
        return found(*given)

    return dispatch


def _on_values(call: Callable[..., Any], parameters: str, result: str) -> Callable[..., Any]:
    if OPAQUE_NAMES.keys().isdisjoint(parameters + result):
        return call

    def on_values(*given: Any) -> Any:
        value = call(*(each.text if type(each) is Opaque else each for each in given))
        return Opaque(result, value) if result in OPAQUE_NAMES else value

    return on_values
