"""What the runtime must know about a booted, isolated node."""

from __future__ import annotations

import json
from typing import NamedTuple

from k8slite.kubelet.runtime.shim.covers import Cover
from k8slite.kubelet.runtime.shim.kernel import write_json


class Node(NamedTuple):
    pid: int
    """The machine's PID of the node's process 1."""
    dev: str
    """The node's /dev."""
    proc: str
    """The node's /proc."""
    shared: list[tuple[str, bool]]
    """The machine's paths that the user has shared, and whether each is read-only."""
    copies: str
    """The directory with the node's copies of kernel settings."""
    covers: list[Cover]


def write_node(path: str, node: Node) -> None:
    write_json(path, node._asdict())


def read_node(path: str) -> Node:
    """Raises OSError if the node is not running."""
    with open(path) as file:
        node = Node(**json.load(file))
    return node._replace(covers=[Cover(*cover) for cover in node.covers])
