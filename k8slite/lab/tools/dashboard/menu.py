"""The faults that the page offers for a target, each with its command. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import attrs
import yaml

from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.faults import vocabulary
from k8slite.lab.faults.options import options_of
from k8slite.lab.faults.values import Fault, Platform
from k8slite.lab.targets.notation import Named, Role, Target, parse_target

ANY_CLUSTER: Final = Platform("processes", store_members=3)


def offers(target: str, lasts: str, options: str, cluster: str) -> list[dict[str, Any]]:
    """List the faults that accept this target and these options, such as `by: 1s, jitter: 5ms`.

    A `for` among the options replaces `lasts`. Raises Invalid if there is no such fault.
    """
    aimed = parse_target(target.strip())
    typed = _options(options)
    given = {"for": lasts, **typed, "target": target.strip()}
    suitable = {
        word: _keys(cls)
        for word, cls in vocabulary.FAULTS.items()
        if _suits(cls, aimed) and (cls.in_menu or typed.keys() & _own(_keys(cls)))
    }
    found = []
    problems = []
    for word in _accepting(suitable, typed):
        try:
            fault = vocabulary.parse_fault(word, {**vocabulary.FAULTS[word].example, **given})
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
                "options": list(typed),
            }
        )
    if not found:
        # A wrong value says more than that some other fault cannot hit this target.
        raise min(problems, key=lambda problem: typed.keys().isdisjoint(problem.path))
    return found


def _accepting(faults: Mapping[str, Sequence[str]], typed: Collection[str]) -> list[str]:
    """Select the faults that have all typed options. Raises Invalid if there is none."""
    lacking = {word: [key for key in typed if key not in keys] for word, keys in faults.items()}
    fewest = min(map(len, lacking.values()))
    closest = [word for word in faults if len(lacking[word]) == fewest]
    if not fewest:
        return closest
    choices = {word: _own(faults[word]) for word in closest}
    strangers = [key for key in typed if all(key not in keys for keys in faults.values())]
    if not strangers:
        listed = "; ".join(f"{word} has {', '.join(keys)}" for word, keys in choices.items())
        raise Invalid(f"no fault has {' and '.join(map(repr, typed))} together: {listed}")
    valid = dict.fromkeys(key for keys in choices.values() for key in keys)
    raise Invalid(unknown("option", strangers[0], [*valid, "for"]))


def _suits(cls: type[Fault], target: Target) -> bool:
    if "processes" in cls.unavailable or "target" not in attrs.fields_dict(cls):
        return False
    return not (cls.roles and isinstance(target, Named | Role)) or target.role in cls.roles


def _keys(cls: type[Fault]) -> list[str]:
    return [each.key for each in options_of(cls)]


def _own(keys: Sequence[str]) -> list[str]:
    """Leave out the options that all faults have."""
    return [key for key in keys if key not in ("target", "for")]


def _options(text: str) -> dict[str, Any]:
    try:
        options = yaml.safe_load(f"{{{text}}}")
    except (yaml.YAMLError, ValueError, RecursionError):
        options = None
    if not isinstance(options, dict) or None in options.values():
        raise Invalid("write options as in a scenario, such as `by: 200ms, peers: raftkv-2`")
    if "target" in options:
        raise Invalid("enter the target in the Target field, not among the options")
    return options
