"""Applies a setup's manifests so that none comes before its CRD or bypasses a webhook."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import attrs
import trio

from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.lab.objects import webhooks
from k8slite.lab.objects.admission import Admission
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.templates import of_kind
from raftkv.base.nursery import open_background
from raftkv.base.starvation import stretched

POLL_SECONDS: Final = 0.5
GRACE_SECONDS: Final = 20.0
"""How long a ready operator may take to create its CRDs, or to answer as a webhook."""
REGISTRAR_SECONDS: Final = 45.0
"""How long to wait for an operator that may register webhooks. It may need a held object itself."""


@attrs.define
class Applier:
    """Keeps the order of the files, but holds back each object for which it is too early."""

    _admission: Admission
    _send: Callable[[Obj], Awaitable[None]]
    _give_time_to_start: Callable[[], Awaitable[None]]
    """Returns when the applied workloads are ready, or have had their time."""
    _skips_unserved: bool
    """Whether to leave out an object whose CRD never comes, instead of having it refused."""
    problem: str = ""
    """What the held objects wait for."""
    unserved: list[Obj] = attrs.Factory(list)
    warnings: list[str] = attrs.Factory(list)
    _began: float = 0.0

    async def apply(self, objects: Sequence[Obj]) -> None:
        """Raises ManifestRefused. The caller limits the time."""
        self._began = trio.current_time()
        admission = self._admission
        admission.refresh()
        objects = webhooks.with_final_configurations(objects)
        # A directory or a chart may well list a custom resource before its operator.
        has_operator = bool(of_kind(objects, *webhooks.CONFIGURATIONS, "ClusterRoleBinding"))
        held = []
        for obj in objects:
            is_early = _is_custom(obj) and (has_operator or not await admission.is_served(obj))
            if is_early or await self._obstacle(obj):
                held.append(obj)
                continue
            await self._send(obj)
            if webhooks.is_configuration(obj):
                admission.refresh()
        for obj in await self._release(held) if held else ():
            await self._give_up_on(obj)

    async def _release(self, held: list[Obj]) -> list[Obj]:
        """Apply each object as soon as it can be admitted, and return those that never can."""
        is_over = trio.Event()

        async def limit() -> None:
            await self._give_time_to_start()
            await trio.sleep(stretched(GRACE_SECONDS))
            is_over.set()

        async with open_background() as nursery:
            nursery.start_soon(limit)
            while held and not is_over.is_set():
                self._admission.refresh()
                for obj in list(held):
                    if obstacle := await self._obstacle(obj):
                        self.problem = f"{obstacle}, which {label_of(obj)} needs"
                    else:
                        await self._send(obj)
                        held.remove(obj)
                await trio.sleep(POLL_SECONDS if held else 0)
        self.problem = ""
        return held

    async def _give_up_on(self, obj: Obj) -> None:
        if self._skips_unserved and not await self._admission.is_served(obj):
            self.unserved.append(obj)
            return
        hook = await self._admission.silent_webhook(obj)
        await self._send(obj)
        if hook and hook.fails_open:
            silent = f"the webhook {hook.name} did not answer in time"
            self.warnings.append(f"{silent}, so {label_of(obj)} may have bypassed it")

    async def _obstacle(self, obj: Obj) -> str:
        admission = self._admission
        if _is_custom(obj):
            if not await admission.is_served(obj) and await admission.may_get_definitions():
                return f"an operator to create the CRD of {obj['kind']}"
            is_early = trio.current_time() < self._began + REGISTRAR_SECONDS
            if is_early and (operator := await admission.starting_registrar()):
                return f"{operator} to start and register any webhooks"
        hook = await admission.silent_webhook(obj)
        return f"the webhook {hook.name}" if hook else ""


def _is_custom(obj: Obj) -> bool:
    return by_gvk(obj["apiVersion"], obj["kind"]) is None
