"""The table of all faults, and their notation as steps, command lines and a JSON Schema.

>>> fault = parse_step({"kill": {"target": "raft-leader", "for": "5s"}})
>>> command_of(fault)
'k8slite chaos kill raft-leader --for 5s'

A fault is a class that declares a name, options, traits and an effect. Its scenario step, command,
schema and dashboard entry are derived from it. To add one, take `SlowDisk` as a model:

1. Put the class in `kinds`, and register it here.
2. Choose its `traits` from `lab/journal/traits.py`. Checks read these instead of the fault's name,
   for example to decide whether a restart was the fault's doing.
3. Add a typed method for the Python API to `methods.py`.
4. If no effect in `effects.py` fits, add one. mypy then shows each place that must implement or
   reject it.
5. For a new effect on pods (`pod_faults.py`), declare its requirements and evidence in
   `pod_traits.py`, and its mechanism in `lab/injection/processes/pods/mechanisms.py`. A fault that
   only edits files while its pods are down can skip this, as `kinds/corrupt.py` does.
6. Add it to a help group in `cli/chaos.py`, describe it in the manual, and run `make docs`.

`chaos matrix` picks it up, with the class attributes `matrix_options` and `limits_throughput`. For
`chaos search`, give it a `search_profile` with the next unused `order`. Unless you set
`is_fair=False`, the search then uses it by default. That changes the schedules of a seed, and the
identity by which a saved search is resumed (`identity_of` in `lab/tools/search/run.py`).
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from typing import Any, Final

from k8slite.grammar.fields import Invalid, Type, at, unknown
from k8slite.lab.base.table import Table
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.kinds import (
    calls,
    clocks,
    corrupt,
    disks,
    dns,
    leases,
    network,
    processes,
    stress,
)
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.options import loosely, options_of
from k8slite.lab.faults.scripted import StandIn
from k8slite.lab.faults.values import Fault
from k8slite.lab.targets.notation import TARGET, Target
from k8slite.lab.targets.pods import Pods

TARGETED: Final[tuple[type[Fault], ...]] = (
    processes.Kill, processes.Pause, processes.Restart, processes.PowerLoss,
    network.Partition, network.Drop, network.Delay, network.Bandwidth, network.Reset,
    dns.FailDns,
    leases.StallLeases,
    disks.SlowDisk, disks.HangDisk, disks.Fill, disks.LoseDisk, disks.PrepareDisks,
    corrupt.Corrupt,
    calls.IoError, calls.Trace,
    clocks.Skew,
    stress.Stress,
)  # fmt: skip
BUILT_IN: Final[tuple[type[Fault], ...]] = (*TARGETED, ChaosMesh, ApiFault)
_RESERVED: Final = (
    "apply delete heal parallel random repeat run sequence wait scripted "  # other steps
    "check list matrix operator report resume scenarios schema search "  # other commands
    ".help .hold .name .output"  # the flags of every fault's command
)
FAULTS: Final = Table(Fault, "k8slite.faults", lambda: BUILT_IN, _RESERVED.split())
"""Every fault by its kind. Each is a step, a command, a method of clusters and in the schema."""


def spellings_of(cls: type[Fault]) -> list[str]:
    """The accepted names of a fault: its kind, then its aliases, and each also in camel case."""
    words = [cls.kind, *cls.aliases]
    camel = [re.sub("-(.)", lambda match: match[1].upper(), word) for word in words]
    return list(dict.fromkeys([*words, *camel]))


def fault_class(word: object) -> type[Fault] | None:
    """The fault with this spelling, if there is one."""
    classes: list[type[Fault]] = [*FAULTS.values(), StandIn]
    return next((cls for cls in classes if word in spellings_of(cls)), None)


def help_of(cls: type[Fault]) -> str:
    """One sentence that says what a fault does."""
    return (cls.__doc__ or cls.kind).splitlines()[0]


def targets_of(fault: Fault) -> list[Target]:
    """List a fault's individual targets, including peers and group members."""
    return fault.targets()


# --- steps ---------------------------------------------------------------------------------------


def parse_step(step: object) -> Fault:
    """Parse a mapping with one key, such as `{"kill": {...}}`. Raises Invalid."""
    if not isinstance(step, Mapping) or len(step) != 1:
        raise Invalid("a fault is a mapping with one key, such as kill: {target: raft-leader}")
    ((word, body),) = step.items()
    return parse_fault(word, body)


def parse_fault(word: str, body: object) -> Fault:
    """Parse the key and value of a scenario step. A string value is the target.

    Raises Invalid, with a path that starts with `word`.
    """
    cls = fault_class(word)
    if cls is None:
        raise Invalid(unknown("fault", word, FAULTS))
    with at(word):
        fault: Fault = type_of(cls).read(body)
    return fault


def make_fault(word: str, **values: Any) -> Fault:
    """Build a fault from Python or command-line arguments, keyed by attribute name.

    Unlike in scenario files, a bare number is accepted as seconds. None selects the default. Raises
    Invalid.
    """
    options = {each.attribute: each for each in options_of(FAULTS[word])}
    for name in values.keys() - options.keys():
        raise Invalid(unknown("option", name, options), word)
    given = [(options[name], value) for name, value in values.items() if value is not None]
    return parse_fault(word, {each.key: loosely(each, value) for each, value in given})


def type_of(cls: type[Fault]) -> Type:
    """Return the parser, schema and serializer for this fault's scenario step."""

    def read(body: Any) -> Fault:
        fault = cls.read(body)
        if not fault.on_pods and any(isinstance(each, Pods) for each in fault.targets()):
            possible = [word for word, other in FAULTS.items() if other.on_pods]
            raise Invalid(f"cannot hit pods; these can: {', '.join(possible)}", "target")
        return fault

    return Type(read, {"description": help_of(cls), **cls.schema()}, _write)


def _write(fault: Fault) -> dict[str, Any]:
    return {each.key: each.type.write(value) for each, value in fault.given()}


def write_step(fault: Fault) -> dict[str, Any]:
    """Serialize a fault as a JSON-compatible step. This is the inverse of `parse_step`."""
    return {fault.kind: _write(fault)}


# --- command lines -------------------------------------------------------------------------------


def _word(written: Any) -> str:
    if isinstance(written, list) and all(isinstance(each, str) for each in written):
        return str(TARGET.read(written))
    return json.dumps(written) if isinstance(written, (dict, list)) else str(written)


def _arguments(fault: Fault) -> list[str]:
    words = [fault.kind]
    for each, value in fault.given():
        written = each.type.write(value)
        flag = each.flag
        if each.is_positional:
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
    return fault.label()
