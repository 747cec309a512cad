"""Assigns a number to each node in a cluster's config file (pure).

A node's number decides its addresses and the names of its components, so it keeps that number for
as long as it exists, wherever the description lists it. Its name is what identifies it.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from k8slite.cluster.settings.node_settings import NodeSettings

_DEFAULT_NAME: Final = re.compile(r"node-([1-9][0-9]{0,3})")


def numbers_of(count: int, vacant: Collection[int]) -> list[int]:
    """The lowest `count` numbers that are not vacant."""
    skipped = set(vacant)
    return [n for n in range(1, count + len(skipped) + 1) if n not in skipped][:count]


def resized(numbers: Collection[int], count: int) -> list[int]:
    """Drop the highest numbers, or add the lowest free ones, until there are `count`."""
    added = numbers_of(max(0, count - len(numbers)), numbers)
    return sorted([*numbers, *added])[:count]


def gaps_in(numbers: Collection[int]) -> tuple[int, ...]:
    """List the unused node numbers below the highest of `numbers`."""
    return tuple(sorted(set(range(1, max(numbers, default=0))) - set(numbers)))


def numbered(listed: Sequence[NodeSettings], existing: Mapping[int, str]) -> list[int]:
    """The number of each listed node, in a cluster that has the `existing` names by number.

    A named node keeps its number, and `node-N` has the number N. Nodes without a name are, in their
    order, the other existing nodes without one. New nodes get the lowest free numbers. Raises
    ValueError.
    """
    known = {name: number for number, name in existing.items()}
    numbers: dict[int, int] = {}
    for index, node in enumerate(listed):
        if match := _DEFAULT_NAME.fullmatch(node.name):
            numbers[index] = int(match[1])
        elif node.name in known:
            numbers[index] = known[node.name]
    _check_claims(listed, numbers)
    taken = set(numbers.values())
    unnamed = [index for index, node in enumerate(listed) if not node.name]
    kept = [n for n, name in sorted(existing.items()) if name == f"node-{n}" and n not in taken]
    numbers |= zip(unnamed, kept, strict=False)
    taken = set(numbers.values())
    # New nodes without a name follow the kept ones, or the same list would pair them differently
    # when it is applied again.
    after = max(kept, default=0)
    for index, node in enumerate(listed):
        if index not in numbers:
            first = 1 if node.name else after + 1
            numbers[index] = next(n for n in itertools.count(first) if n not in taken)
            taken.add(numbers[index])
    return [numbers[index] for index in range(len(listed))]


def _check_claims(listed: Sequence[NodeSettings], numbers: Mapping[int, int]) -> None:
    """Refuse names that could mean two nodes, since commands take `node-N` for any node N."""
    claimed: dict[int, str] = {}
    for index, number in numbers.items():
        name, default = listed[index].name, f"node-{number}"
        if name == default and number <= len(listed) and not listed[number - 1].name:
            raise ValueError(
                f"{name!r} is the name of another node: entry {number} of the list has it by "
                "default, so name that one too"
            )
        if (other := claimed.setdefault(number, name)) != name:
            own = other if name == default else name
            raise ValueError(f"{default!r} is the name of another node: {own} has that number")


def without_twins(
    settings: Sequence[NodeSettings], numbers: Collection[int]
) -> tuple[tuple[NodeSettings, ...], list[int]]:
    """Repair settings with duplicate node names; return them and the remaining node numbers.

    Up to format 2, inserting a node into a description could store that. The first of the two has
    the Node and stays. It gets the settings of the second, which the description meant for it.
    """
    repaired = list(settings)
    first = dict[str, int]()
    twins = set()
    for number, node in enumerate(settings, 1):
        if node.name and (original := first.setdefault(node.name, number)) != number:
            repaired[original - 1], repaired[number - 1] = node, type(node)()
            twins.add(number)
    return tuple(repaired), [number for number in numbers if number not in twins]
