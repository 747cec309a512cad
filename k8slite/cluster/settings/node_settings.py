"""Per-node settings from a cluster's config file, such as the name and labels (pure)."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from k8slite.api.values import names, quantity
from k8slite.cluster.settings.option_types import PATH, PORTS, SCALAR, pairs
from k8slite.cluster.settings.ports import parse_port
from k8slite.grammar.fields import (
    BOOLEAN,
    PERCENT,
    TEXT,
    Invalid,
    Type,
    choice,
    list_of,
    matching,
    option,
    record,
    shown,
    unknown,
)

EFFECTS: Final = ("NoSchedule", "PreferNoSchedule", "NoExecute")
RESOURCES: Final = ("cpu", "memory", "ephemeral-storage", "pods", "hugepages-2Mi", "hugepages-1Gi")
SIGNALS: Final = ("memory.available", "nodefs.available", "nodefs.inodesFree", "pid.available")
ZONE: Final = "topology.kubernetes.io/zone"


def _checked(check: Callable[[str], list[str]]) -> Type:
    def read(value: Any) -> str:
        text: str = SCALAR.read(value)
        if problems := check(text):
            raise Invalid(f"{shown(text)} is not valid: {problems[0]}")
        return text

    return Type(read, SCALAR.schema)


_KEY: Final = _checked(names.check_qualified_name)
_VALUE: Final = _checked(names.check_label_value)


def taint_of(text: str) -> dict[str, str]:
    """A taint as the API has it, from KEY[=VALUE]:EFFECT. Raises Invalid."""
    pair, colon, effect = text.rpartition(":")
    if not colon:
        raise Invalid(f"must be KEY[=VALUE]:EFFECT, such as gpu=yes:NoSchedule, not {shown(text)}")
    if effect not in EFFECTS:
        raise Invalid(unknown("effect", effect, EFFECTS))
    key, _, value = pair.partition("=")
    valued = {"value": _VALUE.read(value)} if value else {}
    return {"key": _KEY.read(key), **valued, "effect": effect}


def _read_taint(value: Any) -> str:
    if isinstance(value, Mapping) and {"key", "effect"} <= {*value} <= {"key", "value", "effect"}:
        value = f"{value['key']}={SCALAR.read(value.get('value'))}:{value['effect']}"
    text: str = TEXT.read(value)
    taint_of(text)
    return text.replace("=:", ":")


def _read_resource(name: Any) -> str:
    if name not in RESOURCES and "/" not in name:
        raise Invalid(f"{unknown('resource', name, RESOURCES)}, or one like example.com/gpu")
    return str(_KEY.read(name))


def _read_quantity(value: Any) -> str:
    text = str(value) if type(value) is float else SCALAR.read(value)
    if not re.match(r"[.0-9]", text):
        raise Invalid(f"must be a quantity such as 4, 500m or 8Gi, not {shown(value)}")
    return quantity.canonical(text)


def _read_threshold(value: Any) -> str:
    is_share = str(value).endswith("%")
    return str(PERCENT.write(PERCENT.read(value))) if is_share else _read_quantity(value)


def _read_node_path(value: Any) -> str:
    if not TEXT.read(value).startswith("/") or not value.strip("/"):
        raise Invalid(f"must be an absolute path below /, not {shown(value)}")
    return posixpath.normpath("/" + str(value).lstrip("/"))


@attrs.frozen(kw_only=True)
class Mount:
    """A directory or file of the machine that the node's `hostPath` volumes find elsewhere."""

    host_path: str = option(PATH, "where it is on the machine")
    node_path: str = option(Type(_read_node_path, TEXT.schema), "where it is on the node")
    read_only: bool = option(BOOLEAN, "whether pods can only read it (default: false)", False)
    create: bool = option(BOOLEAN, "create a directory if it is missing (default: false)", False)


@attrs.frozen(kw_only=True)
class NodeSettings:
    """One node. All fields are optional."""

    name: str = option(
        matching(r"[a-z0-9]([-.a-z0-9]{0,61}[a-z0-9])?", "a host name of at most 63 characters"),
        "the name of its Node (default: node-1, node-2, ...)",
        "",
    )
    labels: tuple[tuple[str, str], ...] = option(pairs(_KEY, _VALUE), "its labels", ())
    taints: tuple[str, ...] = option(
        list_of(Type(_read_taint, {"type": ["string", "object"]})), "each KEY[=VALUE]:EFFECT", ()
    )
    zone: str = option(_VALUE, "its zone (default: local-a, local-b, ... by `zones`)", "")
    capacity: tuple[tuple[str, str], ...] = option(
        pairs(Type(_read_resource, {}), Type(_read_quantity, {"type": ["string", "number"]})),
        "what it offers to the scheduler, such as cpu: 4 (default: what the machine has)",
        (),
    )
    eviction_hard: tuple[tuple[str, str], ...] = option(
        pairs(choice(*SIGNALS), Type(_read_threshold, {"type": ["string", "number"]})),
        "how little may be free before it evicts pods, such as nodefs.available: 0%",
        (),
    )
    publish: str = option(PORTS, "ports of the machine that lead to this node only", "")
    mounts: tuple[Mount, ...] = option(list_of(record(Mount)), "directories of the machine", ())

    def __attrs_post_init__(self) -> None:
        kinds = [(taint["key"], taint["effect"]) for taint in self.api_taints]
        for index, kind in enumerate(kinds):
            if kind in kinds[:index]:
                raise Invalid(f"two taints are {':'.join(kind)}", "taints", index)
        if any(parse_port(each).service for each in filter(None, self.publish.split(","))):
            raise Invalid("a Service belongs to no node: use the cluster's `publish`", "publish")
        if self.zone and dict(self.labels).get(ZONE, self.zone) != self.zone:
            raise Invalid(f"the label {ZONE} names another zone", "zone")

    @property
    def all_labels(self) -> dict[str, str]:
        """The node's labels, including its zone label."""
        return {**dict(self.labels), **({ZONE: self.zone} if self.zone else {})}

    @property
    def api_taints(self) -> list[dict[str, str]]:
        return [taint_of(each) for each in self.taints]

    def to_json(self) -> dict[str, Any]:
        return dict(NODE.write(self))

    def on_machine(self, path: str) -> str:
        """Translate a node path to a host path, or return "" if no mount covers it."""
        for mount in sorted(self.mounts, key=lambda each: -len(each.node_path)):
            if f"{path}/".startswith(f"{mount.node_path}/"):
                return mount.host_path + path.removeprefix(mount.node_path)
        return ""


NODE: Final = record(NodeSettings)
