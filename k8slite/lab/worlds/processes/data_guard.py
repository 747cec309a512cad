"""Refuses a search or a suite whose faults would destroy data in the user's cluster."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import attrs
import trio

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.pod_faults import destroys_data
from k8slite.lab.faults.values import Fault
from k8slite.lab.objects.older_volumes import VolumeUsers, refuse_loss
from k8slite.lab.scenario.steps import Manifests
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.world import ProcessWorld, open_process_world
from raftkv.base.starvation import stretched

LIST_SECONDS: Final = 60.0
RETRY_SECONDS: Final = 0.25


def guarded(scenario: Scenario, cluster: str, faults: Sequence[Fault]) -> Scenario:
    """Return a copy of a scenario whose faults cannot destroy the data that the cluster has now.

    Raises Invalid if one of `faults` could do so to the scenario's apps, and NoSuchCluster. Pods
    that only a command creates are unknown yet, so each injection checks again.
    """
    try:
        with open_process_world(clusters.find_running(cluster)) as world:
            users = trio.run(_read, world)
    except WorldError as error:
        raise Invalid(str(error)) from None
    if kinds := list(dict.fromkeys(f.kind for f in faults if destroys_data(f.effect))):
        files = (entry for entry in scenario.setup if isinstance(entry, Manifests))
        manifests = [obj for file in files for obj in file.objects]
        selections = [app.selection for app in scenario.apps]
        refuse_loss(kinds, users.older_volumes(selections, users.uids, manifests))
    return attrs.evolve(scenario, protected_uids=users.uids)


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
