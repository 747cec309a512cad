"""JSON patch (RFC 6902), with kube-apiserver's error messages.

A failed `test` or a missing path is a 422 without a cause. A body that is not a list of operations
is a 400.
"""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.encoding.normalise import json_type
from k8slite.api.equality import json_equal
from k8slite.api.meta import Obj, copy
from k8slite.api.status import ApiError, bad_request, rejected_patch

OPERATIONS_MAX = 10_000
COPIED_BYTES_MAX = 3 * 1024 * 1024
"""The limit for all copy operations together, since each could double the object's size."""
_ROOT = object()


class TestFailed(ApiError):
    """Raised when a JSON patch `test` operation fails."""

    __test__ = False  # tells pytest that this is no test class


class _Inapplicable(Exception):
    """The cause of a rejected patch, which names the operation."""

    def __init__(self, operation: Obj) -> None:
        source = f' from "{operation["from"]}"' if operation.get("from") else ""
        path = operation.get("path", "")
        super().__init__(f'{operation.get("op")} operation{source} does not apply to "{path}"')


def explanation(error: ApiError) -> str:
    """Say why `json_patch` failed. kube-apiserver tells this only for admission's patches."""
    return str(error.__cause__) if isinstance(error.__cause__, _Inapplicable) else error.message


def json_patch(obj: Obj, operations: Any) -> Obj:
    """Apply a JSON patch and return the patched copy.

    Raises ApiError 400 if the patch is malformed, 413 if it is too long, or 422 if it does not
    apply. See `explanation` for the operation that failed.
    """
    _check(operations)
    holder: dict[str, Any] = {"": copy(obj)}
    copied = 0
    for operation in operations:
        try:
            if operation["op"] == "copy":
                copied += _size(_source(holder, operation))
                if copied > COPIED_BYTES_MAX:
                    raise rejected_patch()
            _OPERATIONS[operation["op"]](holder, operation)
        except ApiError as error:
            raise error from _Inapplicable(operation)
    result = holder.get("")
    if not isinstance(result, dict):
        raise rejected_patch()
    return result


def _size(value: Any) -> int:
    try:
        return len(orjson.dumps(value))
    except TypeError:  # nested too deeply
        raise rejected_patch() from None


def _check(operations: Any) -> None:
    if not isinstance(operations, list):
        what = json_type(operations)
        raise bad_request(
            f"error decoding patch: json: cannot unmarshal {what} into Go value of type"
            " []handlers.jsonPatchOp"
        )
    if len(operations) > OPERATIONS_MAX:
        raise bad_request(
            f"The allowed maximum operations in a JSON patch is {OPERATIONS_MAX},"
            f" got {len(operations)}"
        )
    for operation in operations:
        if not isinstance(operation, dict):
            raise bad_request(
                f"error decoding patch: json: cannot unmarshal {json_type(operation)} into Go value"
                " of type handlers.jsonPatchOp"
            )
        if operation.get("op") not in _OPERATIONS or not isinstance(operation.get("path"), str):
            raise rejected_patch() from _Inapplicable(operation)


def _steps(pointer: Any) -> list[str]:
    if not isinstance(pointer, str) or (pointer and not pointer.startswith("/")):
        raise rejected_patch()
    return [s.replace("~1", "/").replace("~0", "~") for s in pointer.split("/")]


def _find(holder: Any, pointer: Any) -> tuple[Any, str]:
    """Return the container of the value at a pointer, and the last step."""
    *way, last = _steps(pointer)
    node = holder
    for step in way:
        if isinstance(node, dict) and step in node:
            node = node[step]
        elif isinstance(node, list):
            node = node[_index(node, step, len(node) - 1)]
        else:
            raise rejected_patch()
    if not isinstance(node, (dict, list)):
        raise rejected_patch()
    return node, last


def _index(node: list[Any], step: str, maximum: int) -> int:
    negative = step[1:].isdigit() and step.startswith("-")
    if not (step.isascii() and (step.isdigit() or negative)):
        raise rejected_patch()
    index = int(step)
    if index < 0:
        index += maximum + 1
    if not 0 <= index <= maximum:
        raise rejected_patch()
    return index


def _get(holder: Any, pointer: Any) -> Any:
    node, last = _find(holder, pointer)
    if isinstance(node, list):
        return node[_index(node, last, len(node) - 1)]
    if last not in node:
        raise rejected_patch()
    return node[last]


def _put(holder: Any, pointer: Any, value: Any) -> None:
    node, last = _find(holder, pointer)
    if isinstance(node, dict):
        node[last] = value
    elif last == "-":
        node.append(value)
    else:
        node.insert(_index(node, last, len(node)), value)


def _drop(holder: Any, pointer: Any) -> Any:
    node, last = _find(holder, pointer)
    if isinstance(node, list):
        return node.pop(_index(node, last, len(node) - 1))
    if last not in node:
        raise rejected_patch()
    return node.pop(last)


def _value(operation: Obj) -> Any:
    return copy(operation.get("value"))


def _add(holder: Any, operation: Obj) -> None:
    _put(holder, operation["path"], _value(operation))


def _remove(holder: Any, operation: Obj) -> None:
    _drop(holder, operation["path"])


def _replace(holder: Any, operation: Obj) -> None:
    node, last = _find(holder, operation["path"])
    if isinstance(node, list):
        node[_index(node, last, len(node) - 1)] = _value(operation)
    else:  # unlike in the RFC, the field need not exist
        node[last] = _value(operation)


def _move(holder: Any, operation: Obj) -> None:
    _put(holder, operation["path"], _drop(holder, operation.get("from")))


def _source(holder: Any, operation: Obj) -> Any:
    """Return what a `copy` copies. Unlike in the RFC, a missing field is null."""
    node, last = _find(holder, operation.get("from"))
    return node.get(last) if isinstance(node, dict) else _get(holder, operation["from"])


def _copy(holder: Any, operation: Obj) -> None:
    _put(holder, operation["path"], copy(_source(holder, operation)))


def _test(holder: Any, operation: Obj) -> None:
    wanted = operation.get("value")
    node, last = _find(holder, operation["path"])
    if isinstance(node, dict) and last not in node:
        found: Any = _ROOT if wanted is not None else None
    else:
        found = _get(holder, operation["path"])
    if not json_equal(found, wanted):
        refused = rejected_patch()
        raise TestFailed(refused.code, refused.reason, refused.message, refused.details)


_OPERATIONS = {
    "add": _add,
    "remove": _remove,
    "replace": _replace,
    "move": _move,
    "copy": _copy,
    "test": _test,
}
