"""The controller of CustomResourceDefinitions: accepts their names, and deletes the objects of
definitions that are being deleted.

Runs in every API server, without a leader. Level-triggered: each round looks at all definitions.

Definitions that request or hold the same name are rivals. Two rules keep servers whose caches lag
by different amounts from giving one name to both. A definition waits for any rival with a lower
revision that needs a write, because another server may see only that rival. And a status is written
only if the definition and its rivals are unchanged.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence

import trio

from k8slite.api.custom_kinds import Names, accept_names, custom_kinds
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, KIND, KINDS
from k8slite.api.meta import Obj, condition_is, copy, deleting, format_time, set_condition
from k8slite.api.status import NOT_FOUND, ApiError, ignoring
from k8slite.api.validation.definitions.spec import approval
from k8slite.api.validation.extensions import bundle_problem
from k8slite.apiserver.loops import replace, run_rounds
from k8slite.apiserver.objects import resource_prefix
from k8slite.apiserver.registry.verbs.deletes import DeleteOptions, delete_object
from k8slite.apiserver.registry.verbs.managed_fields import track_own_status
from k8slite.apiserver.request.call import Context, internal_call
from k8slite.apiserver.store.base import Changed, Write
from k8slite.apiserver.strategies.custom import CLEANUP
from k8slite.apiserver.watching.entry import Entry
from raftkv.errors import KvError

log = logging.getLogger(__name__)

RIVALS_MAX = 127
"""A store transaction compares at most 128 keys, and one of them is the definition itself."""


async def run_definitions(context: Context) -> None:
    """Check all definitions whenever one has changed. Runs until cancelled."""
    settled: _Settled = {}
    await run_rounds(context, (CUSTOM_RESOURCE_DEFINITIONS,), lambda: _round(context, settled))


_Settled = dict[str, list[int]]
"""Definitions that needed no change, with their own and their rivals' revisions at that time.
This saves work, as there may be a thousand large definitions.
"""


async def _round(context: Context, settled: _Settled) -> bool:
    """Reconcile every definition once. Returns False if another round is needed soon."""
    done = True
    cache = context.watch_cache.cache(CUSTOM_RESOURCE_DEFINITIONS)
    entries = sorted(cache.entries.values(), key=lambda entry: entry.revision)
    for name in settled.keys() - {entry.name for entry in entries}:
        del settled[name]
    if context.config.establish_seconds and any(map(_is_new, entries)):
        await trio.sleep(context.config.establish_seconds)
    undecided: set[str] = set()
    for entry, rivals in _with_rivals(entries):
        revisions = [each.revision for each in (entry, *rivals)]
        if settled.get(entry.name) == revisions:
            continue
        old = entry.parsed()
        # The spec may be large and is not changed here, so it is not copied.
        new = {**old, "metadata": dict(old["metadata"]), "status": copy(old.get("status") or {})}
        try:
            if deleting(old):
                done &= await _clean(context, new)
            else:
                _accept(context, new, [_accepted_names(rival.parsed()) for rival in rivals])
                if new == old:
                    settled[entry.name] = revisions
                    continue
                undecided.add(entry.name)
                if any(rival.name in undecided for rival in rivals):
                    continue
            if new != old:
                await _write(context, entry, new, rivals)
        except Changed:
            log.debug("an object changed meanwhile definition=%s", entry.name)
        except (KvError, ApiError, trio.TooSlowError) as error:
            log.warning("definition not updated, retrying name=%s: %s", entry.name, error)
            done = False
    return done


def _is_new(entry: Entry) -> bool:
    return not (entry.parsed().get("status") or {}).get("conditions")


async def _write(context: Context, entry: Entry, new: Obj, rivals: Sequence[Entry]) -> None:
    """Store a definition, or remove it after its last finalizer, unless a rival has changed."""
    track_own_status(context, CUSTOM_RESOURCE_DEFINITIONS, entry.parsed(), new)
    gone = deleting(new) and not new["metadata"].get("finalizers")
    await replace(
        context, CUSTOM_RESOURCE_DEFINITIONS, entry, None if gone else new, rivals[:RIVALS_MAX]
    )
    if condition_is(new, "Established") and not condition_is(entry.parsed(), "Established"):
        log.info("established definition=%s", entry.name)


def _with_rivals(entries: Sequence[Entry]) -> Iterator[tuple[Entry, list[Entry]]]:
    """Yield each definition with the others that request or hold one of its names."""
    claims = [_claims(entry.parsed()) for entry in entries]
    claimants: dict[tuple[str, str], list[int]] = {}
    for index, own in enumerate(claims):
        for claim in own:
            claimants.setdefault(claim, []).append(index)
    for index, own in enumerate(claims):
        rivals = {other for claim in own for other in claimants[claim]} - {index}
        yield entries[index], [entries[other] for other in sorted(rivals)]


def _claims(definition: Obj) -> set[tuple[str, str]]:
    """Return (group, name) for each name that a definition requests or holds."""
    spec = definition["spec"]
    names = _names_in([spec["names"], _accepted_names(definition)])
    return {(spec["group"], name) for name in names.resources | names.kinds}


def _accepted_names(definition: Obj) -> Obj:
    return (definition.get("status") or {}).get("acceptedNames") or {}


def _accept(context: Context, definition: Obj, others: Iterable[Obj]) -> None:
    """Accept the names that are free. Establish the definition if it got all of them.

    `others` holds the accepted names of its rivals.
    """
    group = definition["spec"]["group"]
    status = definition["status"]
    if status.get("conditions") is None:
        status["conditions"] = []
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
    taken = _names_in(others)
    for kind in KINDS:
        if kind.group == group:
            taken.resources.update((kind.plural, kind.singular, *kind.short_names))
            taken.kinds.update((kind.kind, kind.list_kind))
    return taken


def _names_in(name_sets: Iterable[Obj]) -> Names:
    """Collect the names in `spec.names` or `acceptedNames` values, where "" means not accepted."""
    resources: set[str] = set()
    kinds: set[str] = set()
    for names in name_sets:
        resources.update((names.get("plural", ""), names.get("singular", "")))
        resources.update(names.get("shortNames") or ())
        kinds.update((names.get("kind", ""), names.get("listKind", "")))
    return Names(resources - {""}, kinds - {""})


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
