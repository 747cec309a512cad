"""The faults that the page offers for a target, each with its command. Pure."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

import attrs
import yaml

from k8slite.grammar.fields import Invalid
from k8slite.lab.faults import vocabulary
from k8slite.lab.faults.options import options_of
from k8slite.lab.faults.values import Fault, Platform
from k8slite.lab.targets.notation import Named, Role, Target, parse_target

ANY_CLUSTER: Final = Platform("processes", store_members=3)


def offers(target: str, lasts: str, options: str, cluster: str) -> list[dict[str, Any]]:
    """List the faults that accept this target and these options, such as `by: 1s, jitter: 5ms`.

    Raises Invalid if there is none.
    """
    aimed = parse_target(target.strip())
    given = {**_options(options), "target": target.strip(), "for": lasts}
    found, problems = [], []
    for word, cls in vocabulary.FAULTS.items():
        if not (_suits(cls, aimed) and (cls.in_menu or _has_own_option(cls, given))):
            continue
        try:
            fault = vocabulary.parse_fault(word, {**cls.example, **given})
        except Invalid as problem:
            problems.append(problem)
            continue
        if reason := fault.why_not(ANY_CLUSTER):
            problems.append(Invalid(reason))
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


def _suits(cls: type[Fault], target: Target) -> bool:
    if "processes" in cls.unavailable or "target" not in attrs.fields_dict(cls):
        return False
    return not (cls.roles and isinstance(target, Named | Role)) or target.role in cls.roles


def _has_own_option(cls: type[Fault], given: Collection[str]) -> bool:
    return any(each.key in given for each in options_of(cls) if each.key not in ("target", "for"))


def _options(text: str) -> dict[str, Any]:
    try:
        options = yaml.safe_load(f"{{{text}}}")
    except (yaml.YAMLError, ValueError, RecursionError):
        options = None
    if not isinstance(options, dict) or None in options.values():
        raise Invalid("write options as in a scenario, such as `by: 200ms, peers: raftkv-2`")
    return options
