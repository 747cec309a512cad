"""Pods as a target of faults, and their selection from the pods of a cluster."""

from __future__ import annotations

import math
import random
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs

from k8slite.api.selectors import parse_labels
from k8slite.api.values.names import check_dns_label, check_dns_subdomain
from k8slite.chaos.fields import BOOLEAN, TEXT, Invalid, integer, list_of, option, record
from k8slite.chaos.options import PERCENTAGE

__all__ = ["PODS", "PodInfo", "Pods", "parse_pods", "select_pods"]

_TEXTS: Final = list_of(TEXT)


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
    count: int | None = option(integer(1, 1_000_000), "draw this many of them", None)
    percent: float | None = option(PERCENTAGE, "draw this share of them, rounded up", None)
    follow: bool = option(BOOLEAN, "include pods that start later", True)

    def __attrs_post_init__(self) -> None:
        try:
            parse_labels(self.labels)
        except ValueError as error:
            raise Invalid(f"{self.labels!r} is not a label selector: {error}") from None
        if self.count is not None and self.percent is not None:
            raise Invalid("give either a count or a percentage of pods, not both")

    @property
    def follows(self) -> bool:
        """Whether pods that start later are affected too. A drawn sample stays as it is."""
        return self.follow and self.count is None and self.percent is None

    def matches(self, pod: PodInfo) -> bool:
        """Whether a pod meets the conditions."""
        return (
            (not self.namespaces or pod.namespace in self.namespaces)
            and (not self.names or pod.key in self.names)
            and (not self.nodes or pod.node in self.nodes)
            and parse_labels(self.labels).matches(pod.labels)
        )

    def written(self) -> str | dict[str, Any]:
        """The form in a scenario: text where that says everything, or else a mapping."""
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
    """What selection needs to know of a pod that has a node and has not ended."""

    namespace: str
    name: str
    node: str = ""
    labels: Mapping[str, str] = attrs.field(factory=dict, hash=False)

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    @classmethod
    def all_of(cls, pods: Iterable[Mapping[str, Any]]) -> tuple[PodInfo, ...]:
        """The Pod objects among `pods` that a fault can hit."""
        return tuple(
            cls(meta["namespace"], meta["name"], node, meta.get("labels") or {})
            for pod in pods
            if (node := pod.get("spec", {}).get("nodeName"))
            and pod.get("status", {}).get("phase") not in ("Succeeded", "Failed")
            and not (meta := pod["metadata"]).get("deletionTimestamp")
        )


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
    if target.count is None and target.percent is None:
        return found
    count = target.count or math.ceil(len(found) * (target.percent or 0) / 100)
    return sorted(rng.sample(found, min(count, len(found))), key=lambda pod: pod.key)
