"""Builds CEL syntax trees from the leaves up, within limits on their size. Pure.

Protobuf messages copy their children. So the parser and the macros build nodes that can be shared,
and `parsed_tree` converts them once.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.cel.issues import TOO_DEEP, InvalidExpression
from k8slite.api.cel.syntax import new_message

NODES_MAX = 100_000
"""Counted after macro expansion, where each `optMap` doubles its target. As in cel-cpp, the
arguments of calls and comprehensions count twice.
"""
HEIGHT_MAX = 200
"""Bounds the recursion of all that reads the tree, which takes up to three frames per level."""
ENTRY = "entry"


class Node:
    """An Expr, where `kind` names the field that is set, or an ENTRY of a map or an object."""

    __slots__ = ("fields", "height", "kind", "position", "size")

    def __init__(self, kind: str, position: int, **fields: Any) -> None:
        self.kind, self.position, self.fields = kind, position, fields
        self.size: int = int(kind != ENTRY)
        self.height: int = 1
        for value in fields.values():
            for child in value if isinstance(value, list) else (value,):
                if isinstance(child, Node):
                    self.size += child.size + (kind in ("call_expr", "comprehension_expr"))
                    self.height = max(self.height, child.height + 1)
        if self.size > NODES_MAX:
            raise InvalidExpression(f"Maximum expression node count exceeded: {NODES_MAX}")
        if self.height > HEIGHT_MAX:
            raise InvalidExpression(TOO_DEEP)


def call(position: int, function: str, *args: Node) -> Node:
    return Node("call_expr", position, function=function, args=list(args))


def method(position: int, target: Node, function: str, *args: Node) -> Node:
    return Node("call_expr", position, target=target, function=function, args=list(args))


def parsed_tree(root: Node) -> Any:
    """Convert a node to a CheckedExpr without types. A shared node gets a new id at each use."""
    tree = new_message("CheckedExpr")
    _write(root, tree.expr, tree.source_info.positions)
    return tree


def _write(node: Node, message: Any, positions: Any) -> None:
    message.id = len(positions) + 1
    positions.add(key=message.id, value=node.position)
    body = message if node.kind == ENTRY else getattr(message, node.kind)
    body.SetInParent()
    for name, value in node.fields.items():
        if isinstance(value, Node):
            _write(value, getattr(body, name), positions)
        elif isinstance(value, list):
            repeated = getattr(body, name)
            for item in value:
                if isinstance(item, Node):
                    _write(item, repeated.add(), positions)
                else:
                    repeated.append(item)
        else:
            setattr(body, name, value)
