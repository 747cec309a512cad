"""Interprets YAML values as kubectl and kube-apiserver do, where they differ from PyYAML (pure).

For example, `1e+06`, `0o644` and `08` are numbers, and `y` and `n` are booleans.
"""

from __future__ import annotations

import base64
import math
import re
import struct
from decimal import Decimal
from typing import Any, Final

from yaml import MappingNode, Node, ScalarNode, SequenceNode
from yaml.constructor import ConstructorError

TAG: Final = "tag:yaml.org,2002:"
STR: Final = f"{TAG}str"
MERGE: Final = f"{TAG}merge"
SPECIAL_STARTS: Final = frozenset("-+.0123456789<")
WORDS: Final = {
    spelling: value
    for value, words in ((True, "y yes true on"), (False, "n no false off"), (None, "null ~ "))
    for word in words.split(" ")
    for spelling in (word, word.title(), word.upper())
}
NOT_FINITE: Final = re.compile(r"[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
NUMBER_START: Final = re.compile(r"[-+0-9]|\.[0-9]+(_[0-9]+)*([eE][-+]?[0-9]+)?$")
INTEGER: Final = re.compile(r"[-+]?(0x[0-9a-f]+|0o?[0-7]+|0b[01]+|0|[1-9][0-9]{0,19})")
FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)(e[-+]?[0-9]+)?")
TYPES: Final = {type(None): "null", bool: "bool", int: "int", float: "float", str: "str"}
INT64_MAX: Final = 2**63 - 1


def plain_value(text: str) -> bool | int | float | str | None:
    """Return the value of a scalar that has no quotes."""
    if text in WORDS:
        return WORDS[text]
    if NOT_FINITE.fullmatch(text):
        return float(text.replace(".", ""))
    if not NUMBER_START.match(text):
        return text
    digits = text.replace("_", "").lower()
    if INTEGER.fullmatch(digits):
        number = int(re.sub(r"^([-+]?0)(?=[0-7])", r"\1o", digits), 0)
        if -INT64_MAX - 1 <= number <= (INT64_MAX if digits[0] == "+" else 2**64 - 1):
            return number
    if FLOAT.fullmatch(digits) and math.isfinite(float(digits)):
        return float(digits)
    return text


def as_encoded(number: float) -> int | float:
    """Turn a number such as 2.0 into an integer, as Go's JSON encoder does."""
    is_whole = number.is_integer() and abs(number) < INT64_MAX
    return int(Decimal(repr(number))) if is_whole else number


def _float_key(number: float) -> str:
    """Format a key as Go formats a 32-bit float, with the fewest digits that identify it."""
    (single,) = struct.unpack("f", struct.pack("f", number))
    if not math.isfinite(single):
        return str(single).replace("inf", ".inf").replace("nan", ".nan")
    for digits in range(1, 10):
        text = f"{single:.{digits - 1}e}"
        if struct.pack("f", float(text)) == struct.pack("f", single):
            break
    is_short = -4 <= int(text.partition("e")[2]) < 6
    return f"{Decimal(text):f}" if is_short else text


def _refusal(node: Node, problem: str) -> ConstructorError:
    return ConstructorError(None, None, problem, node.start_mark)


def _scalar(node: ScalarNode) -> Any:
    name = node.tag.removeprefix(TAG)
    if name == "binary":
        try:
            data = base64.b64decode(re.sub(r"[\r\n]", "", node.value), validate=True)
        except ValueError:
            raise _refusal(node, "!!binary value contains invalid base64 data") from None
        return data.decode(errors="replace")
    if name not in ("null", "bool", "int", "float"):
        return node.value
    value = plain_value(node.value)
    found = TYPES[type(value)]
    if found != name and (found, name) != ("int", "float"):
        raise _refusal(node, f"cannot decode !!{found} as a !!{name}")
    return value


class KubernetesDialect:
    """Overrides methods of a PyYAML loader."""

    def resolve(self, kind: type[Node], value: str, implicit: tuple[bool, bool]) -> str:
        if kind is not ScalarNode:
            return TAG + ("map" if kind is MappingNode else "seq")
        if not implicit[0] or (value[:1] not in SPECIAL_STARTS and value not in WORDS):
            return STR
        return TAG + ("merge" if value == "<<" else TYPES[type(plain_value(value))])

    def construct_object(self: Any, node: Node, deep: bool = False) -> Any:
        if isinstance(node, MappingNode):
            return self.construct_mapping(node)
        if not isinstance(node, ScalarNode):
            return [self.construct_object(item) for item in node.value]
        if node.tag == STR:
            return node.value
        value = _scalar(node)
        if not isinstance(value, float):
            return value
        if not math.isfinite(value):
            raise _refusal(node, f"JSON has no number {node.value}: put it in quotes")
        return as_encoded(value)

    def construct_key(self, node: Node) -> str:
        if node.tag == STR and isinstance(node.value, str):
            return node.value
        key = _scalar(node) if isinstance(node, ScalarNode) else None
        if key is None:
            raise _refusal(node, "a key must be a string, a number or a boolean")
        if isinstance(key, float):
            return _float_key(key)
        return str(key).lower() if isinstance(key, bool) else str(key)

    def flatten_mapping(self, node: MappingNode) -> None:
        """Expand each merge key in place, so that it overrides the keys above it."""
        pairs = []
        for key, value in node.value:
            if key.tag != MERGE:
                pairs.append((key, value))
                continue
            for source in reversed(value.value) if isinstance(value, SequenceNode) else [value]:
                if not isinstance(source, MappingNode):
                    raise _refusal(key, "map merge requires map or sequence of maps as the value")
                self.flatten_mapping(source)
                pairs += source.value
        node.value = pairs


class Quoting:
    """Makes a PyYAML dumper also quote the strings that only Kubernetes would misread."""

    def resolve(self, kind: type[Node], value: str, implicit: tuple[bool, bool]) -> str:
        tag: str = super().resolve(kind, value, implicit)  # type: ignore[misc]  # a mixin
        return KubernetesDialect().resolve(kind, value, implicit) if tag == STR else tag
