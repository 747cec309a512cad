"""Expands CEL's macros, such as `has`, `all` and `map`. Pure.

Costs are counted on the expansions, so their shapes must be the standard ones.
"""

from __future__ import annotations

from collections.abc import Callable

from k8slite.api.cel.builder import Node, call, method
from k8slite.api.cel.issues import Issue
from k8slite.api.cel.syntax import RESULT

_RESERVED_VARIABLE = "__result__"
_SORT_INPUT = "@__sortBy_input__"


class MacroError(Exception):
    """Raised when a macro has an argument of the wrong form."""

    def __init__(self, node: Node, text: str) -> None:
        self.issue = Issue(node.position, text)


def expand(
    position: int, target: Node | None, name: str, args: list[Node], *, has_bind: bool = False
) -> Node:
    """Return the expansion of a macro, or a plain call for other names. Raises MacroError."""
    if target is None:
        if name == "has" and len(args) == 1:
            return _has(position, args[0])
        return call(position, name, *args)
    if has_bind and (target.fields, name, len(args)) == ({"name": "cel"}, "bind", 3):
        _check_variables("cel.bind", args[:1])
        return _Macro(position, target, []).bind(*args)
    if (name, len(args)) not in _MACROS:
        return method(position, target, name, *args)
    count, expansion = _MACROS[name, len(args)]
    if name != "sortBy":  # stored rules may have any expression in place of its variable
        _check_variables(name, args[:count])
    return expansion(_Macro(position, target, args[:count]), *args[count:])


def _has(position: int, selection: Node) -> Node:
    if selection.kind != "select_expr" or selection.fields.get("test_only"):
        raise MacroError(selection, "has() argument must be a field selection")
    return Node("select_expr", position, **selection.fields, test_only=True)


def _check_variables(macro: str, variables: list[Node]) -> None:
    roles = ("variable",) if len(variables) == 1 else ("first variable", "second variable")
    for role, variable in zip(roles, variables, strict=True):
        if variable.kind != "ident_expr" or variable.fields["name"].startswith("."):
            raise MacroError(variable, f"{macro}() {role} name must be a simple identifier")
        if variable.fields["name"] == _RESERVED_VARIABLE:
            raise MacroError(variable, f"{macro}() {role} name cannot be {_RESERVED_VARIABLE}")
    if len(variables) == 2 and variables[0].fields == variables[1].fields:
        problem = f"{macro}() second variable must be different from the first variable"
        raise MacroError(variables[0], problem)


