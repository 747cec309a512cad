"""The controller of CustomResourceDefinitions: accepts their names, and deletes the objects of
definitions that are being deleted.

Runs in every API server. All compute the same writes, conditional on the revision, so no leader is
needed. Level-triggered: each round looks at all definitions.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence

import trio

from k8slite.api.custom_kinds import Names, accept_names, custom_kinds
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, KIND, KINDS
from k8slite.api.meta import Obj, condition_is, copy, format_time, set_condition
from k8slite.api.status import NOT_FOUND, ApiError, ignoring
from k8slite.api.validation.definitions.spec import approval
from k8slite.api.validation.extensions import bundle_problem
from k8slite.apiserver.loops import rewrite, run_rounds
from k8slite.apiserver.objects import resource_prefix
from k8slite.apiserver.registry.verbs.deletes import DeleteOptions, delete_object
from k8slite.apiserver.registry.verbs.managed_fields import track_own_status
from k8slite.apiserver.request.call import Context, internal_call
from k8slite.apiserver.store.base import Changed, Write
from k8slite.apiserver.strategies.custom import CLEANUP
from k8slite.apiserver.watching.entry import Entry
from raftkv.errors import KvError

__all__ = ["run_definitions"]

log = logging.getLogger(__name__)


async def run_definitions(context: Context) -> None:
    """Check all definitions whenever one has changed. Runs until cancelled."""
    settled: _Settled = {}
    await run_rounds(context, (CUSTOM_RESOURCE_DEFINITIONS,), lambda: _round(context, settled))


_Settled = dict[str, tuple[int, dict[str, Obj]]]
"""Definitions that needed no change: their revision, and the names in their group at that time.
This saves work, as there may be a thousand large definitions.
"""


async def _round(context: Context, settled: _Settled) -> bool:
    """Reconcile every definition once. Returns False if another round is needed soon."""
    done = True
    entries = list(context.watch_cache.cache(CUSTOM_RESOURCE_DEFINITIONS).entries.values())
    groups = _accepted_names(entries)
    for name in settled.keys() - {entry.name for entry in entries}:
        del settled[name]
    for entry in entries:
        state = entry.revision, groups[entry.parsed()["spec"]["group"]]
        if settled.get(entry.name) == state:
            continue
        old = entry.parsed()
        # The spec may be large and is not changed here, so it is not copied.
        new = {**old, "metadata": dict(old["metadata"]), "status": copy(old.get("status") or {})}
        try:
            if old["metadata"].get("deletionTimestamp"):
                done = await _clean(context, new) and done
            else:
                _accept(context, new, state[1])
                if new["status"]["acceptedNames"] != state[1][entry.name]:
                    changed = {entry.name: new["status"]["acceptedNames"]}
                    groups[new["spec"]["group"]] = state[1] | changed
            if new == old:
                if not new["metadata"].get("deletionTimestamp"):
                    settled[entry.name] = state
                continue
            track_own_status(context, CUSTOM_RESOURCE_DEFINITIONS, old, new)
            metadata = new["metadata"]
            gone = metadata.get("deletionTimestamp") and not metadata.get("finalizers")
            done &= await rewrite(
                context, CUSTOM_RESOURCE_DEFINITIONS, entry, None if gone else new
            )
        except Changed:
            log.debug("an object changed meanwhile definition=%s", entry.name)
        except (KvError, ApiError, trio.TooSlowError) as error:
            log.warning("definition not updated, retrying name=%s: %s", entry.name, error)
            done = False
    return done


def _accepted_names(entries: Sequence[Entry]) -> dict[str, dict[str, Obj]]:
    """Return the accepted names of all definitions, by group and by the definition's name."""
    found: dict[str, dict[str, Obj]] = {}
    for entry in entries:
        definition = entry.parsed()
        names = (definition.get("status") or {}).get("acceptedNames") or {}
        found.setdefault(definition["spec"]["group"], {})[entry.name] = names
    return found


