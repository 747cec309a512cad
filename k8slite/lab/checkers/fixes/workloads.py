"""Finds the workload of a pod and the objects around it, which fixes have as targets. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from attrs import evolve, frozen

from k8slite.api import meta
from k8slite.lab.journal import Journal
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import SetField, Target
from k8slite.lab.journal.service_records import ObjectSettings, PodSettings

POD_SUFFIX: Final = re.compile(r"(-[4-9bcdf]{6,10})?-\w{5}$|-\d+$")
"""What a controller appends to its own name: a template's hash and a random part, or an ordinal."""
POD_SPEC: Final = ("template", "spec")


@frozen(eq=False)
class Recorded:
    """An object as the run left it. Paths begin in its `spec`, or in one of its containers."""

    record: ObjectSettings

    @property
    def target(self) -> Target:
        record = self.record
        return Target(record.api_version, record.kind, *meta.split_key(record.name), record.owner)

    @property
    def containers(self) -> list[str]:
        return [container["name"] for container in self.get(*POD_SPEC, "containers") or ()]

    def get(self, *path: str | int, container: str = "") -> Any:
        """Return the value of a field, or None if it is absent."""
        value: Any = self.record.spec
        if container:
            value = self.get(*POD_SPEC, "containers", self.containers.index(container))
        for step in path:
            if value is None:
                break
            value = value[step] if isinstance(step, int) else value.get(step)
        return value

    def set(self, *path: str | int, to: Any, container: str = "") -> SetField:
        present = self.get(*path, container=container)
        return SetField(self.target, path if container else ("spec", *path), present, to, container)


@frozen(eq=False)
class Workload:
    """What is known about the controller of one pod."""

    key: str
    """Its NAMESPACE/NAME."""
    settings: PodSettings
    recorded: Recorded | None
    """None for a pod without a workload, and in journals of 1.8 and earlier."""
    neighbors: Sequence[Recorded]
    """The objects of its namespace."""

    @property
    def target(self) -> Target | None:
        return self.recorded.target if self.recorded else None

    def with_container(self, name: str) -> Recorded | None:
        """Return the workload's object, unless a webhook has added this container to its pods."""
        return self.recorded if self.recorded and name in self.recorded.containers else None

    def all_of(self, kind: str) -> Iterator[Recorded]:
        return (other for other in self.neighbors if other.record.kind == kind)

    def neighbor(self, kind: str, name: str) -> Recorded | None:
        return next((other for other in self.all_of(kind) if other.target.name == name), None)

    def blamed(self, diagnosis: Diagnosis) -> Diagnosis:
        """Attribute a diagnosis to this workload, unless it is about another."""
        return diagnosis if diagnosis.workload else evolve(diagnosis, workload=self.key)


def settings_of(journal: Journal, pod: str) -> PodSettings:
    """What a pod's manifest says. Journals of 1.4 do not record it."""
    return journal.derived(_latest_settings).get(pod) or PodSettings(0.0, pod)


def _latest_settings(journal: Journal) -> dict[str, PodSettings]:
    return {settings.pod: settings for settings in journal.of(PodSettings)}


def _by_namespace(journal: Journal) -> dict[str, list[Recorded]]:
    found: dict[str, list[Recorded]] = {}
    for record in journal.of(ObjectSettings):
        found.setdefault(record.name.partition("/")[0], []).append(Recorded(record))
    return found


def workload_of(journal: Journal, pod: str) -> Workload:
    settings = settings_of(journal, pod)
    namespace = pod.partition("/")[0]
    kind = settings.owner
    name = settings.owner_name
    if kind == "ReplicaSet":
        kind = "Deployment"
        name = name.rpartition("-")[0] or name
    neighbors = journal.derived(_by_namespace).get(namespace, [])
    key = f"{namespace}/{name}" if name else POD_SUFFIX.sub("", pod)
    own = (other for other in neighbors if (other.record.kind, other.record.name) == (kind, key))
    return Workload(key, settings, next(own, None), neighbors)