class _Macro:
    """One use of a macro. The public methods take the arguments that follow its variables."""

    def __init__(self, position: int, target: Node, variables: list[Node]) -> None:
        self._at, self._target, self._variables = position, target, variables
        self._result = Node("ident_expr", position, name=RESULT)
        self._true = Node("const_expr", position, bool_value=True)
        self._false = Node("const_expr", position, bool_value=False)

    def all(self, predicate: Node) -> Node:
        undecided = call(self._at, "@not_strictly_false", self._result)
        return self._loop(self._true, self._accumulate("_&&_", predicate), undecided)

    def exists(self, predicate: Node) -> Node:
        undecided = call(self._at, "@not_strictly_false", call(self._at, "!_", self._result))
        return self._loop(self._false, self._accumulate("_||_", predicate), undecided)

    def exists_one(self, predicate: Node) -> Node:
        zero, one = (Node("const_expr", self._at, int64_value=number) for number in (0, 1))
        step = self._filtered(self._accumulate("_+_", one), predicate)
        return self._loop(zero, step, result=call(self._at, "_==_", self._result, one))

    def map(self, *args: Node) -> Node:
        *predicate, item = args
        step = self._accumulate("_+_", Node("list_expr", self._at, elements=[item]))
        return self._loop(Node("list_expr", self._at), self._filtered(step, *predicate))

    def filter(self, predicate: Node) -> Node:
        return self.map(predicate, self._variables[0])

    def transform_map(self, *args: Node) -> Node:
        *predicate, value = args
        step = self._accumulate("cel.@mapInsert", self._variables[0], value)
        return self._loop(Node("struct_expr", self._at), self._filtered(step, *predicate))

    def transform_map_entry(self, *args: Node) -> Node:
        *predicate, entries = args
        step = self._accumulate("cel.@mapInsert", entries)
        return self._loop(Node("struct_expr", self._at), self._filtered(step, *predicate))

    def sort_by(self, key: Node) -> Node:
        if self._target.kind in ("const_expr", "struct_expr"):
            kinds = "a list, identifier, comprehension, call or select expression"
            raise MacroError(self._target, f"sortBy can only be applied to {kinds}")
        items = Node("ident_expr", self._at, name=_SORT_INPUT)
        keys = _Macro(self._at, items, self._variables).map(key)
        ordered = method(self._at, items, "@sortByAssociatedKeys", keys)
        return self.bind(items, self._target, ordered)

    def opt_map(self, value: Node) -> Node:
        return self._if_present(call(self._at, "optional.of", self._with_value(value)))

    def opt_flat_map(self, optional: Node) -> Node:
        return self._if_present(self._with_value(optional))

    def _with_value(self, body: Node) -> Node:
        return self.bind(self._variables[0], method(self._at, self._target, "value"), body)

    def _if_present(self, then: Node) -> Node:
        is_present = method(self._at, self._target, "hasValue")
        return call(self._at, "_?_:_", is_present, then, call(self._at, "optional.none"))

    def _accumulate(self, function: str, *args: Node) -> Node:
        return call(self._at, function, self._result, *args)

    def _filtered(self, step: Node, predicate: Node | None = None) -> Node:
        return step if predicate is None else call(self._at, "_?_:_", predicate, step, self._result)

    def _loop(
        self, initial: Node, step: Node, condition: Node | None = None, result: Node | None = None
    ) -> Node:
        names = [variable.fields.get("name", "") for variable in self._variables]
        return Node(
            "comprehension_expr",
            self._at,
            **dict(zip(("iter_var", "iter_var2"), names, strict=False)),
            iter_range=self._target,
            accu_var=RESULT,
            accu_init=initial,
            loop_condition=condition or self._true,
            loop_step=step,
            result=result or self._result,
        )

    def bind(self, variable: Node, value: Node, body: Node) -> Node:
        """Define a variable for `body`, as the accumulator of a loop without iterations."""
        return Node(
            "comprehension_expr",
            self._at,
            iter_var="#unused",
            iter_range=Node("list_expr", self._at),
            accu_var=variable.fields["name"],
            accu_init=value,
            loop_condition=self._false,
            loop_step=variable,
            result=body,
        )


_MACROS: dict[tuple[str, int], tuple[int, Callable[..., Node]]] = {
    ("all", 2): (1, _Macro.all),
    ("all", 3): (2, _Macro.all),
    ("exists", 2): (1, _Macro.exists),
    ("exists", 3): (2, _Macro.exists),
    ("exists_one", 2): (1, _Macro.exists_one),
    ("exists_one", 3): (2, _Macro.exists_one),
    ("existsOne", 3): (2, _Macro.exists_one),
    ("map", 2): (1, _Macro.map),
    ("map", 3): (1, _Macro.map),
    ("filter", 2): (1, _Macro.filter),
    ("transformList", 3): (2, _Macro.map),
    ("transformList", 4): (2, _Macro.map),
    ("transformMap", 3): (2, _Macro.transform_map),
    ("transformMap", 4): (2, _Macro.transform_map),
    ("transformMapEntry", 3): (2, _Macro.transform_map_entry),
    ("transformMapEntry", 4): (2, _Macro.transform_map_entry),
    ("sortBy", 2): (1, _Macro.sort_by),
    ("optMap", 2): (1, _Macro.opt_map),
    ("optFlatMap", 2): (1, _Macro.opt_flat_map),
}
"""By name and number of arguments: how many of those are variables, and the expansion."""
