"""The table of all faults, and their notation as steps, command lines and a JSON Schema.

>>> fault = parse_step({"kill": {"target": "raft-leader", "for": "5s"}})
>>> command_of(fault)
'k8slite chaos kill raft-leader --for 5s'
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from typing import Any, Final

import attrs

from k8slite.lab.base.fields import Invalid, Type, at, record, unknown
from k8slite.lab.faults import values as faults
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.mesh import MESH, ChaosMesh
from k8slite.lab.faults.options import Option, loosely, options_of
from k8slite.lab.faults.values import Delay, FailDns, Fault, TargetedFault
from k8slite.lab.targets.notation import TARGET, LeaseHolder, Pods, Target, parts_of

__all__ = [
    "FAULTS", "POSITIONAL", "command_of", "describe", "fault_class", "flag_of", "help_of",
    "make_fault", "parse_fault", "parse_step", "schema_of", "spellings_of", "targets_of",
    "type_of", "write_step",
]  # fmt: skip

FAULTS: Final[dict[str, type[Fault]]] = {
    cls.kind: cls for cls in (*faults.ALL, ChaosMesh, ApiFault)
}
"""Every fault by its word. A class that is listed here is a step, a command and in the schema."""

POSITIONAL: Final = ("target", "peers", "fault", "identity")
"""The options that are arguments on the command line. All others are flags."""


def spellings_of(cls: type[Fault]) -> list[str]:
    """The words for a fault: its own first, then its aliases, and each also in camel case."""
    words = [cls.kind, *cls.aliases]
    camel = [re.sub("-(.)", lambda match: match[1].upper(), word) for word in words]
    return list(dict.fromkeys([*words, *camel]))


def fault_class(word: object) -> type[Fault] | None:
    """The fault with this spelling, if there is one."""
    return next((cls for cls in FAULTS.values() if word in spellings_of(cls)), None)


def help_of(cls: type[Fault]) -> str:
    """One sentence that says what a fault does."""
    return (cls.__doc__ or cls.kind).splitlines()[0]


def targets_of(fault: Fault) -> list[Target]:
    """All single targets that a fault mentions, also as peers or in groups."""
    groups = getattr(fault, "groups", ())
    ends = groups or (getattr(fault, "target", None), getattr(fault, "peers", None))
    return [part for end in ends for part in parts_of(end)]


# --- steps ---------------------------------------------------------------------------------------


def parse_step(step: object) -> Fault:
    """Parse a mapping with one key, such as `{"kill": {...}}`. Raises Invalid."""
    if not isinstance(step, Mapping) or len(step) != 1:
        raise Invalid("a fault is a mapping with one key, such as kill: {target: raft-leader}")
    ((word, body),) = step.items()
    return parse_fault(word, body)


def parse_fault(word: str, body: object) -> Fault:
    """Parse the key and the value of a step. A text as the value is the target. Raises
    Invalid, whose path begins with `word`.
    """
    cls = fault_class(word)
    if cls is None:
        raise Invalid(unknown("fault", word, FAULTS))
    with at(word):
        fault: Fault = type_of(cls).read(body)
    return fault


def make_fault(word: str, **values: Any) -> Fault:
    """Make a fault from arguments of Python or the command line, by the names of its attributes.

    Unlike in files, a number is a time in seconds. None is the default. Raises Invalid.
    """
    options = {each.attribute: each for each in options_of(FAULTS[word])}
    for name in values.keys() - options.keys():
        raise Invalid(unknown("option", name, options), word)
    given = [(options[name], value) for name, value in values.items() if value is not None]
    return parse_fault(word, {each.key: loosely(each, value) for each, value in given})


def type_of(cls: type[Fault]) -> Type:
    """How the value of a step with this fault is read, described and written."""
    fields = record(cls, short="target" if issubclass(cls, TargetedFault) else "")

    def read(body: Any) -> Fault:
        is_manifest = cls is ChaosMesh and not (isinstance(body, Mapping) and "manifest" in body)
        fault: Fault = (MESH if is_manifest else fields).read(body)
        if isinstance(fault, Delay) and not (isinstance(body, Mapping) and "direction" in body):
            fault = attrs.evolve(fault, direction=_default_direction(fault))
        ends = {"target", "groups", "shape"}
        if (
            cls is faults.Partition
            and isinstance(body or {}, Mapping)
            and ends.isdisjoint(body or {})
        ):
            raise Invalid("needs a target, groups or a shape")
        _check_pods(fault)
        return fault

    def write(fault: Fault) -> dict[str, Any]:
        return {each.key: each.type.write(value) for each, value in _given(fault)}

    schema = {"anyOf": [MESH.schema, fields.schema]} if cls is ChaosMesh else fields.schema
    return Type(read, {"description": help_of(cls), **schema}, write)


def _default_direction(delay: Delay) -> str:
    """As with netem, only what pods send is delayed."""
    return "to" if all(isinstance(part, Pods) for part in parts_of(delay.target)) else "both"


def _check_pods(fault: Fault) -> None:
    if not isinstance(fault, TargetedFault):
        return
    targets = targets_of(fault)
    if not fault.on_pods and any(isinstance(each, Pods) for each in targets):
        possible = [word for word, cls in FAULTS.items() if getattr(cls, "on_pods", False)]
        raise Invalid(f"cannot hit pods; these can: {', '.join(possible)}", "target")
    if isinstance(fault, FailDns) and not all(isinstance(t, Pods | LeaseHolder) for t in targets):
        raise Invalid("only pods use DNS: write pods:NAMESPACE/KEY=VALUE", "target")


def _given(fault: Fault) -> list[tuple[Option, Any]]:
    """The options of a fault that must be written down, with their values."""
    values = [(each, getattr(fault, each.attribute)) for each in options_of(type(fault))]
    is_divided = getattr(fault, "groups", None) or getattr(fault, "shape", None)
    defaults = {"direction": _default_direction(fault)} if isinstance(fault, Delay) else {}
    return [
        (each, value)
        for each, value in values
        if value != defaults.get(each.key, each.default)
        or (each.key == "target" and value and not is_divided)
    ]


def write_step(fault: Fault) -> dict[str, Any]:
    """The step that `parse_step` reads as this fault. It has only what JSON can hold."""
    return {fault.kind: type_of(type(fault)).write(fault)}


def schema_of(cls: type[Fault]) -> Mapping[str, Any]:
    """The JSON Schema of the value of a step with this fault."""
    return type_of(cls).schema


# --- command lines -------------------------------------------------------------------------------


def flag_of(option: Option) -> str:
    """The flag of an option, such as `--for`."""
    # --group is repeated for each group, and --name is the cluster's.
    key = {"groups": "group", "names": "dns-name"}.get(option.key, option.key)
    return "--" + re.sub("[A-Z]", lambda match: f"-{match[0].lower()}", key)


def _word(written: Any) -> str:
    if isinstance(written, list) and all(isinstance(each, str) for each in written):
        return str(TARGET.read(written))
    return json.dumps(written) if isinstance(written, (dict, list)) else str(written)


def _arguments(fault: Fault) -> list[str]:
    words = [fault.kind]
    for each, value in _given(fault):
        written, flag = each.type.write(value), flag_of(each)
        if each.key in POSITIONAL:
            words.append(_word(written))
        elif isinstance(written, bool):
            words.append(flag if written else f"--no-{flag[2:]}")
        else:
            for word in map(_word, written if each.is_list else [written]):
                words += [f"{flag}={word}"] if word.startswith("-") else [flag, word]
    return words


def command_of(fault: Fault, cluster: str = "") -> str:
    """The shell command that injects a fault, into the cluster with this name if one is given."""
    name = ["--name", cluster] if cluster else []
    return shlex.join(["k8slite", "chaos", *_arguments(fault), *name])


def describe(fault: Fault) -> str:
    """A short label, such as `delay raftkv-1 by 50ms for 5s`."""
    words = [fault.kind]
    for each, value in _given(fault):
        written = each.type.write(value)
        if each.key == "groups":
            words.append(" | ".join(map(str, value)))
        elif each.key in ("target", "fault", "identity"):
            words.append(str(value))
        elif each.key == "manifest":
            words = [value.name]
        elif each.key == "peers":
            words.append(f"{'from' if fault.kind == 'partition' else 'with'} {value}")
        else:
            text = ",".join(map(str, written)) if isinstance(written, list) else written
            words.append(each.key if written is True else f"{each.key} {text}")
    return " ".join(words)