def _accept(context: Context, definition: Obj, accepted_names: Mapping[str, Obj]) -> None:
    """Accept the names that are free. Establish the definition if it got all of them.

    `accepted_names` holds those of all definitions in its group.
    """
    name, group = definition["metadata"]["name"], definition["spec"]["group"]
    status = definition["status"]
    if status.get("conditions") is None:
        status["conditions"] = []
    others = [names for other, names in accepted_names.items() if other != name]
    accepted, conflict = accept_names(definition, _names_taken(group, others))
    status["acceptedNames"] = accepted
    now = format_time(context.now())
    reason, message = conflict or ("NoConflicts", "no conflicts found")
    condition = {
        "type": "NamesAccepted",
        "status": "False" if conflict else "True",
        "reason": reason,
        "message": message,
    }
    set_condition(status, condition, now)
    _set_approval_condition(definition, now)
    if condition_is(definition, "Established"):
        return
    condition = {
        "type": "Established",
        "status": "False",
        "reason": "NotAccepted",
        "message": "not all names are accepted",
    }
    hook = (definition["spec"].get("conversion") or {}).get("webhook") or {}
    if not conflict and bundle_problem(hook.get("clientConfig")):
        told = "The conversion webhook CABundle is invalid"
        condition |= {"reason": "InvalidCABundle", "message": told}
    elif not conflict:
        log.info("established definition=%s", name)
        told = "the initial names have been accepted"
        condition |= {"status": "True", "reason": "InitialNamesAccepted", "message": told}
    set_condition(status, condition, now)


def _set_approval_condition(definition: Obj, now: str) -> None:
    state, message = approval(definition) or ("", "")
    if state:
        condition = {
            "type": "KubernetesAPIApprovalPolicyConformant",
            "status": "True" if state == "Approved" else "False",
            "reason": f"{state}Annotation",
            "message": message,
        }
        set_condition(definition["status"], condition, now)


def _names_taken(group: str, others: Iterable[Obj]) -> Names:
    """Return the names in use in a group: by built-in kinds, and by definitions with `others`."""
    taken = Names(set(), set())
    for kind in KINDS:
        if kind.group == group:
            taken.resources.update((kind.plural, kind.singular, *kind.short_names))
            taken.kinds.update((kind.kind, kind.list_kind))
    for names in others:
        taken.resources.update(
            (names.get("plural", ""), names.get("singular", ""), *names.get("shortNames", ()))
        )
        taken.kinds.update((names.get("kind", ""), names.get("listKind", "")))
    return taken


async def _clean(context: Context, definition: Obj) -> bool:
    """Delete all objects of a definition that is being deleted, then remove our finalizer."""
    finalizers = definition["metadata"].get("finalizers") or []
    if CLEANUP not in finalizers:
        return True
    condition = {
        "type": "Terminating",
        "status": "True",
        "reason": "InstanceDeletionInProgress",
        "message": "CustomResource deletion is in progress",
    }
    set_condition(definition["status"], condition, format_time(context.now()))
    if not await _delete_objects(context, definition):
        return False
    definition["metadata"]["finalizers"] = [f for f in finalizers if f != CLEANUP]
    return True


async def _delete_objects(context: Context, definition: Obj) -> bool:
    """Delete a CRD's custom resources, and return whether all of them are gone."""
    customs = sorted(custom_kinds(definition), key=lambda c: c.kind.api_version != c.storage)
    group, plural = definition["spec"]["group"], definition["spec"]["names"]["plural"]
    if definition["metadata"]["name"] in KIND:  # its objects are those of the built-in kind
        return True
    cache = context.watch_cache.raw_cache(group, plural)
    for entry in list(cache.entries.values()):
        if not customs:  # no version is served, so nobody could remove a finalizer
            key = resource_prefix(group, plural) + entry.key.encode()
            with trio.fail_after(context.config.store_seconds):
                await context.store.commit([Write(key, None, entry.revision)])
            continue
        call = internal_call(context, customs[0].kind, "delete", entry.namespace, entry.name)
        with ignoring(NOT_FOUND):
            await delete_object(call, entry.namespace, entry.name, DeleteOptions())
    await context.watch_cache.wait_fresh()
    return not cache.entries
