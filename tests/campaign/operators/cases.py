"""The operators of this folder, with what the explorer must say of each."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import NamedTuple

from k8slite.lab.kits.operator.explorer import explore_operator

HERE = Path(__file__).parent
PYTHON = shlex.quote(sys.executable)
KOPF = f"{PYTHON} -m kopf run --standalone --namespace default on_kopf.py"


class Case(NamedTuple):
    mistaken: str
    corrected: str
    perturbation: str
    """One that exposes the mistake."""
    oracle: str
    words: str


def _planted(name, *expected):
    command = f"{PYTHON} -S planted.py {name}"
    return Case(f"{command} mistaken", f"{command} corrected", *expected)


PLANTED = {
    name: _planted(name, *expected)
    for name, expected in {
        "generated-name": ("crash-after-write", "same-effects", "web-* was created twice"),
        "no-precondition": ("time-travel", "same-effects", "default/web was deleted twice"),
        "edges": ("coalesced-events", "same-end", 'is "red" instead of "blue"'),
        "blind-overwrite": ("conflict", "same-end", "removed the other party's label"),
        "early-finalizer": ("crash-after-write", "clean-deletion", "default/web is left over"),
        "no-retry": ("refusal", "same-end", "default/web is missing"),
    }.items()
}
ON_LIBRARIES = {
    "kopf-generated-name": Case(
        f"env MISTAKE=generated-name {KOPF}", KOPF, "crash-after-write", "same-effects", "twice"
    ),
    "kopf-edges": Case(f"env MISTAKE=edges {KOPF}", KOPF, "absence", "clean-deletion", "left over"),
    "two-writers": Case(
        f"env MISTAKE=two-writers {PYTHON} on_client.py",
        f"{PYTHON} on_client.py",
        "zombie-leader",
        "same-effects",
        "without the Lease",
    ),
}


def explore(command, **options):
    workload = ["create.yaml", "change.yaml"]
    return explore_operator(command, directory=HERE, setup="crd.yaml", workload=workload, **options)


def is_found(case, exploration):
    return any(b.oracle == case.oracle and case.words in b.sentence for b in exploration.bugs)
