"""Divides a node's free resources among the pods that wait for a resize. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from k8slite.api.helpers.qos import GUARANTEED, qos_class
from k8slite.api.helpers.quota import pod_total
from k8slite.api.meta import Obj, uid
from k8slite.api.values.quantity import milli_value
from k8slite.kubelet.node.admission import out_of_resource


class Allocation(NamedTuple):
    """A pod's share of its node."""

    held: Obj
    """The pod with the resources that the kubelet has granted."""
    wanted: Obj
    """The pod with the resources that it asks for."""
    deferred_at: float
    """When its resize began to wait; infinite if it has not."""


def others_at_turn(
    pod: Obj, allocations: Sequence[Allocation], allocatable: Mapping[str, str]
) -> list[Obj]:
    """Return the other pods, at the sizes that they have when it is this pod's turn to resize.

    Each pod's worker decides for itself, so it must leave room for the resizes that rank higher.
    A resize that does not fit holds up nobody.
    """
    sizes = {uid(allocation.held): allocation.held for allocation in allocations}
    for held, wanted, _ in sorted(allocations, key=_rank):
        del sizes[uid(held)]
        if uid(held) == uid(pod):
            break
        stays = wanted == held or out_of_resource(wanted, sizes.values(), allocatable)
        sizes[uid(held)] = held if stays else wanted
    return list(sizes.values())


def _rank(allocation: Allocation) -> tuple[bool, int, bool, float]:
    """Order as Kubernetes does: pods that do not grow, then by priority, QoS and waiting time."""
    held, wanted, deferred_at = allocation
    before = pod_total(held["spec"], "requests")
    grows = any(
        milli_value(amount) > milli_value(before.get(resource, "0"))
        for resource, amount in pod_total(wanted["spec"], "requests").items()
    )
    priority = wanted["spec"].get("priority") or 0
    return grows, -priority, qos_class(wanted) != GUARANTEED, deferred_at
