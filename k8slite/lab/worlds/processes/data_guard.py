"""Finds the data in the user's cluster that a search or a suite would destroy."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import holds_files
from k8slite.grammar.fields import Invalid
from k8slite.lab.objects.older_volumes import VolumeUsers
from k8slite.lab.objects.templates import of_kind
from k8slite.lab.objects.volume_origins import empty_dirs_of
from k8slite.lab.scenario.hazards import hazards_of
from k8slite.lab.scenario.steps import Manifests, Step
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.world import ProcessWorld, open_process_world
from raftkv.base.starvation import stretched

LIST_SECONDS: Final = 60.0
RETRY_SECONDS: Final = 0.25


def read_volume_users(layout: Layout) -> VolumeUsers:
    """List a running cluster's claims and pods, and look into their emptyDirs. Raises Invalid."""
    try:
        with open_process_world(layout) as world:
            users = trio.run(_read, world)
    except WorldError as error:
        raise Invalid(str(error)) from None
    return attrs.evolve(users, unused=set(_unused_empty_dirs(users, layout)))


def endangered(
    users: VolumeUsers, scenario: Scenario, steps: Sequence[Step]
) -> tuple[list[str], list[str]]:
    """Name the faults and tasks among `steps` that can destroy data, and the volumes with it."""
    files = (entry for entry in scenario.setup if isinstance(entry, Manifests))
    manifests = [obj for file in files for obj in file.objects]
    culprits: dict[str, None] = {}
    volumes: set[str] = set()
    for hazard in hazards_of(steps, scenario.apps):
        if found := users.endangered_by(hazard, manifests):
            culprits[hazard.name] = None
            volumes.update(found)
    return list(culprits), sorted(volumes)


def _unused_empty_dirs(users: VolumeUsers, layout: Layout) -> Iterator[tuple[str, str]]:
    for pod in of_kind(users.workloads, "Pod"):
        sources = {volume["name"]: volume for volume in pod["spec"].get("volumes") or ()}
        for origin in empty_dirs_of(pod, layout):
            # The mounts of a rootless cluster cannot be seen from here.
            is_in_memory = (sources[origin.name]["emptyDir"] or {}).get("medium")
            is_hidden = is_in_memory and not origin.directory.is_mount()
            if not (is_hidden or holds_files(origin.directory)):
                yield meta.uid(pod), origin.name


async def _read(world: ProcessWorld) -> VolumeUsers:
    problem = "the API does not answer"
    async with world.open_api(1) as client:
        with trio.move_on_after(stretched(LIST_SECONDS)):
            while True:
                try:
                    return await VolumeUsers.read(client)
                except REQUEST_ERRORS as error:
                    problem = str(error)
                await trio.sleep(RETRY_SECONDS)
    raise WorldError(f"the claims of cluster {world.spec.name!r} cannot be listed: {problem}")
