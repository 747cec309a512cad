"""Checks that apply only to scenarios in files, where people write them by hand. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from k8slite.grammar.fields import Invalid, Key
from k8slite.lab.faults import vocabulary

TEXT_FIELDS: Final = ("env", "equals")
"""The fields whose values are text, but need no quotes."""
STEPS_MAX: Final = 10_000
NARROWING: Final = ("volumes", "names", "namespaces", "nodes", "phases", "changes")
"""The lists that narrow a fault or its target. In Python, an empty one stands for all."""
BLOCKS: Final = ("steps", "sequence", "parallel")


def check_steps(spec: Mapping[str, Any]) -> None:
    """Refuse too many steps, and an empty list that would widen a fault. Raises Invalid."""
    faults = {word for cls in vocabulary.FAULTS.values() for word in vocabulary.spellings_of(cls)}
    count = 0

    def check(value: Any, path: tuple[Key, ...], is_in_fault: bool) -> None:
        nonlocal count
        if isinstance(value, list):
            count += len(value) if path[-1] in BLOCKS or isinstance(path[-1], int) else 0
            if count > STEPS_MAX:
                raise Invalid(f"a file may have at most {STEPS_MAX:,} steps: use `repeat`", *path)
            for index, item in enumerate(value):
                check(item, (*path, index), is_in_fault)
        elif isinstance(value, Mapping) and "apiVersion" not in value:
            for key, item in value.items():
                if is_in_fault and key in NARROWING and item in ([], None):
                    advice = "name at least one, or leave out the field to select all"
                    raise Invalid(f"the list is empty: {advice}", *path, key)
                check(item, (*path, key), is_in_fault or key in faults)

    check(spec.get("steps"), ("spec", "steps"), False)
