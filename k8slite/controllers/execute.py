"""Executes a plan's actions, in order or in batches, and reads objects without the caches."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import trio

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError, ignoring
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.events import EventRecorder
from k8slite.client.throttle import Throttle
from k8slite.controllers.actions import Action, Create, Delete, Note, Patch, Update

WAVE_MAX = 16
Done = Callable[[Action, Obj | None], None]
"""Called after each successful action, with the response of the API server."""


async def carry_out(
    api: Api, recorder: EventRecorder, actions: Sequence[Action], done: Done | None = None
) -> None:
    """Carry out the actions in order, until one fails. Raises REQUEST_ERRORS."""
    for action in actions:
        answer = await _perform(api, recorder, action)
        if done is not None:
            done(action, answer)


async def carry_out_together(
    api: Api,
    recorder: EventRecorder,
    actions: Sequence[Action],
    done: Done | None = None,
    throttle: Throttle | None = None,
) -> None:
    """Execute independent actions in slow-start batches of 1, 2, 4 and so on.

    It stops after a batch with a failure, so a thousand creations over quota cost one request.

    Raises the first failure, one of REQUEST_ERRORS.
    """
    start, wave = 0, 1
    while start < len(actions):
        failures: list[Exception] = []
        async with trio.open_nursery() as nursery:
            for action in actions[start : start + wave]:
                if throttle is not None:
                    await throttle.wait()
                nursery.start_soon(_perform_one, api, recorder, action, done, failures)
        if failures:
            raise failures[0]
        start += wave
        wave = min(wave * 2, WAVE_MAX)


async def find(api: Api, kind: Kind, namespace: str | None, name: str) -> Obj | None:
    """Return the newest state of an object, or None if there is none. Raises REQUEST_ERRORS."""
    with ignoring(NOT_FOUND):
        return await api.get(kind, name, namespace or None) if name else None
    return None


def is_about_ending_namespace(error: ApiError) -> bool:
    """Return whether creation failed because the namespace is being deleted, which is
    no problem.
    """
    causes = (error.details or {}).get("causes") or ()
    return any(cause.get("reason") == "NamespaceTerminating" for cause in causes)


async def _perform_one(
    api: Api,
    recorder: EventRecorder,
    action: Action,
    done: Done | None,
    failures: list[Exception],
) -> None:
    try:
        answer = await _perform(api, recorder, action)
    except REQUEST_ERRORS as error:
        failures.append(error)
        return
    if done is not None:
        done(action, answer)


async def _perform(api: Api, recorder: EventRecorder, action: Action) -> Obj | None:
    match action:
        case Create():
            return await api.create(action.kind, action.obj)
        case Update():
            return await api.update(action.kind, action.obj, subresource=action.subresource)
        case Patch():
            return await api.patch(
                action.kind,
                action.name,
                action.namespace,
                action.patch,
                subresource=action.subresource,
            )
        case Delete():
            return await _delete(api, action)
        case Note():
            recorder.event(action.obj, action.type, action.reason, action.message)
            return None


async def _delete(api: Api, action: Delete) -> Obj | None:
    try:
        return await api.delete(
            action.kind,
            action.name,
            action.namespace,
            uid=action.uid,
            grace_period_seconds=action.grace_period_seconds,
            propagation=action.propagation,
        )
    except ApiError as error:
        # 404: it is already gone. 409: the name now belongs to a newer object.
        if error.code not in (NOT_FOUND, CONFLICT):
            raise
        return None
