"""The selectors and modes with which Chaos Mesh manifests choose pods. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

import attrs

from k8slite.api.selectors import from_object, parse_labels
from k8slite.grammar.fields import (
    TEXT,
    Invalid,
    Type,
    at,
    choice,
    list_of,
    mapping,
    option,
    record,
    shown,
)
from k8slite.lab.targets.pods import PHASES, Pods

MODES: Final = ("one", "all", "fixed", "fixed-percent", "random-max-percent")


def _map_of(value_type: Type) -> Type:
    def read(value: Any) -> dict[str, Any]:
        found = {}
        for key, each in mapping(value).items():
            with at(key):
                found[TEXT.read(key)] = value_type.read(each)
        return found

    return Type(read, {"type": ["object", "null"], "additionalProperties": value_type.schema})


def _read_count(value: Any) -> int:
    if value != "" and not re.fullmatch(r"\d{1,9}", str(value)):
        raise Invalid(f'must be a whole number such as "2", not {shown(value)}')
    return int(value or 0)


TEXTS: Final = list_of(TEXT)
TEXT_MAP: Final = _map_of(TEXT)
COUNT: Final = Type(_read_count, {"type": ["string", "integer"]})


@attrs.frozen(kw_only=True)
class _Expression:
    """A requirement for a label."""

    key: str = option(TEXT, "the label")
    operator: str = option(choice("In", "NotIn", "Exists", "DoesNotExist"), "the comparison")
    values: tuple[str, ...] = option(TEXTS, "the values for In and NotIn", ())

    def __attrs_post_init__(self) -> None:
        if bool(self.values) != (self.operator in ("In", "NotIn")):
            raise Invalid(f"{self.operator} {'takes no' if self.values else 'needs'} values")


@attrs.frozen(kw_only=True)
class _Selector:
    """The pods to choose from."""

    namespaces: tuple[str, ...] = option(TEXTS, "default: the manifest's namespace", ())
    label_selectors: Mapping[str, str] = option(TEXT_MAP, "labels that they must have", {})
    expression_selectors: tuple[_Expression, ...] = option(
        list_of(record(_Expression)), "requirements for their labels", ()
    )
    annotation_selectors: Mapping[str, str] = option(TEXT_MAP, "annotations they must have", {})
    field_selectors: Mapping[str, str] = option(TEXT_MAP, "fields such as metadata.name", {})
    nodes: tuple[str, ...] = option(TEXTS, "the names of their nodes", ())
    node_selectors: Mapping[str, str] = option(TEXT_MAP, "the labels of further nodes", {})
    pod_phase_selectors: tuple[str, ...] = option(PHASES, "their phases", ())
    pods: Mapping[str, tuple[str, ...]] = option(
        _map_of(TEXTS), "pod names by namespace; overrides the other fields", {}
    )

    def selection(self, namespace: str) -> Pods:
        if self.pods:
            names = [f"{space}/{name}" for space, each in self.pods.items() for name in each]
            if not names:
                raise Invalid("names no pod", "pods")
            return Pods(names=tuple(names))
        with at("labelSelectors"):
            labels = _selector_text({"matchLabels": self.label_selectors})
        with at("expressionSelectors"):
            expressions = [attrs.asdict(each) for each in self.expression_selectors]
            more = _selector_text({"matchExpressions": expressions})
        with at("annotationSelectors"):
            annotations = _selector_text({"matchLabels": self.annotation_selectors})
        with at("nodeSelectors"):
            node_labels = _selector_text({"matchLabels": self.node_selectors})
        fields = ",".join(f"{path}={value}" for path, value in self.field_selectors.items())
        with at("fieldSelectors"):
            Pods(fields=fields)  # checks them, so that a mistake has this path
        return Pods(
            namespaces=self.namespaces or (namespace,),
            labels=",".join(filter(None, (labels, more))),
            annotations=annotations,
            fields=fields,
            nodes=self.nodes,
            node_labels=node_labels,
            phases=self.pod_phase_selectors,
        )


def _selector_text(selector: dict[str, Any]) -> str:
    """A LabelSelector as kubectl writes it. Raises ValueError for an invalid key or value."""
    meant = from_object(selector)
    if len(parse_labels(str(meant)).requirements) != len(meant.requirements):
        raise Invalid("a key or value must not contain a comma")
    return str(meant)


@attrs.frozen(kw_only=True)
class SomePods:
    """Some of the pods that match a selector."""

    selector: _Selector = option(record(_Selector), "the pods to choose from")
    mode: str = option(choice(*MODES), f"how many of them: {', '.join(MODES)}")
    value: int = option(COUNT, "the number or percentage for the mode", 0)

    def selection(self, namespace: str) -> Pods:
        if self.mode.endswith("percent") and not 0 < self.value <= 100:
            raise Invalid(f'the mode {self.mode} needs a value from "1" to "100"', "value")
        if self.mode == "fixed" and not self.value:
            raise Invalid('the mode fixed needs a value of "1" or more', "value")
        with at("selector"):
            pods = self.selector.selection(namespace)
        return attrs.evolve(
            pods,
            count={"one": 1, "fixed": self.value}.get(self.mode),
            percent=self.value if self.mode == "fixed-percent" else None,
            max_percent=self.value if self.mode == "random-max-percent" else None,
            follow=False,
        )
