"""The targets of faults as values, and their notation.

A target says what to hit, such as `raft-leader`. `resolution.py` finds what that is at a moment.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.grammar.fields import NAME, Invalid, Type, at, shown, unknown
from k8slite.lab.targets.addresses import ENDPOINT, HOST
from k8slite.lab.targets.apps import OTHER_SELECTIONS, SELECTIONS, AppPods
from k8slite.lab.targets.pods import PODS, Pods, parse_pods

CONTROL_ROLES: Final = ("raftkv", "apiserver", "scheduler", "controller-manager")
_ELECTED: Final = ("raftkv", "scheduler", "controller-manager", "control-plane")
_ROLES: Final = (*CONTROL_ROLES, "control-plane", "node", "kubelet", "proxy", "fleet")
_BY_ELECTION: Final = ("leader", "follower", "followers")
_BY_NUMBER: Final = ("any", "all", "minority", "majority", "running")

TARGET_FORMS: Final = {
    "raftkv": {
        "raftkv-1, raft-leader": "a store member, by its number or its role",
        "raft-follower, raft-followers": "one member that does not lead, or all of them",
    },
    "apiserver": {"apiserver-2": "an API server"},
    "scheduler": {"scheduler-1, scheduler-leader": "a scheduler; also -follower and -followers"},
    "controller-manager": {
        "controller-manager-leader": "a controller manager; also -1, -follower and -followers"
    },
    "kubelet": {"kubelet-1, proxy-1": "a part of a node; fleet-1 runs the fake nodes"},
    "control-plane": {
        "control-plane-1": "its store member, API server, scheduler and controller manager",
        "control-plane-leader": "that of the store's leader; also -follower and -followers",
    },
    "node": {
        "node-1": "its kubelet, proxy and pods",
        "kind-worker, host:big": "the same, for a node with a custom name",
        "holder:endpoint, holder:10.0.0.9": "the node that holds a virtual address",
    },
    "zone": {"zone:local-a": "the nodes and control planes of a zone"},
    "pods": {
        "pod:default/web-0": "a pod",
        "pods:default/app=web": "pods by label; add :1 or :50% to pick some at random",
        "lease:default/my-operator": "the holder of a Lease",
    },
}
"""Examples of targets with their meanings, grouped by what they hit."""


def describe_targets(forms: Sequence[str]) -> str:
    """Write the help for these keys of TARGET_FORMS."""
    lines = [
        "A TARGET is one of these, or several joined by commas (by + if one selects by label):"
    ]
    for form in forms:
        lines += [f"  {text:<35}{meaning}" for text, meaning in TARGET_FORMS[form].items()]
    if any(form in _ROLES for form in forms):
        lines.append(
            "Instead of a number, write -any for one at random, -all, -running, -minority or "
            "-majority."
        )
    return "\n".join(lines) + "\n"


TARGETS_HELP: Final = f"""\
{describe_targets(list(TARGET_FORMS))}
In a scenario that declares an application in `apps`, a TARGET can also be:
  leader:redis, followers:redis      pods by role; also follower:redis, any:redis and app:redis
  minority:redis, majority:redis     a minority with the leader, or a majority without it
  node-of:redis, zone-of:redis       a node that runs its pods, or all nodes of such a zone
  leader-node:redis                  the node that runs its leader
  hit:cut                            the pods affected by the step named `cut`
"""


@attrs.frozen
class Named:
    """A component, a node or a control plane by its number: `raftkv-1`, `node-2`."""

    role: str
    number: int

    def __str__(self) -> str:
        return f"{self.role}-{self.number}"


@attrs.frozen
class Role:
    """Members of a role that are chosen when the fault begins: `raft-leader`, `node-any`.

    `which` is leader, follower, followers, any, all, running, minority or majority. A minority
    includes the leader, and a majority leaves it out. A control plane leads if its store member
    does, and runs if that member runs.
    """

    role: str
    which: str

    def __str__(self) -> str:
        return f"{'raft' if self.role == 'raftkv' else self.role}-{self.which}"


@attrs.frozen
class Holder(Role):
    """The node that answers ARP for an address: `holder:10.89.0.200` or `holder:endpoint`.

    With another role, it is that component of the endpoint's holder: `apiserver-holder`.
    """

    which: str = "holder"
    address: str = ENDPOINT

    def __str__(self) -> str:
        return f"holder:{self.address}" if self.role == "node" else super().__str__()


@attrs.frozen
class Zone:
    """The nodes and control planes of a zone: `zone:local-a`, or `zone:a` for short."""

    name: str

    def __str__(self) -> str:
        return f"zone:{self.name}"


@attrs.frozen
class LeaseHolder:
    """The component, pod or simulated program that holds a Lease: `lease:default/my-operator`."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return f"lease:{self.namespace}/{self.name}"


@attrs.frozen
class Host:
    """A host of a simulation that runs a program of the user: `host:operator`."""

    name: str

    def __str__(self) -> str:
        return f"host:{self.name}"


@attrs.frozen
class Several:
    """All of several targets: a list in files, and joined by commas in text."""

    targets: tuple[Target, ...]

    def __str__(self) -> str:
        has_commas = any(isinstance(each, Pods) for each in self.targets)
        return ("+" if has_commas else ",").join(map(str, self.targets))


