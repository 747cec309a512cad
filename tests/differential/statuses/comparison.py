"""Stores Kubernetes' runs of each story, and compares a run of k8slite with them.

Controllers race, so the order and number of states within a step may differ. But k8slite may only
show conditions and verdicts that Kubernetes showed in that step, and must end it in the same state.
"""

from __future__ import annotations

import json
import lzma
from collections.abc import Iterator
from pathlib import Path

from tests.differential.statuses.recorder import GONE, Run

FILE = Path(__file__).with_name("recorded.json.xz")
ACCEPTED = {
    # When a refused name is withdrawn, Kubernetes goes on reporting the conflict.
    "crd-conflict-reverted 3 crd/bees shows NamesAccepted=True/NoConflicts, kstatus=ready",
    (
        "crd-conflict-reverted 3 crd/bees ends in Established=True/InitialNamesAccepted "
        "NamesAccepted=True/NoConflicts kstatus=ready |"
    ),
    # Kubernetes skips this reason right after a resume. It means neither readiness nor failure.
    "deployment-paused 2 deployment/app shows Progressing=True/NewReplicaSetCreated",
    "deployment-paused 8 deployment/app shows Progressing=True/NewReplicaSetCreated",
    # A suspended Job loses its startTime (KEP-5440), so kstatus waits. Kubernetes 1.34 keeps it.
    "job-suspended 4 job/app ends in Suspended=True/JobSuspended | terminating=1",
    "job-suspended 5 job/app ends in Suspended=True/JobSuspended |",
}
"""Intended differences, as story, step number, object and difference."""


def load() -> dict[str, list[dict]]:
    """Return the recordings of each story, as {"kubernetes": VERSION, "run": RUN}."""
    return json.loads(lzma.decompress(FILE.read_bytes())) if FILE.exists() else {}


def add(version: str, runs: dict[str, Run]) -> None:
    """Store more runs. Older runs of a story are dropped if its steps or the version changed."""
    stored = load()
    for title, run in runs.items():
        kept = [
            old
            for old in stored.get(title, ())
            if old["kubernetes"] == version and list(old["run"]) == list(run) and old["run"] != run
        ]
        stored[title] = [*kept, {"kubernetes": version, "run": run}]
    FILE.write_bytes(lzma.compress(json.dumps(stored, indent=1).encode()))


def differences(runs: dict[str, Run]) -> Iterator[str]:
    """Describe each difference, with the states of Kubernetes (-) and of k8slite (+)."""
    stored = load()
    for title, run in runs.items():
        theirs = [each["run"] for each in stored.get(title, ()) if list(each["run"]) == list(run)]
        if not theirs:
            yield f"{title}: run `python -m tests.differential.statuses --record {title}`"
            continue
        labels = {label for each in (run, *theirs) for step in each.values() for label in step}
        for label in sorted(labels):
            histories = (_history(each, label) for each in (run, *theirs))
            for step, found, *expected in zip(run, *histories, strict=True):
                for problem in _problems(found, expected):
                    if f"{title} {step.partition('.')[0]} {label} {problem}" in ACCEPTED:
                        continue
                    lines = [*(f"- {s}" for s in expected[0][1:]), *(f"+ {s}" for s in found[1:])]
                    yield "\n  ".join([f"{title}: {step}: {label} {problem}", *lines])


def _history(run: Run, label: str) -> Iterator[list[str]]:
    """Yield an object's states in each step, beginning with the one that it had before."""
    states = [GONE]
    for step in run.values():
        states = [states[-1], *step.get(label, ())]
        yield states


def _problems(found: list[str], expected: list[list[str]]) -> Iterator[str]:
    # A verdict from before the step does not excuse the same verdict on the changed object.
    allowed = _claims([state for states in expected for state in states[1:] or states])
    if extra := _claims(found[1:]) - allowed:
        yield f"shows {', '.join(sorted(extra))}"
    if all(found[-1] != states[-1] for states in expected):
        yield f"ends in {found[-1]}"


def _claims(states: list[str]) -> set[str]:
    return {claim for state in states for claim in state.partition("|")[0].split()}
