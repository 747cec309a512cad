"""Tells the pods that ship with k8slite from those of the user.

Only ours may run as plain processes without being asked for. What counts is the content, so a copy
of a shipped scenario is ours until the user edits its pods or adds a command that may create some.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Final

import attrs

from k8slite.api.meta import Obj
from k8slite.grammar.documents import read_documents
from k8slite.lab.base.command_field import Command, command_text
from k8slite.lab.objects.workloads import has_pods
from k8slite.lab.scenario.files import SHIPPED, SHIPPED_PREFIX, shipped
from k8slite.lab.scenario.steps import Apply, Manifests, Run, walk
from k8slite.lab.scenario.values import Scenario

MUTATING: Final = ("MutatingAdmissionPolicy", "MutatingWebhookConfiguration")
"""The kinds that can change what any pod runs."""


def is_shipped_only(scenario: Scenario) -> bool:
    """Whether every pod that the scenario can start is from k8slite's own manifests.

    The user's commands and plugins can reach the API, so they count as the user's manifests.
    """
    if scenario.extensions:
        return False
    if any(command_text(each) not in _shipped_commands() for each in commands_of(scenario)):
        return False
    written = (each for each in _applied(scenario) if not each.file.startswith(SHIPPED_PREFIX))
    return not any(_is_users_code(obj) for each in written for obj in each.objects)


def deploys_pods(scenario: Scenario) -> bool:
    """Whether the scenario's manifests have a pod, or a workload that creates pods."""
    return any(has_pods(obj) for each in _applied(scenario) for obj in each.objects)


def commands_of(value: object) -> Iterator[Command]:
    """Yield the commands that a scenario, or a part of one, runs on this machine."""
    if isinstance(value, Run):
        yield value.command
    elif isinstance(value, tuple):
        for each in value:
            yield from commands_of(each)
    elif attrs.has(kind := type(value)):
        for field in attrs.fields(kind):
            inner = getattr(value, field.name)
            if field.name == "run" and inner:  # of a load, a client, a task or a condition
                yield inner
            else:
                yield from commands_of(inner)


def _applied(scenario: Scenario) -> list[Manifests]:
    of_steps = (step.manifests for _, step in walk(scenario.steps) if isinstance(step, Apply))
    return [*(each for each in scenario.setup if isinstance(each, Manifests)), *of_steps]


def _is_users_code(obj: Obj) -> bool:
    """Whether the object decides what a pod runs, and differs from all that we ship."""
    name = obj["kind"], obj["metadata"].get("name")
    ours = [each for each in _shipped_objects() if (each["kind"], each["metadata"]["name"]) == name]
    if obj["kind"] == "ConfigMap" and ours:  # our pods read their scripts from it
        return all(each.get("data") != obj.get("data") for each in ours)
    if has_pods(obj) or obj["kind"] in MUTATING:
        return not any(each["spec"] == obj.get("spec") for each in ours)
    return False


@functools.cache
def _shipped_objects() -> list[Obj]:
    files = sorted((SHIPPED / "manifests").glob("*.yaml"))
    return [document.data for file in files for document in read_documents(file)]


@functools.cache
def _shipped_commands() -> set[str]:
    specs = (read_documents(file)[0].data["spec"] for file in shipped().values())
    entries = (entry for spec in specs for entry in (*spec.get("setup", ()), *spec["steps"]))
    runs = (entry["run"] for entry in entries if isinstance(entry, dict) and "run" in entry)
    return set(map(command_text, runs))
