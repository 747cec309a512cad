"""The values of expressions, and their equality and order. Pure.

JSON's values stand for themselves, so objects need no conversion. Errors are ValueError.
"""

from __future__ import annotations

from typing import Any, Final

from attrs import field, frozen

from k8slite.api.cel.budget import STEP, charge

NO_OVERLOAD: Final = "no such overload"


class Uint(int):
    """An unsigned integer."""

    __slots__ = ()


@frozen(order=True)
class Duration:
    nanos: int


@frozen(order=True)
class Timestamp:
    nanos: int
    """Since 1970."""
    offset: int = field(default=0, eq=False, order=False)
    """Seconds east of UTC. It only affects the text."""


@frozen
class Optional:
    value: Any
    present: bool = True


NONE: Final = Optional(None, present=False)


@frozen
class Type:
    name: str


@frozen
class Opaque:
    """A value of one of Kubernetes' types. Its text is canonical, so that `==` compares it."""

    code: str
    """A key of `OPAQUE_NAMES`."""
    text: str


class Unordered(list[Any]):
    """A list of type `set` or `map`: `==` ignores its order, and `+` merges."""

    __slots__ = ("keys",)

    def __init__(self, items: Any, keys: tuple[str, ...]) -> None:
        super().__init__(items)
        self.keys = keys

    def identity(self, item: Any) -> Any:
        """Return a hashable key that identifies an item within the list."""
        is_keyed = self.keys and type(item) is dict
        return _frozen([item.get(key) for key in self.keys] if is_keyed else item)

    def merged(self, other: list[Any]) -> Unordered:
        """Merge another list into this one.

        Items of `other` replace those with the same identity, or are appended.
        """
        return Unordered({self.identity(item): item for item in self + other}.values(), self.keys)


class WithDefault(dict[str, Any]):
    """A map in which every missing key has an empty map as its value."""

    __slots__ = ()


def with_unordered(value: Any, shape: dict[str, Any]) -> Any:
    """Mark the unordered lists within a value.

    A shape has `keys` for such a list (empty for a set), and the shapes of `items`, `values` or
    `fields`.
    """
    if shape and isinstance(value, dict):
        fields = shape.get("fields", {})
        others = shape.get("values", {})
        return {key: with_unordered(item, fields.get(key, others)) for key, item in value.items()}
    if shape and isinstance(value, list):
        items = [with_unordered(item, shape.get("items", {})) for item in value]
        return Unordered(items, tuple(shape["keys"])) if "keys" in shape else items
    return value


def _frozen(value: Any) -> Any:
    charge(STEP)
    if isinstance(value, list):
        return (frozenset if type(value) is Unordered else tuple)(map(_frozen, value))
    if type(value) is dict:
        return frozenset((key, _frozen(item)) for key, item in value.items())
    return (value.present, _frozen(value.value)) if type(value) is Optional else value


OPAQUE_NAMES: Final = {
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
_CLASSES: Final[dict[type, tuple[str, str]]] = {
    bool: ("b", "bool"),
    int: ("i", "int"),
    Uint: ("u", "uint"),
    float: ("d", "double"),
    str: ("s", "string"),
    bytes: ("y", "bytes"),
    type(None): ("n", "null_type"),
    Timestamp: ("t", "google.protobuf.Timestamp"),
    Duration: ("e", "google.protobuf.Duration"),
    list: ("L", "list"),
    Unordered: ("L", "list"),
    dict: ("m", "map"),
    WithDefault: ("m", "map"),
    Optional: ("o", "optional_type"),
    Type: ("T", "type"),
}
_CODES: Final = {class_: code for class_, (code, _) in _CLASSES.items()}
TYPES: Final = {
    code: Type(name) for code, name in (*_CLASSES.values(), *OPAQUE_NAMES.items())
}  # fmt: skip
"""By the letter that stands for the type in tables of functions."""


def code_of(value: Any) -> str:
    """Return the letter of the value's type."""
    code: str = _CODES.get(type(value)) or value.code
    return code


def type_of(value: Any) -> Type:
    return TYPES[code_of(value)]


def equal(left: Any, right: Any) -> bool:
    """Compare two values for CEL equality. Numbers compare by value; booleans are not numbers."""
    kind = type(left)
    if kind is dict:
        if type(right) is not dict or len(left) != len(right):
            return False
        charge(len(left) * STEP // 4)
        return all(key in right and equal(item, right[key]) for key, item in left.items())
    if kind is list or kind is Unordered:
        if not isinstance(right, list) or len(left) != len(right):
            return False
        charge(len(left) * STEP // 4)
        if kind is list:
            return all(map(equal, left, right))
        others = {left.identity(item): item for item in right}
        return all(equal(item, others.get(left.identity(item), NONE)) for item in left)
    if kind is Optional:
        is_alike = type(right) is Optional and left.present == right.present
        return is_alike and equal(left.value, right.value)
    return bool(left == right) and (kind is bool) == (type(right) is bool)


_NUMBERS: Final = frozenset((int, Uint, float))
_ORDERED: Final = frozenset((bool, str, bytes, Timestamp, Duration))


def is_less(left: Any, right: Any, or_equal: bool = False) -> bool:
    """Compare two CEL values with `<` or `<=`. Raises ValueError if they are not comparable."""
    one = type(left)
    other = type(right)
    if (one in _NUMBERS and other in _NUMBERS) or (one is other and one in _ORDERED):
        if left != left or right != right:
            raise ValueError("NaN values cannot be ordered")
        return bool(left <= right if or_equal else left < right)
    raise ValueError(NO_OVERLOAD)


def weight(value: Any, limit: int) -> int:
    """Estimate a value's memory use as if no parts were shared, stopping beyond `limit`."""
    total, pending = 0, [value]
    while pending and total <= limit:
        part = pending.pop()
        total += STEP
        if isinstance(part, (str, bytes)):
            total += len(part)
        elif isinstance(part, list):
            pending += part
        elif isinstance(part, dict):
            pending += (*part, *part.values())
        elif isinstance(part, Optional):
            pending.append(part.value)
        if len(pending) * STEP > limit:
            return limit + 1
    return total