Target = Named | Role | Zone | LeaseHolder | Host | Pods | Several
TargetLike = Target | str | Mapping[str, Any] | Sequence[Target | str]
"""What Python methods accept as a target."""


def parts_of(target: Target | None) -> Iterator[Target]:
    """The target itself, or each of several."""
    if isinstance(target, Several):
        for each in target.targets:
            yield from parts_of(each)
    elif target is not None:
        yield target


def parse_target(value: object) -> Target:
    """Parse text, a list of targets, or `{pods: {...}}`. Raises ValueError."""
    if isinstance(value, Target):
        return value
    if isinstance(value, str) and value.startswith(("{", "[")):
        value = _from_json(value)  # as `command_of` writes a target that has no short form
    if isinstance(value, Mapping) and list(value) == ["pods"]:
        with at("pods"):
            pods: Pods = PODS.read(value["pods"])
        return pods
    if isinstance(value, str):
        # Commas are part of label selectors, so only a plus sign can join those.
        texts = re.split(r"\+" if "pods:" in value else "[+,]", value)
        parts = [_parse_text(text.strip()) for text in texts]
    elif isinstance(value, (list, tuple)) and value:
        parts = [part for each in value for part in parts_of(parse_target(each))]
    else:
        raise Invalid(f"must be a target such as raft-leader or node-1, not {shown(value)}")
    return parts[0] if len(parts) == 1 else Several(tuple(parts))


def write_target(target: Target) -> Any:
    """The form of a target in a scenario, which `parse_target` reads."""
    if isinstance(target, Several):
        return [write_target(each) for each in target.targets]
    return target.written() if isinstance(target, Pods) else str(target)


def _from_json(text: str) -> object:
    try:
        return json.loads(text)
    except ValueError as error:
        raise Invalid(f"{text!r} is neither a target nor JSON: {error}") from None


def _parse_text(text: str) -> Target:
    prefix, colon, rest = text.partition(":")
    if colon:
        return _parse_prefixed(prefix, rest)
    role, _, which = text.rpartition("-")
    role = "raftkv" if role == "raft" else role
    if role in _ROLES and re.fullmatch("[1-9][0-9]{0,8}", which):
        return Named(role, int(which))
    if role in _ROLES and which == "holder":
        return Holder(role)
    if role in _ROLES and (which in _BY_NUMBER or (role in _ELECTED and which in _BY_ELECTION)):
        return Role(role, which)
    if re.fullmatch(r"[-.a-z0-9]+-(worker|control-plane)[0-9]*", text):  # as kind names nodes
        return Host(text)
    if "/" in text or "=" in text:
        raise Invalid(
            f"unknown target {text!r}: select pods by label or by name, as in "
            "pods:default/app=web or pod:default/web-0"
        )
    digits = re.search("[1-9][0-9]{0,8}$", text)
    number = int(digits[0]) if digits else 1
    known = [str(Role(role, which)) for role in _ELECTED for which in _BY_ELECTION[:2]]
    known += [str(Named(role, number)) for role in _ROLES[:-1]]
    if role in _ROLES and which not in _BY_ELECTION:
        known += [str(Role(role, which)) for which in _BY_NUMBER]
    raise Invalid(unknown("target", text, known))


def _parse_prefixed(prefix: str, rest: str) -> Target:
    if prefix in ("pod", "pods"):
        return parse_pods(f"{prefix}:{rest}")
    if prefix in (*SELECTIONS, *OTHER_SELECTIONS):
        return AppPods(which=prefix, app=NAME.read(rest))
    if prefix == "holder":
        return Holder("node", address=HOST.read(rest))
    if prefix not in ("zone", "lease", "host"):
        words = ("pod", "pods", "lease", "zone", "host", "holder", *SELECTIONS, *OTHER_SELECTIONS)
        known = [f"{word}:" for word in words]
        raise Invalid(unknown("kind of target", f"{prefix}:", known))
    namespace, slash, name = rest.rpartition("/")
    if not name or (slash and (prefix != "lease" or not re.fullmatch("[-a-z0-9]+", namespace))):
        form = "NAMESPACE/NAME" if prefix == "lease" else "NAME"
        raise Invalid(f"'{prefix}:{rest}' is not a target: write {prefix}:{form}")
    if prefix == "lease":
        return LeaseHolder(namespace or "default", name)
    return Zone(name) if prefix == "zone" else Host(name)


_ONE: Final = [
    {"type": "string", "examples": ["raft-leader", "node-1", "pods:default/app=web"]},
    {
        "type": "object",
        "required": ["pods"],
        "additionalProperties": False,
        "properties": {"pods": PODS.schema},
    },
]
TARGET: Final = Type(
    parse_target,
    {"anyOf": [*_ONE, {"type": "array", "minItems": 1, "items": {"anyOf": _ONE}}]},
    write_target,
)
"""The type of an option that is a target, such as `raft-leader`."""


def held_address(target: Target) -> str:
    """Return the address whose holder a target needs, or ""."""
    if isinstance(target, Holder):
        return target.address
    return target.holder if isinstance(target, Pods) else ""


def is_node(target: Target) -> bool:
    """Return whether a target names whole nodes."""
    is_numbered = isinstance(target, Named | Role) and target.role == "node"
    return is_numbered or isinstance(target, Host)
