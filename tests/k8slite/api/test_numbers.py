"""Integers are parsed as in Go."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.encoding.codec import from_parsed
from k8slite.api.helpers.node_affinity import matches_term
from k8slite.api.kinds import by_gvk
from k8slite.api.selectors import Requirement
from k8slite.api.status import ApiError
from k8slite.api.values.numbers import NotANumber, int_or_none, parse_int

GENERATION = "deprecated.daemonset.template.generation"
ROLLBACK = "deprecated.deployment.rollback.to"


@pytest.mark.parametrize(
    ("text", "number"), [("0", 0), ("+7", 7), ("-007", -7), (str(2**63 - 1), 2**63 - 1)]
)
def test_what_is_a_number(text: str, number: int) -> None:
    assert parse_int(text) == number


@pytest.mark.parametrize("text", ["", " 1", "1\n", "1_0", "0x1", "1.0", "٣", "x", "--1"])
def test_what_is_none(text: str) -> None:
    with pytest.raises(NotANumber, match="invalid syntax"):
        parse_int(text)


def test_digits_of_other_scripts_are_none() -> None:
    """`str.isdigit` accepts some that `int` does not."""
    assert (int_or_none("²"), int_or_none("-7")) == (None, -7)


@pytest.mark.parametrize("text", [str(2**63), str(-(2**63) - 1), "9" * 10_000])
def test_what_is_too_large(text: str) -> None:
    with pytest.raises(NotANumber, match="value out of range"):
        parse_int(text)


def test_labels_are_compared_as_go_reads_them() -> None:
    for value, larger in (("7", True), ("1_0", False), (" 7", False)):
        assert Requirement("a", "gt", ("5",)).matches({"a": value}) is larger
        term: Any = {"matchExpressions": [{"key": "a", "operator": "Gt", "values": ["5"]}]}
        assert matches_term(term, {"a": value}, "n") is larger


def annotated(kind: str, key: str, value: str) -> str:
    of = by_gvk("apps/v1", kind)
    assert of is not None
    raw = {"apiVersion": "apps/v1", "kind": kind, "metadata": {"annotations": {key: value}}}
    found: str = from_parsed(raw, of).obj["metadata"]["annotations"][key]
    return found


def test_annotations_that_are_numbers() -> None:
    assert annotated("DaemonSet", GENERATION, "+07") == "7"
    assert annotated("Deployment", ROLLBACK, "") == ""
    with pytest.raises(ApiError) as refused:
        annotated("DaemonSet", GENERATION, "x")
    assert refused.value.code == 400
    assert refused.value.message == (
        'DaemonSet in version "v1" cannot be handled as a DaemonSet: '
        'strconv.ParseInt: parsing "x": invalid syntax'
    )
    with pytest.raises(ApiError, match=r"failed to parse annotation\["):
        annotated("Deployment", ROLLBACK, "x")
