"""Closes watches of custom resources when their definition changes or is deleted.

Schema, versions, columns or conversion may have changed. Clients resume their watches and then get
objects according to the new definition. As in kube-apiserver, this happens a second after the
change, so that earlier events are still sent.
"""

from __future__ import annotations

from typing import Any

import trio

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS
from k8slite.apiserver.loops import run_rounds
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.subscription import Subscription

GRACE_SECONDS = 1.0


async def end_former_watches(context: Context) -> None:
    """Close custom resource watches whenever their CRD changes or is deleted."""
    definitions = context.watch_cache.cache(CUSTOM_RESOURCE_DEFINITIONS)
    known: dict[str, tuple[Any, ...]] = {}

    async with trio.open_nursery() as nursery:

        async def look() -> bool:
            current = {entry.name: _served_by(entry) for entry in definitions.entries.values()}
            for name, (group, plural, *rest) in known.items():
                if current.get(name) != (group, plural, *rest):
                    watching = context.watch_cache.raw_cache(group, plural).groups.members()
                    if watching:
                        nursery.start_soon(_end, watching)
            known.clear()
            known.update(current)
            return True

        await run_rounds(context, (CUSTOM_RESOURCE_DEFINITIONS,), look)


def _served_by(definition: Entry) -> tuple[Any, ...]:
    """Return the parts of a definition that affect watches; not its conditions and labels."""
    obj = definition.parsed()
    spec = obj["spec"]
    accepted = (obj.get("status") or {}).get("acceptedNames")
    return spec["group"], spec["names"]["plural"], obj["metadata"]["uid"], spec, accepted


async def _end(watching: list[Subscription]) -> None:
    await trio.sleep(GRACE_SECONDS)
    for subscription in watching:
        subscription.close()
