"""Evictions: deletions that PodDisruptionBudgets may refuse.

The disruption is subtracted in the budget's status before the pod is deleted. A pod that is evicted
without this (it is pending, or not ready) must not change until it is deleted; otherwise the
decision is made again.
"""

from __future__ import annotations

from k8slite.api.encoding.codec import EVICTION
from k8slite.api.kinds import POD_DISRUPTION_BUDGETS
from k8slite.api.meta import Obj, condition_is, copy, disruption_target, format_time, set_condition
from k8slite.api.selectors import from_object
from k8slite.api.status import (
    ApiError,
    bad_request,
    conflict,
    forbidden,
    not_found,
    too_many_requests,
)
from k8slite.apiserver.admission.chain import admit_part
from k8slite.apiserver.http.message import Response, json_response
from k8slite.apiserver.registry.verbs import deletes
from k8slite.apiserver.registry.verbs.commits import ATTEMPTS_MAX
from k8slite.apiserver.registry.verbs.managed_fields import track_answer, track_own_status
from k8slite.apiserver.registry.verbs.modify import modify
from k8slite.apiserver.registry.verbs.writes import read_as
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.strategies.pods import DONE
from k8slite.apiserver.watching.entry import Entry

_CREATED = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}
_REFUSED = "Cannot evict pod as it would violate the pod's disruption budget."
_UNCONFIRMED_MAX = 2000
"""Limit of evictions recorded in a budget's status that its controller has not yet seen."""


async def evict(call: Call) -> Response:
    """Handle POST pods/NAME/eviction."""
    eviction = read_as(call, EVICTION)
    if (eviction["metadata"].get("name") or "") != call.info.name:
        raise bad_request("name in URL does not match name in Eviction object")
    track_answer(call, eviction)
    await admit_part(call, EVICTION, eviction)
    options = deletes.options_of(eviction.get("deleteOptions") or {}, call)
    for _ in range(ATTEMPTS_MAX):
        await call.context.watch_cache.wait_fresh()
        entry = call.context.watch_cache.cache(call.kind).get(call.namespace, call.info.name)
        if entry is None:
            raise not_found(call.kind, call.info.name)
        pod = read(call.kind, entry)
        free = await _costs_nothing_now(call, pod) and options.resource_version is None
        as_it_was = options
        if free:
            as_it_was = options._replace(resource_version=pod["metadata"]["resourceVersion"])
        try:
            as_it_was = await _mark_disrupted(call, as_it_was)
            namespace, name = call.namespace, call.info.name
            await deletes.delete_object(call, namespace, name, as_it_was, admitted=True)
            return json_response(201, _CREATED)
        except ApiError as error:
            if error.code != 409 or not free:  # the budget must not be charged twice
                raise
    raise conflict(call.kind, call.info.name)


async def _costs_nothing_now(call: Call, pod: Obj) -> bool:
    """Charge the pod's budget if necessary. Raises ApiError 429, or 500 if there are two budgets.

    Returns True if the pod was not charged and may only be deleted in its present state.
    """
    phase = (pod.get("status") or {}).get("phase")
    if phase in DONE or pod["metadata"].get("deletionTimestamp"):
        return False
    if phase == "Pending":
        return True
    budget = _budget_of(call, pod)
    if budget is None:
        return False
    if _is_free(pod, budget.parsed()):
        return True
    await _charge(call, budget.name, pod["metadata"]["name"])
    return False


def _is_free(pod: Obj, budget: Obj) -> bool:
    """Return whether an eviction does not reduce the number of healthy pods, because this pod is
    not ready.

    By default, this also requires that the budget's minimum of healthy pods is met.
    """
    if condition_is(pod, "Ready"):
        return False
    status = budget.get("status") or {}
    needed: int = status.get("desiredHealthy", 0)
    always = budget["spec"].get("unhealthyPodEvictionPolicy") == "AlwaysAllow"
    return always or bool(status.get("currentHealthy", 0) >= needed > 0)


def _budget_of(call: Call, pod: Obj) -> Entry | None:
    labels = pod["metadata"].get("labels")
    budgets = [
        entry
        for entry in call.context.watch_cache.cache(POD_DISRUPTION_BUDGETS).select(
            f"{call.namespace}/"
        )
        if from_object((entry.parsed().get("spec") or {}).get("selector")).matches(labels)
    ]
    if len(budgets) > 1:
        raise ApiError(
            500,
            "",
            "This pod has more than one PodDisruptionBudget, which the eviction subresource "
            "does not support.",
        )
    return budgets[0] if budgets else None


async def _charge(call: Call, budget: str, pod: str) -> None:
    """Subtract one allowed disruption from a budget. Raises ApiError 403 or 429."""
    now = format_time(call.context.now())

    def transform(old: Obj) -> Obj:
        new = copy(old)
        status = new.setdefault("status", {})
        _check(old, status)
        status["disruptionsAllowed"] -= 1
        status.setdefault("disruptedPods", {})[pod] = now
        if not status["disruptionsAllowed"]:
            condition = {
                "type": "DisruptionAllowed",
                "status": "False",
                "reason": "InsufficientPods",
                "message": "",
                "observedGeneration": old["metadata"].get("generation", 0),
            }
            set_condition(status, condition, now)
        track_own_status(call.context, POD_DISRUPTION_BUDGETS, old, new)
        return new

    kind = POD_DISRUPTION_BUDGETS
    info = type(call.info)(
        call.info.path, "update", kind.group, kind.version, call.namespace, kind.plural, budget
    )
    await modify(Call(call.context, call.request, info, call.user, kind), transform, part="raw")


def _check(budget: Obj, status: Obj) -> None:
    name = budget["metadata"]["name"]
    allowed = status.get("disruptionsAllowed", 0)
    if status.get("observedGeneration", 0) < budget["metadata"].get("generation", 0):
        message = f"The disruption budget {name} is still being processed by the server."
        raise _violated(message, 10)
    if len(status.get("disruptedPods") or ()) > _UNCONFIRMED_MAX:
        text = "DisruptedPods map too big - too many evictions not confirmed by PDB controller"
        raise forbidden(POD_DISRUPTION_BUDGETS, name, text)
    if allowed <= 0:
        needed = status.get("desiredHealthy", 0)
        healthy = status.get("currentHealthy", 0)
        message = f"needs {needed} healthy pods and has {healthy} currently"
        raise _violated(f"The disruption budget {name} {message}", 0)


def _violated(why: str, retry_after: int) -> ApiError:
    return too_many_requests(
        _REFUSED, retry_after, [{"reason": "DisruptionBudget", "message": why}]
    )


async def _mark_disrupted(call: Call, options: deletes.DeleteOptions) -> deletes.DeleteOptions:
    """Add the condition DisruptionTarget to the pod, which pod failure policies of Jobs match.

    Returns the options with the pod's new resourceVersion, if they contained one.
    """
    now = format_time(call.context.now())

    def transform(old: Obj) -> Obj:
        deletes.check_preconditions(call, old, options)
        why = disruption_target(old, "EvictionByEvictionAPI", "Eviction API: evicting")
        condition = {**why, "lastProbeTime": None}
        set_condition(old.setdefault("status", {}), condition, now)
        return old

    change = await modify(call, transform, part="raw")
    if options.resource_version is None:
        return options
    return options._replace(resource_version=change.obj["metadata"]["resourceVersion"])
