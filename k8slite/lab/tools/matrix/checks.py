"""Checks that a single fault leaves the rest of the cluster undisturbed."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.kinds import LEASES
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import BOOLEAN, DURATION, integer, option
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal, LeaseHeld, Op, Readiness, RoleChanged
from k8slite.lab.journal.verdict import Check, Subject, Violation
from k8slite.lab.workloads.workload import Failed, LoadClient, LoadContext, Workload

NODES: Final = ("node-1", "node-2")


class NodeLeases(Workload):
    """Reads each node's Lease in turn, and records when it was last renewed."""

    kind = "node-leases"

    async def open(self, context: LoadContext) -> LoadClient:
        return _Reader(await context.stack.enter_async_context(context.world.open_api(2)), context)


@attrs.define
class _Reader(LoadClient):
    client: Client
    context: LoadContext

    def generate(self, op: Op, number: int) -> Op:
        return op._replace(key=NODES[number % len(NODES)])

    async def invoke(self, op: Op) -> Op:
        try:
            lease = await self.client.get(LEASES, op.key, "kube-node-lease")
        except REQUEST_ERRORS as error:
            raise Failed(str(error), certain=True) from None
        age = self.context.world.host.now() - meta.parse_time(lease["spec"]["renewTime"])
        return op._replace(value=f"{self.context.journal.now() - age:.3f}")


@attrs.frozen(kw_only=True)
class Undisturbed(Checker):
    """Checks that nodes, pods and the leaders that were not hit do not notice a fault."""

    kind = "undisturbed"
    subject = Subject.CONTROL_PLANE
    pods: int = option(integer(0, 1000), "how many pods are created during the whole run")
    recovery: float = option(DURATION, "the time in which each client must be able to write again")
    renewal: float = option(DURATION, "the time in which each node must renew its Lease")
    keeps_leaders: bool = option(BOOLEAN, "false if a leader may go with its API server", True)

    def check(self, journal: Journal) -> Iterator[Check]:
        """Yield one check per violation, because the matrix prints them all."""
        hit = {target for span in journal.faults for target in span.fault.targets}
        deposed = _deposed(journal, hit) if self.keeps_leaders else ()
        found = [*_unready(journal), *deposed, *_unrenewed(journal, self.renewal)]
        pods = {each.name for each in journal.of(Readiness) if each.kind == "pod"}
        if len(pods) > self.pods:
            text = f"{len(pods)} pods were created for {self.pods} replicas"
            found.append(Violation(journal.duration, text))
        if (waited := longest_wait(journal)) > self.recovery:
            found.append(Violation(journal.duration, f"no write succeeded for {waited:.1f} s"))
        for violations in [[each] for each in found] or [[]]:
            yield self.conclude("nodes, pods and other leaders were not disturbed", violations)


def longest_wait(journal: Journal) -> float:
    """Return the longest time that any client waited for a successful API write.

    Each client prefers a different API server, so the clients are measured separately.
    """
    longest = 0.0
    succeeded = dict[int, float]()
    for op in reversed(journal.ops.get("api", ())):
        if op.outcome == "ok":
            succeeded[op.process] = min(op.end, succeeded.get(op.process, math.inf))
        longest = max(longest, succeeded.get(op.process, op.end) - op.t)
    return longest


def _unready(journal: Journal) -> Iterator[Violation]:
    was_ready = set()
    for each in journal.of(Readiness):
        name = f"pod {each.name.partition('/')[2]}" if each.kind == "pod" else each.name
        if each.state == "ready":
            was_ready.add(name)
        elif each.kind == "pod" and (each.state == "gone" or each.reason == "Terminating"):
            yield Violation(each.t, f"{name} was evicted")
        elif each.kind != "component" and name in was_ready:
            yield Violation(each.t, f"{name} was not ready")


def _deposed(journal: Journal, hit: Collection[str]) -> Iterator[Violation]:
    holders: dict[str, str] = {}
    for held in journal.of(LeaseHeld):
        former = holders.get(held.lease)
        holders[held.lease] = held.holder
        if former and former not in hit:
            yield Violation(held.t, f"{former} lost its Lease")
    roles: dict[str, str] = {}
    for change in journal.of(RoleChanged):
        former = roles.get(change.member)
        roles[change.member] = change.role
        if former == "leader" != change.role and change.member not in hit:
            yield Violation(change.t, f"{change.member} lost its leadership")


def _unrenewed(journal: Journal, seconds: float) -> Iterator[Violation]:
    """Report the nodes that did not renew their Lease within `seconds` of a fault's start.

    This is much quicker than waiting out the grace period until the node becomes NotReady.
    """
    reads = [op for op in journal.ops.get(NodeLeases.kind, ()) if op.value is not None]
    for span in journal.faults:
        renewed = {
            op.key
            for op in reads
            if span.start < float(op.value or 0) and op.end <= span.start + seconds
        }
        for node in sorted({*NODES} - renewed):
            yield Violation(span.start, f"{node} did not renew its Lease")
