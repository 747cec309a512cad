"""Finds the pods that compete for a Lease, and waits until they all run."""

from __future__ import annotations

import contextlib
import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import LEASES, PODS, by_gvk
from k8slite.api.meta import Obj
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.client.client import Client
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.journal.leadership.elections import DEFAULT_LEASE_SECONDS, retry_period
from k8slite.lab.journal.leadership.leases import Lease
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.journal.work_records import LEASES as LEASE_RESOURCE
from k8slite.lab.journal.work_records import Audited, LeaseRead, LeaseUpdated, PodWrite
from k8slite.lab.kits.leader.suite.discovery import (
    WITHOUT_LEASE,
    choose_lease,
    elections_by_workload,
    first_election,
    held_leases,
    is_meant,
    is_twin,
    requests_for,
    selector_for,
)
from k8slite.lab.kits.leader.suite.scenarios import Controller, Replicas
from k8slite.lab.objects.startup import RBAC, WORKLOADS, list_all
from k8slite.lab.objects.states import why_not_started
from k8slite.lab.objects.templates import (
    creators_of,
    startup_seconds,
    templates_in,
    wanted_replicas,
)
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.rollback import Rollback
from k8slite.lab.suites.shared.waiting import Waiter
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import InspectsPods, World

POLL_SECONDS: Final = 0.5
SUBJECT: Final = "the controller"
WORK_SECONDS: Final = 30.0
STANDBY_SECONDS: Final = 20.0
"""How long a running pod may be unready, before it counts as a standby that never gets ready."""
OTHER_RENEWALS_MAX: Final = 15
"""If pods renew other Leases so often while ours does not exist, its name is probably wrong."""
OTHER_ELECTIONS_SECONDS: Final = 15.0
"""How long after the first election other workloads that may write Leases get to do so."""
FIRST_LEASE_SECONDS: Final = 60.0
"""How long running pods get to write a Lease, unless the user sets a timeout."""
FORBIDDEN_SECONDS: Final = 15.0
"""That time if RBAC lets none of them write one, and only other credentials could."""
START_SECONDS_MAX: Final = 300.0


