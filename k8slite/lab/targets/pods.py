"""Pods as a target of faults, and their selection from the pods of a cluster."""

from __future__ import annotations

import math
import random
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs

from k8slite.api import kinds
from k8slite.api.meta import Obj
from k8slite.api.selectors import check_fields, parse_fields, parse_labels
from k8slite.api.status import ApiError
from k8slite.api.values.names import check_dns_label, check_dns_subdomain
from k8slite.grammar.fields import (
    BOOLEAN,
    TEXT,
    Invalid,
    Type,
    choice,
    integer,
    list_of,
    option,
    record,
    shown,
)
from k8slite.lab.targets.addresses import HOST

_PHASES: Final = ("Pending", "Running", "Succeeded", "Failed", "Unknown")
PHASES: Final = list_of(choice(*_PHASES, *(f"!{phase}" for phase in _PHASES)))
"""Conditions for a pod's phase. A leading "!" excludes the phase."""
_TEXTS: Final = list_of(TEXT)
_NUMBER: Final = r"[0-9]+(\.[0-9]+)?"


def _read_percentage(value: Any) -> float:
    if not re.fullmatch(f"-?{_NUMBER}(e-[0-9]+)? ?%?", str(value)):
        raise Invalid(f"must be a percentage such as 20, not {shown(value)}")
    percent = float(str(value).removesuffix("%"))
    if not 0 < percent <= 100:
        raise Invalid("must be above 0 and at most 100")
    return percent


PERCENTAGE: Final = Type(
    _read_percentage,
    {
        "type": ["number", "string"],
        "exclusiveMinimum": 0,
        "maximum": 100,
        "pattern": f"^{_NUMBER} ?%?$",
    },
    lambda percent: int(percent) if percent == int(percent) else percent,
)
"""A number above 0 and up to 100, for a key that says "percent". It may have the sign as well."""


@attrs.frozen(kw_only=True)
class Pods:
    """The pods that meet all conditions, or some of them.

    As text: `pod:default/web-0`, `pods:default/app=web`, `pods:*/app=web` for all namespaces, and
    with `:2` or `:50%` at the end for some of them. Other conditions need the form of a mapping.
    """

    namespaces: tuple[str, ...] = option(_TEXTS, "their namespaces (default: all)", ())
    labels: str = option(TEXT, "a label selector", "")
    names: tuple[str, ...] = option(_TEXTS, "pods as NAMESPACE/NAME", ())
    nodes: tuple[str, ...] = option(_TEXTS, "the nodes on which they run", ())
    node_labels: str = option(TEXT, "a label selector for further nodes", "")
    annotations: str = option(TEXT, "a selector for their annotations", "")
    fields: str = option(TEXT, "a field selector", "")
    phases: tuple[str, ...] = option(PHASES, "their phases; a leading ! excludes one", ())
    count: int | None = option(integer(1, 1_000_000), "draw this many of them", None)
    percent: float | None = option(PERCENTAGE, "draw this share of them, rounded up", None)
    max_percent: float | None = option(PERCENTAGE, "draw a random share up to this", None)
    follow: bool = option(BOOLEAN, "include pods that start later", True)
    holder: str = option(HOST, "only those on the node that holds this address, or `endpoint`", "")

    def __attrs_post_init__(self) -> None:
        for selector in (self.labels, self.node_labels, self.annotations):
            try:
                parse_labels(selector)
            except ValueError as error:
                raise Invalid(f"{selector!r} is not a label selector: {error}") from None
        try:
            check_fields(kinds.PODS, parse_fields(self.fields))
        except (ValueError, ApiError) as error:
            raise Invalid(f"{self.fields!r} is not a field selector: {error}") from None
        if self.holder and (self.nodes or self.node_labels):
            raise Invalid("already selects a node: leave out `nodes` and `nodeLabels`", "holder")
        if (self.count, self.percent, self.max_percent).count(None) < 2:
            raise Invalid("give either a count or a percentage of pods, not both")

    @property
    def follows(self) -> bool:
        """Whether pods that start later are affected too. A drawn sample stays as it is."""
        return self.follow and not (self.count or self.percent or self.max_percent)

    def matches(self, pod: PodInfo) -> bool:
        """Whether a pod meets the conditions."""
        annotations = pod.obj.get("metadata", {}).get("annotations")
        return (
            (not self.namespaces or pod.namespace in self.namespaces)
            and (not self.names or pod.key in self.names)
            and self._allows_node(pod)
            and parse_labels(self.labels).matches(pod.labels)
            and parse_labels(self.annotations).matches(annotations)
            and parse_fields(self.fields).matches(pod.obj)
            and self._allows_phase(pod.obj.get("status", {}).get("phase", ""))
        )

    def _allows_node(self, pod: PodInfo) -> bool:
        if self.node_labels and parse_labels(self.node_labels).matches(pod.node_labels):
            return True
        return pod.node in self.nodes or not (self.nodes or self.node_labels or self.holder)

    def _allows_phase(self, phase: str) -> bool:
        wanted = [each for each in self.phases if not each.startswith("!")]
        return f"!{phase}" not in self.phases and (not wanted or phase in wanted)

    def written(self) -> str | dict[str, Any]:
        """Return the target in scenario notation: a string if possible, or else a mapping."""
        if len(self.names) == 1 and self == Pods(names=self.names):
            return f"pod:{self.names[0]}"
        share = f":{self.count}" if self.count else f":{self.percent:g}%" if self.percent else ""
        text = f"pods:{self.namespaces[0] if self.namespaces else '*'}/{self.labels}{share}"
        if parse_pods(text) == self:
            return text
        return {"pods": PODS.write(self)}

    def __str__(self) -> str:
        written = self.written()
        if isinstance(written, str):
            return written
        return f"pods({', '.join(f'{key}={value}' for key, value in written['pods'].items())})"


