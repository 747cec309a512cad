"""The status of ValidatingAdmissionPolicies: the observed generation, and type warnings.

`plan` is pure. When a policy is written, its expressions are compiled for objects of any type. Here
they are checked against the types of the kinds that the policy matches, including custom resources.
"""

from __future__ import annotations

from collections.abc import Collection

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, KIND
from k8slite.api.meta import Obj, copy, generation
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Update
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import carry_out

POLICIES = KIND["validatingadmissionpolicies.admissionregistration.k8s.io"]


def plan(policy: Obj, definitions: Collection[Obj] = ()) -> list[Action]:
    """Update the status (pure)."""
    status = policy.get("status") or {}
    if status.get("observedGeneration") == generation(policy) and "typeChecking" in status:
        return []
    from k8slite.api.policy_checks import type_warnings, with_custom  # it loads the CEL library

    changed = copy(status)
    found = type_warnings(policy, with_custom(definitions))
    changed["observedGeneration"] = generation(policy)
    changed["typeChecking"] = {"expressionWarnings": found} if found else {}
    return [Update(POLICIES, {**policy, "status": changed}, "status")]


async def run_policy_status_controller(context: Context) -> None:
    """Keep the status of ValidatingAdmissionPolicies up to date, until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("validatingadmissionpolicy-status-controller")
    policies = context.informer(POLICIES)
    definitions = context.informer(CUSTOM_RESOURCE_DEFINITIONS)

    async def reconcile(where: str) -> None:
        policy = policies.get(where)
        if policy is not None:
            await carry_out(context.api, recorder, plan(policy, definitions.list()))

    policies.add_handler(enqueue_to(queue))
    await policies.wait_synced()
    await definitions.wait_synced()
    await context.run_workers(
        "validatingadmissionpolicy-status", queue, reconcile, object_of=policies.get
    )