@attrs.define
class Survey:
    """Looks at the controller behind a Lease. Call `find` first."""

    _lease: str
    """NAMESPACE/NAME, or "" until the Lease is discovered."""
    _spec: ClusterSpec
    _waiter: Waiter = attrs.Factory(Waiter)
    _deployed: Collection[str] = ()
    """The workloads in the user's manifests."""
    _namespace: str = ""
    """The namespace of -n."""
    rollback: Rollback = attrs.Factory(Rollback)
    _replicas: Replicas = attrs.Factory(lambda: Replicas(""))
    _wanted: int = 1
    _candidates: set[str] = attrs.Factory(set)
    """The workloads that may turn out to be the controller."""
    _accounts: set[tuple[str, str]] = attrs.Factory(set)
    """The namespace and the name of each service account that may write Leases."""
    _workloads: dict[str, Obj] = attrs.Factory(dict)
    """The workloads and plain pods that compete for the Lease, by uid."""
    _running_since: float = math.inf
    _elected_since: float = math.inf

    async def find(self, world: World) -> Controller:
        """Wait until a pod holds the Lease and its replicas run. Raises NotReady and Invalid."""
        assert isinstance(world, InspectsPods)
        inspector = await world.pod_inspector(needs_writes=True)
        if inspector is None:
            raise Invalid("this cluster's pods are fake, so no controller can run in them")
        audited: list[Audited] = []

        async def attempt() -> Controller:
            audited.extend(filter(_concerns_lease, inspector.new_records()))
            if not self._candidates:
                await self._note_candidates(client)
            return await self._read(client, world, audited)

        async with world.open_api(2) as client:
            return await self._waiter.until(attempt, client, self._is_awaited, subject=SUBJECT)

    async def _note_candidates(self, client: Client) -> None:
        objects = await list_all(client, (*WORKLOADS, *RBAC))
        writers = creators_of(["leases"], objects)
        self._accounts = {(template.namespace, template.account) for template in writers}
        templates = writers or templates_in(objects)
        self._candidates = {meta.key(template.owner) for template in templates}
        self._waiter.startup = startup_seconds(templates)

    def _is_awaited(self, workload: Obj) -> bool:
        return meta.key(workload) in self._candidates

    async def _read(self, client: Client, world: World, audited: Sequence[Audited]) -> Controller:
        listed = (await client.list(LEASES)).items
        objects = (pod for pod in (await client.list(PODS)).items if not why_no_target(pod))
        pods = {pod.key: pod for pod in PodInfo.of(objects)}
        now = world.host.now()
        is_starting = not pods or any(why_not_started(pod.obj) for pod in pods.values())
        self._running_since = math.inf if is_starting else min(self._running_since, now)
        leases = held_leases(listed, audited, pods, now)
        self._lease = self._lease or await self._discover(leases, pods, client, now)
        if self._lease not in leases:
            raise self._lack_of_holder(set(map(meta.key, listed)), audited, now)
        lease = leases[self._lease]
        duration = lease.duration or DEFAULT_LEASE_SECONDS
        self._elected_since = min(self._elected_since, now)
        holder = pods[lease.terms[-1].pod]
        live = [pod for pod in pods.values() if not pod.has_ended]
        asked = requests_for(self._lease, audited)
        others = await self._note_competitors(holder, live, asked, client)
        self._await_rivals(others, duration, now)
        own = [pod for pod in live if pod.namespace == holder.namespace and pod not in others]
        await self._note_replicas(own, others, client)
        await self._check_replicas(client, world)
        # A few renewals show the retry period, and meanwhile the pods renew their other Leases.
        renewals = sum(isinstance(r, PodWrite) and r.renews(self._lease) for r in audited)
        if renewals < 3 and now < self._elected_since + duration / 2:
            raise NotReady(f"{self._lease} has not been renewed yet")
        replicas = {pod.key for pod in self._replicas.pods}
        stored = next(obj for obj in listed if meta.key(obj) == self._lease)
        elected = first_election(stored, lease.terms[0].start)
        return Controller(
            replicas=self._replicas,
            lease=self._lease,
            lease_seconds=duration,
            has_duration=bool(lease.duration),
            retry_seconds=retry_period(lease),
            other_leases={
                key: other.duration
                for key, other in leases.items()
                if other is not lease and other.terms[-1].pod in replicas
            },
            start_seconds=_start_seconds(self._replicas.pods, lease.terms[0].pod, elected),
            nodes=self._spec.nodes,
            runtime=self._spec.runtime,
            control_planes=self._spec.control_planes,
            plane_numbers=tuple(self._spec.plane_numbers),
            why_no_rollout=await self.rollback.remember(self._replicas, client),
        )

    def _await_rivals(self, others: Sequence[PodInfo], lease_seconds: float, now: float) -> None:
        """Raise NotReady until any other competitor has had the time to ask for the Lease."""
        since = min(self._running_since, self._elected_since + FIRST_LEASE_SECONDS)
        patience = min(lease_seconds, OTHER_ELECTIONS_SECONDS)
        rivals = list(filter(self._may_compete, others))
        if rivals and now < max(since, self._elected_since) + patience:
            raise NotReady(f"{rivals[0].name} may compete for {self._lease} too")

    async def _discover(
        self, leases: Mapping[str, Lease], pods: Mapping[str, PodInfo], client: Client, now: float
    ) -> str:
        """Return the Lease to test, or "" if no pod holds one. Raises NotReady and Invalid."""
        holders = {lease.terms[-1].pod for lease in leases.values()}
        workloads = {pod: meta.key(await _workload_of(pods[pod], client)) for pod in holders}
        elections = elections_by_workload(leases, workloads)
        elections = {name: keys for name, keys in elections.items() if self._is_meant(name)}
        if not elections:
            return ""
        self._elected_since = min(self._elected_since, now)
        pending = sorted(filter(self._is_meant, self._candidates - elections.keys()))
        if pending and now < self._elected_since + OTHER_ELECTIONS_SECONDS:
            raise NotReady(f"{pending[0]} may elect a leader too")
        return choose_lease(elections)

    def _is_meant(self, workload: str) -> bool:
        return is_meant(workload, self._deployed, self._candidates, self._namespace)

    def _lack_of_holder(
        self, listed: Collection[str], audited: Sequence[Audited], now: float
    ) -> Exception:
        """Return the error to raise while no pod holds the Lease."""
        if self._lease in listed:
            return NotReady(f"no pod renews {self._lease}")
        problem = f"there is no Lease {self._lease}" if self._lease else "its pods hold no Lease"
        if self._running_since > now:
            return NotReady(problem)
        written = [r.name for r in audited if isinstance(r, PodWrite) and r.succeeded]
        if self._lease and len(written) > OTHER_RENEWALS_MAX:
            return Invalid(unknown("Lease", self._lease, dict.fromkeys(written)))
        if written:
            return NotReady(f"{problem}, but pods renew {', '.join(sorted(set(written)))}")
        hint = "check that leader election is enabled, and look for denied requests in the logs"
        patience = FIRST_LEASE_SECONDS + self._waiter.startup
        if not self._accounts:
            hint = "RBAC allows no workload to write Leases"
            patience = FORBIDDEN_SECONDS
        is_final = now > self._running_since + (self._waiter.timeout or patience)
        cause = Cause.BROKEN if is_final else None
        return NotReady(f"{problem}: {hint}; {WITHOUT_LEASE}", cause=cause)

    async def _note_competitors(
        self, holder: PodInfo, pods: Sequence[PodInfo], asked: Counter[str], client: Client
    ) -> list[PodInfo]:
        """Note the workloads of the pods that compete, and return the other pods beside them."""
        self._accounts.add(_account_of(holder))
        rivals = [pod for pod in pods if asked[pod.key] and self._may_compete(pod)]
        for pod in rivals:
            if pod.namespace != holder.namespace and asked[pod.key] > 1:
                raise Invalid(
                    f"{holder.key} and {pod.key} compete for {self._lease}, but the pods under "
                    "test must be in one namespace: deploy them into the same one"
                )
        nearby = [pod for pod in pods if pod.namespace == holder.namespace]
        owners = await _workloads_of([holder, *nearby], client)
        competing = [holder, *(pod for pod in nearby if pod in rivals or is_twin(pod, holder))]
        self._workloads = {meta.uid(owners[pod.key]): owners[pod.key] for pod in competing}
        self._candidates = set(map(meta.key, self._workloads.values()))
        return [pod for pod in nearby if meta.uid(owners[pod.key]) not in self._workloads]

    async def _note_replicas(
        self, own: Sequence[PodInfo], others: Sequence[PodInfo], client: Client
    ) -> None:
        workloads = list(self._workloads.values())
        selector = selector_for(workloads, own, others)
        self._replicas = Replicas(", ".join(sorted(self._candidates)), selector)
        autoscalers = await list_all(client, ["horizontalpodautoscalers.autoscaling"])
        self._wanted = sum(_wanted_pods(workload, autoscalers) for workload in workloads)

    def _may_compete(self, pod: PodInfo) -> bool:
        """A pod that may not write Leases reads them only to find the leader."""
        return _account_of(pod) in self._accounts

    async def _check_replicas(self, client: Client, world: World) -> None:
        """Read the replicas. Raises NotReady unless they all run."""
        listed = await client.list(PODS, self._replicas.namespace, labels=self._replicas.selector)
        pods = [pod for pod in PodInfo.of(listed.items) if not pod.has_ended]
        self._replicas = attrs.evolve(self._replicas, pods=pods)
        if len(pods) < self._wanted:
            raise NotReady(f"{self._replicas.workload} has {len(pods)} of {self._wanted} pods")
        for pod in pods:
            statuses = pod.obj["status"].get("containerStatuses") or ()
            running = [status["state"].get("running") for status in statuses]
            if not (pod.running and running and all(running)):
                raise NotReady(f"{pod.name} is not running")
            age = world.host.now() - max(meta.parse_time(state["startedAt"]) for state in running)
            if age < STANDBY_SECONDS and not meta.condition_is(pod.obj, "Ready"):
                raise NotReady(f"{pod.name} is not ready")

    async def wait_until_serving(self, world: World) -> None:
        async with world.open_api(2) as client:
            attempt = partial(self._check_replicas, client, world)
            await self._waiter.until(attempt, client, self._is_awaited, subject=SUBJECT)

    async def reset(self, failed: SuiteTest, world: World) -> None:
        """Replace all replicas, since a broken former leader would pass for a busy standby."""
        async with world.open_api(2) as client:
            with contextlib.suppress(NotReady):
                await self._check_replicas(client, world)
            for pod in self._replicas.pods:
                if not _workload_above(pod.obj):
                    raise NotReady(f"{pod.name} may be broken, and no workload would replace it")
                with ignoring(NOT_FOUND):
                    await client.delete(PODS, pod.name, pod.namespace, grace_period_seconds=1)


