"""Lists of type `set` or `map` in rules: `==`, `!=` and `in` ignore their order, `+` merges. Pure.

The evaluator only has plain lists. So the schema is followed through the syntax tree, and operators
whose left side contains such lists become calls, with a description of where these are.

That is a *shape*, a dict with `keys` for an unordered list (empty for a set), and the shapes of
`items`, `values` or `fields`. Parts without unordered lists are left out.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any

import orjson

from k8slite.api.cel.names import spellings, usual_spelling
from k8slite.api.cel.syntax import HELD, Builder, children
from k8slite.api.meta import Obj

__all__ = ["FUNCTIONS", "ignore_order", "shape_of"]

_SHAPES = "@shapes"
_KEEP_SHAPE = frozenset((
    "_?_:_", "_+_", "dyn", "value", "or", "orValue", "optional.of", "optional.ofNonZeroValue",
))  # fmt: skip


def shape_of(schema: Any) -> Obj:
    """The shape of a schema's values."""
    if not isinstance(schema, dict):
        return {}
    fields = {
        spelt: shape
        for name, inner in (schema.get("properties") or {}).items()
        if (shape := shape_of(inner))
        for spelt in spellings(name)[-1:]
    }
    items, values = shape_of(schema.get("items")), shape_of(schema.get("additionalProperties"))
    shape = _made_of(fields=fields, items=items, values=values)
    if schema.get("x-kubernetes-list-type") in ("set", "map"):
        keys = schema.get("x-kubernetes-list-map-keys") or ()
        shape["keys"] = [spelt for key in keys for spelt in spellings(key)[-1:]]
    return shape


def _made_of(**parts: Obj) -> Obj:
    return {name: part for name, part in parts.items() if part}


def _member(shape: Obj, name: str) -> Obj:
    """The shape of a field, or of any value or item."""
    found = shape.get("fields", {}).get(usual_spelling(name))
    return found or shape.get("values") or shape.get("items") or {}


# --- trees --------------------------------------------------------------------------------------


def ignore_order(expr: Any, variables: dict[str, Obj]) -> None:
    """Change a tree in place. `variables` has the shapes of its variables."""
    build = _Rewriter(expr)
    build.visit(expr, variables)
    if build.used:
        shapes = build.list(*(build.constant("string_value", each) for each in build.used))
        expr.CopyFrom(build.let(_SHAPES, shapes, expr))


class _Rewriter(Builder):
    def __init__(self, root: Any) -> None:
        super().__init__(root)
        self.used: dict[bytes, int] = {}
        """Shapes are numbered, so that each is in the tree once."""

    def visit(self, node: Any, known: dict[str, Obj]) -> Obj:
        """Rewrite a node, and return the shape of its value."""
        if node.HasField("ident_expr"):
            return known.get(node.ident_expr.name, {})
        if node.HasField("comprehension_expr"):
            return self._loop(node.comprehension_expr, known)
        operands = list(children(node))
        shapes = [self.visit(operand, known) for operand in operands]
        function, any_shape = node.call_expr.function, next(filter(None, shapes), {})
        if not any_shape or node.select_expr.test_only:
            return {}
        if node.HasField("select_expr"):
            return _member(any_shape, node.select_expr.field)
        if node.HasField("list_expr"):
            return {"items": any_shape}
        if function in ("_?._", "_[_]", "_[?_]", "first", "last"):
            return _member(shapes[0], operands[-1].const_expr.string_value)
        if function == "_+_" and "keys" in shapes[0]:
            node.CopyFrom(self._call("@merged", operands, shapes[0]))
        elif function == "_+_":
            return _made_of(items=any_shape.get("items", {}))
        elif function in ("_==_", "_!=_") and shapes[0]:
            same = self._call("@same", operands, shapes[0])
            node.CopyFrom(same if function == "_==_" else self.call("!_", same))
        elif function == "@in" and (item := shapes[0] or shapes[1].get("items")):
            node.CopyFrom(self._call("@among", operands, item))
        return any_shape if function in _KEEP_SHAPE else {}

    def _loop(self, loop: Any, known: dict[str, Obj]) -> Obj:
        over = self.visit(loop.iter_range, known)
        first = self.visit(loop.accu_init, known)
        if loop.iter_var2:
            looped = {loop.iter_var: {}, loop.iter_var2: _member(over, "")}
        else:
            looped = {loop.iter_var: over.get("items", {})}
        last = self.visit(loop.loop_step, {**known, loop.accu_var: first, **looped})
        return self.visit(loop.result, {**known, loop.accu_var: last})

    def _call(self, function: str, operands: list[Any], shape: Obj) -> Any:
        number = self.used.setdefault(orjson.dumps(shape), len(self.used))
        text = self.call("_[_]", self.ident(_SHAPES), self.constant("int64_value", number))
        return self.call(function, *map(self._listed, operands), text)

    def _listed(self, operand: Any) -> Any:
        """A list with the value, or with what it contains if it is an optional."""
        held = self.ident(HELD)
        (unwrapped := self.list(held)).list_expr.optional_indices.append(0)
        is_optional = self.is_like(held, self.call("optional.none"))
        return self.let(HELD, operand, self.call("_?_:_", is_optional, unwrapped, self.list(held)))


# --- values -------------------------------------------------------------------------------------

_parsed = lru_cache(maxsize=16)(orjson.loads)


def _identity(shape: Obj, item: Any) -> bytes:
    own = [item.get(key) for key in shape["keys"]] if shape["keys"] and type(item) is dict else item
    return orjson.dumps(own, default=str, option=orjson.OPT_SORT_KEYS | orjson.OPT_NON_STR_KEYS)


def _sorted(shape: Obj, value: Any) -> Any:
    """The value with all of its unordered lists sorted."""
    if shape and isinstance(value, dict):
        return {name: _sorted(_member(shape, str(name)), each) for name, each in value.items()}
    if shape and isinstance(value, list):
        items = [_sorted(shape.get("items", {}), item) for item in value]
        return sorted(items, key=lambda item: _identity(shape, item)) if "keys" in shape else items
    return value


def _same(left: list[Any], right: list[Any], text: str) -> bool:
    shape = {"items": _parsed(text)}
    return bool(left == right or _sorted(shape, left) == _sorted(shape, right))


def _among(item: list[Any], items: list[Any], text: str) -> bool:
    if len(item) != 1 or list(map(type, items)) != [list]:
        raise ValueError("no such overload")
    shape = _parsed(text)
    return _sorted(shape, item[0]) in _sorted({"items": shape}, items[0])


def _merged(left: list[Any], right: list[Any], text: str) -> list[Any]:
    """Items on the right replace those with the same identity, or are appended."""
    if list(map(type, left + right)) != [list, list]:
        raise ValueError("no such overload")
    shape = _parsed(text)
    return list({_identity(shape, item): item for item in left[0] + right[0]}.values())


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("@same", "LLs", "b", _same),
    ("@among", "LLs", "b", _among),
    ("@merged", "LLs", "L", _merged),
)
