"""The CEL selectors of dynamic resource allocation: their types, costs and programs. Pure."""

from __future__ import annotations

from functools import cache, lru_cache

from k8slite.api.cel import static_types as t
from k8slite.api.cel.cost import selector_cost
from k8slite.api.cel.library import Environment, new_environment
from k8slite.api.cel.limits import SIZE
from k8slite.api.cel.program import BOOL, PROGRAMS_KEPT, CompileError, Program, check
from k8slite.api.cel.strict import check_new
from k8slite.api.cel.values import OPAQUE_NAMES
from k8slite.api.meta import Obj


def _by_domain(value: t.Type) -> t.Type:
    return t.map_of(t.STRING, t.map_of(t.STRING, value))


def _sizes(value: Obj, **inner: Obj) -> Obj:
    names = {SIZE: 32, "propertyNames": {SIZE: 32}, "additionalProperties": value, **inner}
    return {SIZE: 32, "propertyNames": {SIZE: 63}, "additionalProperties": names}


_DEVICE = t.Message(
    t.object_type("kubernetes.DRADevice"),
    {
        "driver": t.STRING,
        "allowMultipleAllocations": t.BOOL,
        "attributes": _by_domain(t.ANY),
        "capacity": _by_domain(t.object_type(OPAQUE_NAMES["Q"])),
    },
)
_SIZES: Obj = {
    "properties": {
        "driver": {SIZE: 63},
        "allowMultipleAllocations": {SIZE: 1},
        "attributes": _sizes({SIZE: 64}, unevaluatedProperties={SIZE: 64}),
        "capacity": _sizes({}),
    }
}


def check_selector(source: str) -> int:
    """Return the estimated cost of a selector that is being written. Raises CompileError."""
    expression = check_new(_environment(_DEVICE.type), source)
    if expression.result not in (t.BOOL, t.ANY):
        found = expression.result.describe()
        raise CompileError(f"must evaluate to bool or the unknown type, not {found}")
    return selector_cost(expression.tree, _SIZES)


@lru_cache(maxsize=PROGRAMS_KEPT)
def compile_selector(source: str) -> Program:
    """Compile a stored selector, which may predate `check_selector`. Raises CompileError."""
    return Program(source, check(_environment(t.DYN), source, BOOL)[0])


@cache
def _environment(device: t.Type) -> Environment:
    env = new_environment((), messages={_DEVICE.type.label: _DEVICE}, typed={"device": device})
    return env._replace(has_bind=True)