def _account_of(pod: PodInfo) -> tuple[str, str]:
    return pod.namespace, pod.obj["spec"].get("serviceAccountName", "default")


def _wanted_pods(workload: Obj, autoscalers: Sequence[Obj]) -> int:
    if "replicas" in workload["spec"]:
        return wanted_replicas(workload, autoscalers)
    scheduled: int = workload.get("status", {}).get("desiredNumberScheduled", 1)
    return scheduled


def _start_seconds(pods: Sequence[PodInfo], first_leader: str, elected: float) -> float:
    """Estimate how long a process needs until it is ready, or until it takes a free Lease."""
    times = [0.0]
    for pod in pods:
        status = pod.obj["status"]
        states = (container["state"]["running"] for container in status["containerStatuses"])
        started = max(meta.parse_time(state["startedAt"]) for state in states)
        for condition in status.get("conditions") or ():
            if (condition["type"], condition["status"]) == ("Ready", "True"):
                times.append(meta.parse_time(condition["lastTransitionTime"]) - started)
        if pod.key == first_leader:
            times.append(elected - started)
    # A longer time belongs to a pod that became ready again, or that was a standby first.
    return round(max(time for time in times if time <= START_SECONDS_MAX))


def _concerns_lease(record: Audited) -> bool:
    return isinstance(record, LeaseRead | LeaseUpdated) or record.resource == LEASE_RESOURCE


