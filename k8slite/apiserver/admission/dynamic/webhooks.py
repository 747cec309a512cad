"""Calls mutating webhooks one after the other, and validating ones concurrently."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import orjson
import trio

from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj
from k8slite.api.patch import json_patch
from k8slite.api.patch.json_patch import explanation
from k8slite.api.status import ApiError, internal
from k8slite.apiserver.admission.dynamic.attributes import Attributes
from k8slite.apiserver.admission.dynamic.calls import Verdict, ask, kind_for_webhook
from k8slite.apiserver.admission.dynamic.reinvocation import Pass

MUTATING = KIND["mutatingwebhookconfigurations.admissionregistration.k8s.io"]
VALIDATING = KIND["validatingwebhookconfigurations.admissionregistration.k8s.io"]
PARALLEL_MAX = 16


class _Hook(NamedTuple):
    configuration: str
    hook: Obj


def _hooks(attributes: Attributes, kind: Kind) -> Iterator[_Hook]:
    """Yield all webhooks in configurations of this kind, in the order in which they are called."""
    for entry in attributes.call.context.watch_cache.cache(kind).entries.values():
        for hook in entry.parsed().get("webhooks") or ():
            yield _Hook(entry.name, hook)


async def mutating_webhooks(attributes: Attributes, pass_: Pass) -> None:
    """Apply the patches of webhooks to `attributes.new` in place. Raises ApiError."""
    if not attributes.call.context.watch_cache.cache(MUTATING).entries:
        return
    pass_.begin(attributes.new)
    for number, hook in enumerate(_hooks(attributes, MUTATING)):
        if not pass_.wants(number):
            continue
        kind = await kind_for_webhook(attributes, hook.hook)
        if kind is None:
            continue
        verdict = await ask(attributes, hook.hook, kind, mutating=True)
        mutated = await _mutate(attributes, hook.hook, kind, verdict)
        if mutated:
            pass_.changed()
        place = f"round_{pass_.round}_index_{number}"
        note = {"configuration": hook.configuration, "webhook": hook.hook["name"]}
        text = orjson.dumps({**note, "mutated": mutated}).decode()
        attributes.call.annotate(f"mutation.webhook.admission.k8s.io/{place}", text)
        if verdict.failed_open:
            key = f"failed-open.mutation.webhook.admission.k8s.io/{place}"
            attributes.call.annotate(key, hook.hook["name"])
        if hook.hook.get("reinvocationPolicy") == "IfNeeded":
            pass_.allow_reinvocation(number)
    pass_.end(attributes.new)


async def _mutate(attributes: Attributes, hook: Obj, kind: Kind, verdict: Verdict) -> bool:
    """Apply the patch of one webhook. Returns whether it changed the object."""
    if not verdict.patch:
        return False
    if attributes.new is None:
        raise internal(
            f'admission webhook "{hook["name"]}" attempted to modify the object, '
            "which is not supported for this operation"
        )
    shown = await attributes.shown_as(kind, attributes.new)
    assert shown is not None
    try:
        patched = json_patch(shown, verdict.patch)
    except ApiError as error:
        why = explanation(error)
        raise internal(f'the patch of webhook "{hook["name"]}" fails: {why}') from None
    try:
        return await attributes.take(kind, patched)
    except ApiError as error:
        raise internal(f'webhook "{hook["name"]}": {error.message}') from None


async def validating_webhooks(attributes: Attributes) -> None:
    """Call the matching validating webhooks in parallel.

    Raises ApiError for the first denial, in configuration order.
    """
    if not attributes.call.context.watch_cache.cache(VALIDATING).entries:
        return
    wanted = [
        (hook.hook, kind)
        for hook in _hooks(attributes, VALIDATING)
        if (kind := await kind_for_webhook(attributes, hook.hook)) is not None
    ]
    refusals: list[ApiError | None] = [None] * len(wanted)
    limit = trio.CapacityLimiter(PARALLEL_MAX)

    async def one(i: int, hook: Obj, kind: Kind) -> None:
        async with limit:
            try:
                verdict = await ask(attributes, hook, kind, mutating=False)
                if verdict.failed_open:
                    key = f"failed-open.validating.webhook.admission.k8s.io/round_0_index_{i}"
                    attributes.call.annotate(key, hook["name"])
            except ApiError as error:
                refusals[i] = error

    async with trio.open_nursery() as nursery:
        for i, (hook, kind) in enumerate(wanted):
            nursery.start_soon(one, i, hook, kind)
    for refusal in refusals:
        if refusal is not None:
            raise refusal