PODS: Final = record(Pods)
"""The value of `{pods: {...}}`."""


@attrs.frozen
class PodInfo:
    """The attributes of a pod that are needed to match it against a target."""

    namespace: str
    name: str
    node: str = ""
    labels: Mapping[str, str] = attrs.field(factory=dict, hash=False)
    node_labels: Mapping[str, str] = attrs.field(factory=dict, eq=False)
    obj: Obj = attrs.field(factory=dict, eq=False, repr=False)
    """The Pod object, for the conditions on annotations, fields and phases."""

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    @property
    def uid(self) -> str:
        """The ID that distinguishes this pod from a replacement with the same name."""
        return self.obj.get("metadata", {}).get("uid") or self.key

    @property
    def ip(self) -> str:
        """The pod's IP address, or "" if it has none yet."""
        ip: str = self.obj.get("status", {}).get("podIP", "")
        return ip

    @property
    def running(self) -> bool:
        """Whether it has started, and is not being deleted."""
        return self.is_active and self.obj.get("status", {}).get("phase") == "Running"

    @property
    def has_ended(self) -> bool:
        return self.obj.get("status", {}).get("phase") in ("Succeeded", "Failed")

    @property
    def is_active(self) -> bool:
        """Whether it has a node, and has neither ended nor been deleted."""
        is_deleted = self.obj.get("metadata", {}).get("deletionTimestamp")
        return bool(self.node) and not self.has_ended and not is_deleted

    @classmethod
    def of(cls, pods: Iterable[Obj], nodes: Iterable[Obj] = ()) -> list[PodInfo]:
        """The information about Pod objects. Only selectors for node labels need the nodes."""
        labels = {node["metadata"]["name"]: node["metadata"].get("labels") for node in nodes}
        found = []
        for pod in pods:
            meta = pod["metadata"]
            node = pod.get("spec", {}).get("nodeName", "")
            own = meta.get("labels") or {}
            of_node = labels.get(node) or {}
            found.append(cls(meta["namespace"], meta["name"], node, own, of_node, pod))
        return found

    @classmethod
    def all_of(cls, pods: Iterable[Obj], nodes: Iterable[Obj] = ()) -> tuple[PodInfo, ...]:
        """The Pod objects among `pods` that a fault can hit."""
        return tuple(pod for pod in cls.of(pods, nodes) if pod.is_active)


def parse_pods(text: str) -> Pods:
    """Parse a target that begins with `pod:` or `pods:`. Raises ValueError."""
    prefix, _, rest = text.partition(":")
    namespace, slash, selector = rest.partition("/")
    if not slash or (namespace != "*" and check_dns_label(namespace)):
        namespace, selector = "default", rest  # a label's key may contain a slash too
    if prefix == "pod":
        if namespace == "*" or check_dns_subdomain(selector):
            raise Invalid(
                f"{text!r} names no pod: write pod:NAMESPACE/NAME or pods:NAMESPACE/KEY=VALUE"
            )
        return Pods(names=(f"{namespace}/{selector}",))
    selector, _, share = selector.partition(":")
    if not (slash or selector) or not re.fullmatch(r"([1-9][0-9]*|[0-9.]+%)?", share):
        raise Invalid(
            f"{text!r} selects no pods: write pods:NAMESPACE/KEY=VALUE, optionally with :2 or :50%"
        )
    return Pods(
        namespaces=() if namespace == "*" else (namespace,),
        labels=selector,
        count=int(share) if share.isdigit() else None,
        percent=PERCENTAGE.read(share) if share.endswith("%") else None,
    )


def select_pods(target: Pods, pods: Iterable[PodInfo], rng: random.Random) -> list[PodInfo]:
    """The pods that a target stands for now, in the order of their names."""
    found = sorted((pod for pod in pods if target.matches(pod)), key=lambda pod: pod.key)
    if not (target.count or target.percent or target.max_percent):
        return found
    percent = rng.randint(0, int(target.max_percent)) if target.max_percent else target.percent
    count = target.count or math.ceil(len(found) * (percent or 0) / 100)
    return sorted(rng.sample(found, min(count, len(found))), key=lambda pod: pod.key)
