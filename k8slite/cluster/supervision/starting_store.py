"""Aborts cluster startup with an explanation if the store has lost quorum."""

from __future__ import annotations

from typing import Final

import trio

from k8slite.cluster.health.store import needs_repair
from k8slite.cluster.processes.protocol import SurveyStore
from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess
from k8slite.cluster.store import members
from k8slite.cluster.store.advice import FORCE_INTERRUPTED
from k8slite.cluster.supervision.supervisor import Supervisor

LOOK_AGAIN_SECONDS: Final = 0.5


def prepare_members(supervisor: Supervisor) -> None:
    """Write `members.json` if it is missing. Raises StartFailed, OSError."""
    try:
        record = members.load(supervisor.layout, supervisor.spec)
    except ValueError as error:
        raise StartFailed(str(error)) from error
    if record.forcing:
        raise StartFailed(FORCE_INTERRUPTED)
    if not supervisor.layout.members.exists():
        members.save(supervisor.layout, record)


async def watch_for_loss(supervisor: Supervisor) -> None:
    """Raise StartFailed once the store has lost its majority. Only a reported loss is checked."""
    store = [child for child in supervisor.children.values() if child.component.role == "raftkv"]
    reported: list[str] = []
    while store:
        await trio.sleep(LOOK_AGAIN_SECONDS)
        lost = [child.name for child in store if await _is_lost(child)]
        if lost and lost != reported:
            reported = lost
            found = await supervisor.job(SurveyStore())
            if found.outage:
                raise StartFailed(found.outage)


async def _is_lost(child: SupervisedProcess) -> bool:
    return needs_repair(child.last_words) or bool((await child.status()).get("data_lost"))
