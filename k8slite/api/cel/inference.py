"""Infers CEL types by unification: decides what is assignable, and binds type variables. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import count

from k8slite.api.cel.issues import TOO_DEEP, InvalidExpression
from k8slite.api.cel.static_types import ANY, DYN, ERROR, NULL, Overload, Type, type_variable

TYPE_DEPTH_MAX = 100
DYNAMIC = (DYN, ANY, ERROR)
_NULLABLE = frozenset(("object", "timestamp", "duration", "optional_type"))


class Inference:
    """The type variables of one expression.

    `steps` bounds the work, because a short expression can have a huge type: each
    `.map(x, {x: x})` doubles it. Methods raise InvalidExpression when the steps are used up.
    """

    def __init__(self, steps: int) -> None:
        self._steps = steps
        self._numbers = count()
        self._bindings: dict[str, Type] = {}
        self._tentative: dict[str, Type] = {}
        """The bindings of the running `assign`, which can still be widened or dropped."""

    def fresh(self) -> Type:
        """Create an unbound type variable."""
        return type_variable(str(next(self._numbers)))

    def assign(self, pairs: Iterable[tuple[Type, Type]]) -> bool:
        """Unify pairs of a given and a wanted type. Bind nothing unless all of them fit."""
        fits = all(self._unify(given, wanted, 0) for given, wanted in pairs)
        if fits:
            self._bindings.update(self._tentative)
        self._tentative.clear()
        return fits

    def common(self, types: Iterable[Type]) -> Type:
        """Return the item type of a literal with these items, which is dyn if they differ."""
        item = self.fresh()
        return self.resolve(item) if self.assign((each, item) for each in types) else DYN

    def apply(self, overload: Overload, arguments: Sequence[Type]) -> Type | None:
        """Return the result type of an overload, or None if the arguments do not fit."""
        renamed: dict[str, Type] = defaultdict(self.fresh)
        wanted = (_instantiate(each, renamed) for each in overload.parameters)
        if self.assign(zip(arguments, wanted, strict=True)):
            return _instantiate(overload.result, renamed)
        return None

    def resolve(self, type_: Type, unbound: Type | None = None, depth: int = 0) -> Type:
        """Replace variables by their bindings, and the others by `unbound` if that is given."""
        type_ = self._follow(type_, depth)
        if type_.kind == "variable":
            return unbound or type_
        if not type_.parameters:
            return type_
        inner = [self.resolve(each, unbound, depth + 1) for each in type_.parameters]
        return Type(type_.kind, tuple(inner))

    def _follow(self, type_: Type, depth: int) -> Type:
        """Look through bound variables. Every traversal of a type pays for its steps here."""
        if depth > TYPE_DEPTH_MAX:
            raise InvalidExpression(TOO_DEEP)
        while self._steps > 0:
            self._steps -= 1
            if type_.kind != "variable":
                return type_
            bound = self._tentative.get(type_.label) or self._bindings.get(type_.label)
            if bound is None:
                return type_
            type_ = bound
        raise InvalidExpression("the types of the expression are too complex; simplify it")

    def _unify(self, given: Type, declared: Type, depth: int) -> bool:
        given, wanted = self._follow(given, depth), self._follow(declared, depth)
        if given is wanted:
            return True
        if given.kind == "variable":
            return self._bind(given, wanted)
        if wanted.kind == "variable":
            return self._bind(wanted, given)
        if declared.label in self._tentative and self._generality(given, wanted, depth) > 0:
            # In `c ? 1 : dyn(2)`, the second branch widens the type that the first one bound.
            fits = self._unify(wanted, given, depth)
            self._bind(declared, given)
            return fits
        if given in DYNAMIC or wanted in DYNAMIC or given.kind == wanted.kind == "type":
            return True
        if (given.kind, given.label) != (wanted.kind, wanted.label):
            return NULL in (given, wanted) and bool({given.kind, wanted.kind} & _NULLABLE)
        pairs = zip(given.parameters, wanted.parameters, strict=True)
        return all(self._unify(one, other, depth + 1) for one, other in pairs)

    def _bind(self, variable: Type, type_: Type) -> bool:
        if self._occurs(variable, type_, 0):
            return False
        self._tentative[variable.label] = type_
        return True

    def _occurs(self, variable: Type, within: Type, depth: int) -> bool:
        bound = self._follow(within, depth)
        return variable in (within, bound) or any(
            self._occurs(variable, each, depth + 1) for each in bound.parameters
        )

    def _generality(self, one: Type, other: Type, depth: int) -> int:
        """Return 1 if `one` is more general, -1 if it is less general anywhere, and otherwise 0."""
        one, other = self._follow(one, depth), self._follow(other, depth)
        if one in (DYN, ANY) or other in (DYN, ANY):
            return (one in (DYN, ANY)) - (other in (DYN, ANY))
        if other == NULL:
            return int(one.kind in _NULLABLE)
        if one.kind != other.kind or one.kind == "type":
            return 0
        pairs = zip(one.parameters, other.parameters, strict=True)
        inner = {self._generality(left, right, depth + 1) for left, right in pairs}
        return -1 if -1 in inner else int(1 in inner)


def _instantiate(type_: Type, renamed: Mapping[str, Type]) -> Type:
    if type_.parameters:
        return Type(type_.kind, tuple(_instantiate(each, renamed) for each in type_.parameters))
    return renamed[type_.label] if type_.kind == "variable" else type_
