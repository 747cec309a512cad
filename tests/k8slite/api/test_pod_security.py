"""The Pod Security Standards: a table of single changes; and the parsing of labels."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from k8slite.api.patch import merge_patch
from k8slite.api.pod_security import Policy, policy_of, violations
from tests.tables import load_table

ROWS = load_table((Path(__file__).parent / "data" / "pod_security.yaml").read_text())
LABEL = "pod-security.kubernetes.io/"


def hardened() -> dict[str, Any]:
    container = {
        "name": "c",
        "image": "i",
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
        },
    }
    context = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    return {"metadata": {}, "spec": {"securityContext": context}, "c": container}


@pytest.mark.parametrize("row", ROWS, ids=lambda row: f"{row[0]} {row[1]}"[:90])
def test_what_a_level_holds_against_a_pod(row: tuple[str, dict[str, Any], str]) -> None:
    policy, change, expected = row
    pod = merge_patch(hardened(), change)
    spec = {**pod["spec"], "containers": [pod["c"]]}
    found = violations(Policy(*policy.split(":")), pod["metadata"], spec)
    assert ", ".join(map(str, found)) == expected


def test_findings_name_init_containers_first() -> None:
    spec = {"initContainers": [{"name": "i"}], "containers": [{"name": "a"}, {"name": "b"}]}
    first = violations(Policy("restricted"), {}, spec)[0]
    assert first.detail.startswith('containers "i", "a", "b" must set')


def test_labels_that_nobody_set_ask_for_nothing() -> None:
    assert policy_of({"a": "b"}) == (Policy(), Policy(), Policy(), [])


def test_warnings_follow_what_is_enforced() -> None:
    asked = policy_of({f"{LABEL}enforce": "baseline", f"{LABEL}enforce-version": "v1.30"})
    assert (asked.audit, asked.warn) == (Policy(), Policy("baseline", "v1.30"))
    asked = policy_of({f"{LABEL}enforce": "baseline", f"{LABEL}warn-version": "v1.29"})
    assert asked.warn == Policy("baseline", "v1.29")
    asked = policy_of({f"{LABEL}enforce": "baseline", f"{LABEL}warn": "privileged"})
    assert asked.warn == Policy()


def test_a_level_that_nobody_knows_is_enforced_as_the_strictest() -> None:
    asked = policy_of({f"{LABEL}enforce": "strict", f"{LABEL}audit": "x", f"{LABEL}warn": "y"})
    assert [str(p) for p in asked[:3]] == ["restricted:latest", *["privileged:latest"] * 2]
    assert len(asked.errors) == 3
