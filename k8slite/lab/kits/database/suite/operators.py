"""Looks up the owners and the operator of a database, and moves the operator to another node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS, by_gvk
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.kits.database.suite import managers
from k8slite.lab.kits.database.suite.discovery import selector_of
from k8slite.lab.kits.database.suite.managers import Operator, Owner
from k8slite.lab.objects.client import custom_kinds, kind_named
from k8slite.lab.objects.draining import controller_of, drain
from k8slite.lab.objects.servers import job_of
from k8slite.lab.objects.stalls import Stalled
from k8slite.lab.objects.startup import RBAC, list_all
from k8slite.lab.objects.templates import creators_of
from k8slite.lab.suites.preflight.custom_kinds import is_add_on
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.workloads import NotReady

LEASES: Final = KIND["leases.coordination.k8s.io"]
OWNERS_MAX: Final = 8
"""Owner references may form a cycle."""
MOVE_SECONDS: Final = 180.0
POLL_SECONDS: Final = 0.5


async def owners_of(pod: PodInfo, client: Client) -> list[Obj]:
    """List the objects above a pod, from its own controller upwards."""
    owners: list[Obj] = []
    obj = pod.obj
    while (references := obj["metadata"].get("ownerReferences")) and len(owners) < OWNERS_MAX:
        owner = max(references, key=lambda reference: bool(reference.get("controller")))
        kind = by_gvk(owner["apiVersion"], owner["kind"])
        group = owner["apiVersion"].partition("/")[0]
        if not (kind := kind or await kind_named(client, f"{owner['kind']}.{group}")):
            break
        obj = await client.get(kind, owner["name"], pod.namespace if kind.namespaced else None)
        owners.append({**obj, "apiVersion": owner["apiVersion"], "kind": owner["kind"]})
    return owners


async def custom_owners_of(pod: PodInfo, client: Client) -> list[Owner]:
    """List the custom resources above a pod, the topmost first."""
    above = await owners_of(pod, client)
    owners = [Owner(obj) for obj in reversed(above) if not by_gvk(obj["apiVersion"], obj["kind"])]
    return owners or await _unreferenced_owners(pod, above[-1] if above else None, client)


async def _unreferenced_owners(pod: PodInfo, workload: Obj | None, client: Client) -> list[Owner]:
    """Find the resource of an operator that sets no owner references.

    Some operators leave them out, so that deleting the resource cannot delete the data.
    """
    top = workload or {**pod.obj, "apiVersion": "v1", "kind": "Pod"}
    if managers.was_applied_by_user(top):
        return []
    objects = await list_all(client, (*RBAC, "pods"))
    kind = by_gvk(top["apiVersion"], top["kind"])
    creators = creators_of([kind.plural] if kind else (), objects)
    own = managers.account_of(pod)
    accounts = {(creator.namespace, creator.account) for creator in creators} - {own}
    candidates = []
    for custom in await custom_kinds(client) if accounts else ():
        if accounts & managers.accounts_managing(custom.group, objects):
            listed = await client.list(custom, pod.namespace if custom.namespaced else None)
            types = {"apiVersion": custom.api_version, "kind": custom.kind}
            typed = ({**obj, **types} for obj in listed.items)
            candidates += [Owner(obj) for obj in typed if not is_add_on(obj)]
    siblings = (await client.list(kind, pod.namespace)).items if kind and candidates else []
    return managers.likeliest_owner(managers.without_referenced(candidates, siblings), top)


async def workload_of(pod: PodInfo, client: Client) -> Obj:
    """Return the topmost built-in workload above a pod, or the metadata of a custom owner."""
    workload = pod.obj
    while owners := [
        o for o in workload["metadata"].get("ownerReferences") or () if o.get("controller")
    ]:
        owner = owners[0]
        kind = by_gvk(owner["apiVersion"], owner["kind"])
        if kind is None or owner["apiVersion"] != "apps/v1":
            custom = {"metadata": {"namespace": pod.namespace, "name": owner["name"]}}
            return custom if workload is pod.obj else workload
        workload = await client.get(kind, owner["name"], pod.namespace)
    return workload


async def labels_selecting(
    pods: Sequence[PodInfo], client: Client, *, is_operated: bool = False
) -> str:
    """Return a label selector for these pods and their replacements. Raises Invalid."""
    workloads = [await workload_of(pod, client) for pod in pods]
    labels = (w.get("spec", {}).get("selector", {}).get("matchLabels") or {} for w in workloads)
    return selector_of(pods, list(labels), is_operated=is_operated)


async def find_operator(
    owner: Owner | None, wanted: str, own: Sequence[PodInfo], client: Client
) -> Operator | None:
    """Find the workload `wanted`, or else the one that may change the owner. Raises Invalid.

    `own` are the database's pods, which may have such permissions too.
    """
    if not (owner or wanted):
        return None
    listed = (await client.list(PODS)).items
    real = PodInfo.all_of(pod for pod in listed if not why_no_target(pod) and not job_of(pod))
    pods = [pod for pod in real if pod not in own]
    if owner and not wanted:
        accounts = managers.accounts_managing(owner.group, await list_all(client, RBAC))
        accounts -= set(map(managers.account_of, own))
        pods = [pod for pod in pods if managers.account_of(pod) in accounts]
    workloads: dict[str, list[PodInfo]] = {}
    for pod in pods:
        workloads.setdefault(meta.key(await workload_of(pod, client)), []).append(pod)
    names = [name for name in workloads if wanted in ("", name, name.partition("/")[2])]
    if wanted and not names:
        raise Invalid(f"--operator: {unknown('workload', wanted, workloads)}")
    if not (names := [name for name in names if workloads[name][0].labels]):
        return None
    leases = (await client.list(LEASES)).items
    held = {name: managers.lease_held_by(workloads[name], leases) for name in names}
    name = min(names, key=lambda name: (not held[name], len(name)))
    pods = workloads[name]
    selection = f"{pods[0].namespace}/{await labels_selecting(pods, client)}"
    return Operator(workload=name, selection=selection, pods=pods, lease=held[name])


def movable_pods(operator: Operator, node: str) -> list[PodInfo]:
    """The operator's pods on a node that a controller would recreate on another node."""
    pods = (pod for pod in operator.pods if pod.node == node)
    return [pod for pod in pods if controller_of(pod).get("kind") in ("ReplicaSet", "StatefulSet")]


async def move_away(operator: Operator, pods: Sequence[PodInfo], client: Client) -> None:
    """Evict an operator's pods from their node, and wait until it is active. Raises NotReady."""
    problem = f"it took more than {MOVE_SECONDS:g}s"
    with trio.move_on_after(MOVE_SECONDS):
        try:
            await drain(pods, client, lambda pod: None)
        except Stalled as stall:
            problem = str(stall)
        else:
            while operator.lease and not await _has_other_holder(operator.lease, pods, client):
                await trio.sleep(POLL_SECONDS)
            return
    raise NotReady(f"the operator {operator.workload} cannot leave the primary's node: {problem}")


async def _has_other_holder(key: str, former: Sequence[PodInfo], client: Client) -> bool:
    namespace, name = key.split("/")
    lease = await client.get(LEASES, name, namespace)
    # The replacement in a StatefulSet has the same name.
    renamed = [pod for pod in former if controller_of(pod)["kind"] == "ReplicaSet"]
    is_held = bool(lease["spec"].get("holderIdentity"))
    return is_held and not managers.lease_held_by(renamed, [lease])
