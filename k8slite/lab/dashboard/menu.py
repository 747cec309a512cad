"""The faults that the page offers for a target, each with its command. Pure."""

from __future__ import annotations

from typing import Any, Final

import yaml

from k8slite.lab.base.fields import Invalid
from k8slite.lab.faults import vocabulary
from k8slite.lab.targets.notation import Named, Role, Target, parse_target

__all__ = ["offers"]

OFFERED: Final[dict[str, dict[str, str]]] = {
    "kill": {},
    "pause": {},
    "restart": {},
    "partition": {},
    "drop": {},
    "delay": {},
    "bandwidth": {"rate": "100kbit"},
    "reset": {},
    "fail-dns": {},
    "slow-disk": {},
    "hang-disk": {},
    "fill": {},
    "skew": {"by": "30s"},
}
"""With values for the options that have no default. Losing a disk takes more than one click."""
_ON_DISKS: Final = {
    "slow-disk": ("raftkv", "control-plane"),
    "hang-disk": ("raftkv", "control-plane"),
    "fill": ("raftkv", "control-plane", "node"),
}


def offers(target: str, lasts: str, options: str, cluster: str) -> list[dict[str, Any]]:
    """List the faults that accept this target and these options, such as `by: 1s, jitter: 5ms`.

    Raises Invalid if there is none.
    """
    aimed = parse_target(target.strip())
    given = {**_options(options), "target": target.strip(), "for": lasts}
    found, problems = [], []
    for word, defaults in OFFERED.items():
        if not _has_disk(aimed, word):
            continue
        try:
            fault = vocabulary.parse_fault(word, {**defaults, **given})
        except Invalid as problem:
            problems.append(problem)
            continue
        found.append(
            {
                "word": word,
                "help": vocabulary.help_of(type(fault)),
                "step": vocabulary.write_step(fault),
                "command": vocabulary.command_of(fault, cluster),
            }
        )
    if not found:
        # A fault that knows the option says what is wrong with its value.
        raise min(problems, key=lambda p: ("unknown" in p.message, "did you" not in p.message))
    return found


def _has_disk(target: Target, word: str) -> bool:
    if word not in _ON_DISKS or not isinstance(target, Named | Role):
        return True
    return target.role in _ON_DISKS[word]


def _options(text: str) -> dict[str, Any]:
    try:
        options = yaml.safe_load(f"{{{text}}}")
    except (yaml.YAMLError, ValueError, RecursionError):
        options = None
    if not isinstance(options, dict) or None in options.values():
        raise Invalid("write options as in a scenario, such as `by: 200ms, peers: raftkv-2`")
    return options