async def try_work(command: str, world: World) -> None:
    """Raise Invalid unless the command succeeds twice in a row. A webhook may still be starting."""
    successes = 0
    problem = "it does not end"
    with trio.move_on_after(WORK_SECONDS):
        while successes < 2:
            result = await world.run_command(command, ".")
            successes = 0 if result.code else successes + 1
            if result.code:
                last = redacted(result.output.strip().rpartition("\n")[2])
                problem = last or f"exit code {result.code}"
                await trio.sleep(2 * POLL_SECONDS)
        return
    raise Invalid(f"--work runs every second, and must succeed each time: {problem}")


async def _workloads_of(pods: Sequence[PodInfo], client: Client) -> dict[str, Obj]:
    """Return the workload of each pod, reading it only once for pods with the same owner."""
    by_owner: dict[str, Obj] = {}
    found = {}
    for pod in pods:
        owner = (_workload_above(pod.obj) or pod.obj["metadata"])["uid"]
        if owner not in by_owner:
            by_owner[owner] = await _workload_of(pod, client)
        found[pod.key] = by_owner[owner]
    return found


async def _workload_of(pod: PodInfo, client: Client) -> Obj:
    """Return the topmost built-in workload above a pod, or the pod itself if it has none."""
    workload = pod.obj
    while owner := _workload_above(workload):
        kind = by_gvk(owner["apiVersion"], owner["kind"])
        assert kind is not None
        workload = await client.get(kind, owner["name"], pod.namespace)
    return workload


def _workload_above(obj: Obj) -> Obj | None:
    owners: list[Obj] = obj["metadata"].get("ownerReferences") or []
    return next((o for o in owners if o.get("controller") and o["apiVersion"] == "apps/v1"), None)
