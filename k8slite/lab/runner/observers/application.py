"""Waits until the user's workloads and loads work again after healing, and records their state."""

from __future__ import annotations

import contextlib
import math
import re
from bisect import insort
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Final, Literal, NamedTuple

import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS, Kind, by_gvk, by_name
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object, parse_labels
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.checkers import Checker
from k8slite.lab.checkers.application.replicas import all_serve, has_recovered, streak_of
from k8slite.lab.checkers.conditions.object_state import ObjectState, state_of
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.journal import (
    FaultEnded,
    JournalWriter,
    LoadStarted,
    Note,
    Op,
    Record,
    WorkloadState,
)
from k8slite.lab.journal.service_records import TRACKS_PODS, ServiceEndpoints
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.journal.work_records import LEASES, PodWrite
from k8slite.lab.objects.client import kind_named
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.states import why_not_ready
from k8slite.lab.runner.observers.pods import PodObserver, containers_of

KINDS: Final = (
    *(
        KIND[f"{name}.apps"]
        for name in ("deployments", "statefulsets", "daemonsets", "replicasets")
    ),
    KIND["jobs.batch"],
    PODS,
)
POLL_SECONDS: Final = 0.5
NOTE_SECONDS: Final = 15.0
LIST_SECONDS: Final = 10.0
STEADY_SECONDS: Final = 5.0
"""How long a workload that was disturbed must stay ready."""
STEADY_SECONDS_MAX: Final = 30.0
BACKOFF_SECONDS_MAX: Final = 300.0
"""The kubelet's longest delay before it restarts a container."""
KILLED: Final = 137
BROKEN: Final = ("CrashLoopBackOff", "ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull")
"""The reasons for which a container waits that no lack of a CPU explains."""


class _Workload(NamedTuple):
    """An object that must be ready after healing, with the pods that it had when it was listed."""

    kind: Kind
    obj: Obj
    pods: Sequence[Obj]
    is_from_setup: bool = False

    @property
    def name(self) -> str:
        namespace = meta.namespace(self.obj) or "default"
        label = label_of(self.obj)
        return label if namespace == "default" else f"{label} in {namespace}"

    @property
    def has_own_ready_pods(self) -> bool:
        """Whether it is a custom resource that owned pods, all ready, when it was listed."""
        are_ready = all(meta.condition_is(pod, "Ready") for pod in self.pods)
        return self.kind not in KINDS and bool(self.pods) and are_ready

    def why_pods_not_ready(self, obj: Obj, pods: Sequence[Obj]) -> str:
        """Judge a custom resource by its pods, because its status need not mention them."""
        if not self.has_own_ready_pods:
            return ""
        for pod in pods:
            if not meta.condition_is(pod, "Ready"):
                return f"its pod {meta.name(pod)} is not ready"
        # A step that has changed the resource may have scaled it down.
        is_unchanged = obj.get("spec") == self.obj.get("spec")
        if is_unchanged and len(pods) < len(self.pods):
            return f"it has only {len(pods)} of its {len(self.pods)} pods"
        return ""


class ApplicationObserver:
    """Waits until the user's workloads and loads work again after healing.

    It is told of each record. Call `begin` before the first step, and `recover` after healing.
    """

    def __init__(
        self, client: Client, journal: JournalWriter, pods: PodObserver, expect: Sequence[Checker]
    ) -> None:
        self._client, self._journal, self._pods = client, journal, pods
        self._expect = expect
        self._outages = [e for e in expect if isinstance(e, Outage) and e.is_permanent]
        self._workloads: list[_Workload] = []
        self._known: set[tuple[str, str, str]] = set()
        """The workloads that existed before the first step."""
        self._begun = self._healed = 0.0
        self._recovering = math.inf
        self.served_since = math.inf
        """When all loads were seen to work again after healing."""
        self._steady_at = math.inf
        """When the first of the workloads that are settling will have stayed ready long enough."""
        self._unready_at: dict[str, float] = {}
        """When a list last showed that each workload was not ready."""
        self._rates: dict[str, float] = {}
        self._last_success: dict[str, float] = {}
        self._after_healing: dict[str, list[Op]] = {}
        """By load, the requests after healing, in the order in which they were due."""
        self._services: dict[str, str] = {}
        """The Service of each load whose pods must all serve again."""
        self._endpoints: dict[str, Sequence[str]] = {}
        self._lease_holders: set[str] = set()
        self._deadlines: dict[str, float] = {}
        self.recorded_until: Callable[[str], float] = lambda load: math.inf
        """When the oldest unanswered request of a load was due."""

    def saw_record(self, record: Record) -> None:
        if type(record) is Op:
            if record.outcome == "ok":
                self._last_success[record.load] = record.end
            if record.t >= self._recovering and record.load in self._rates:
                insort(self._after_healing.setdefault(record.load, []), record, key=itemgetter(0))
        elif type(record) is LoadStarted:
            if not any(each.load in ("", record.load, record.kind) for each in self._outages):
                self._rates[record.load] = record.rate
            if record.options.get(TRACKS_PODS):
                self._services[record.load] = record.options["service"]
        elif type(record) is ServiceEndpoints:
            self._endpoints[record.service] = record.pods
        elif type(record) is FaultEnded:
            self._healed = record.t
        elif type(record) is PodWrite and record.resource == LEASES:
            self._lease_holders.add(record.pod)

    async def begin(self, manifests: Sequence[Obj], since: float) -> None:
        """Record which workloads are ready.

        A workload counts as part of the setup if it is in `manifests` or was created after the
        wall-clock time `since`, for example by a command.
        """
        self._begun, self._workloads = self._journal.now(), []
        pods = self._pods.pods.values()
        owners = (owner for pod in pods for owner in pod["metadata"].get("ownerReferences") or ())
        custom = (e for e in (*manifests, *owners) if not by_gvk(e["apiVersion"], e["kind"]))
        words = {f"{e['kind']}.{e['apiVersion'].partition('/')[0]}": None for e in custom}
        named = {_identity(each) for each in manifests}
        kinds = [await kind_named(self._client, word) for word in words]
        for each in await self._list([*KINDS, *filter(None, kinds)]):
            is_new = meta.parse_time(each.obj["metadata"]["creationTimestamp"]) >= int(since)
            is_from_setup = (is_new and not _has_failed(each.obj)) or _identity(each.obj) in named
            self._known.add(_identity(each.obj))
            # An entry that asks for another readiness than the present one replaces this check.
            is_excused = any(not state_of(*pair)[0] for pair in self._entries_about(each))
            if (is_from_setup or not why_not_ready(each.obj)) and not is_excused:
                self._workloads.append(each._replace(is_from_setup=is_from_setup))

    async def _add_those_of_steps(self) -> None:
        """Add the workloads that a step has made, if a fault has hit them."""
        for each in await self._list(KINDS) if self._pods.hit else ():
            is_new = _identity(each.obj) not in self._known
            if is_new and self._was_hit(each) and not any(self._entries_about(each)):
                self._workloads.append(each)

    async def _list(self, kinds: Sequence[Kind]) -> list[_Workload]:
        """The workloads of these kinds; none if the scenario expects that nothing recovers."""
        if any(not each.load for each in self._outages):
            return []
        pages = [(kind, (await self._client.list(kind)).items) for kind in kinds]
        found = (_Workload(kind, obj, self._pods_of(obj)) for kind, objs in pages for obj in objs)
        return [w for w in found if _is_workload(w.obj) or w.has_own_ready_pods]

    def _entries_about(self, workload: _Workload) -> Iterator[tuple[ObjectState, list[Obj]]]:
        """Yield the `expect` entries on a workload's final readiness, with their selections."""
        for entry in self._expect:
            if isinstance(entry, ObjectState) and entry.window == "after":
                chosen = [e for e in (workload.obj, *workload.pods) if _selects(entry, e)]
                if chosen and _is_about_readiness(entry):
                    yield entry, chosen

    def _pods_of(self, obj: Obj) -> list[Obj]:
        if obj["kind"] == "Pod":
            return [pod for pod in [self._pods.pods.get(meta.key(obj))] if pod]
        if obj["apiVersion"] not in ("apps/v1", "batch/v1"):
            owned = (pod for pod in self._pods.pods.values() if meta.is_controlled_by(pod, obj))
            # Pods that run to completion are tasks of the operator, and need not stay.
            lasting = (
                pod for pod in owned if pod["spec"].get("restartPolicy", "Always") == "Always"
            )
            return [pod for pod in lasting if not (meta.deleting(pod) or _has_failed(pod))]
        selector = from_object(obj["spec"]["selector"])
        near = (p for p in self._pods.pods.values() if meta.namespace(p) == meta.namespace(obj))
        return [pod for pod in near if selector.matches(meta.labels(pod))]

    def _was_hit(self, workload: _Workload) -> bool:
        pods = (*workload.pods, *self._pods_of(workload.obj))
        return any(meta.key(pod) in self._pods.hit for pod in pods)

    def healed(self) -> None:
        """Record which workloads must recover: those of the setup, and those that were hit."""
        self._recovering = self._journal.now()
        self._workloads = [w for w in self._workloads if w.is_from_setup or self._was_hit(w)]
        for each in self._workloads:
            self._journal.write(WorkloadState(self._recovering, each.name, "unknown"))

    async def wait_for_loads(self, seconds: float, patience: float) -> None:
        """Wait until each load succeeds. One that never did is only given `patience`."""
        began = trio.current_time()
        for load in self._rates:
            limit = max(seconds, patience) if load in self._last_success else patience
            self._deadlines[load] = began + limit
        await self._wait_while_failing(self._recovering)
        self.served_since = self._journal.now()

    async def confirm_loads(self) -> bool:
        """Wait for loads that have failed again since `wait_for_loads`; return whether any had."""
        return await self._wait_while_failing(self._journal.now() - POLL_SECONDS)

    async def _wait_while_failing(self, since: float) -> bool:
        """Wait until no load `_is_awaited`, and return whether any was."""
        note_at = trio.current_time() + NOTE_SECONDS
        has_waited = False
        while load := next((e for e in self._deadlines if self._is_awaited(e, since)), ""):
            has_waited = True
            if trio.current_time() > note_at:
                note_at += NOTE_SECONDS
                left = self._deadlines[load] - trio.current_time()
                text = f"waiting for the load {load} to succeed again, for at most {left:.0f}s more"
                self._journal.write(Note(self._journal.now(), text))
            await trio.sleep(POLL_SECONDS / 5)
        return has_waited

    def dead_loads(self) -> list[str]:
        return [e for e in self._deadlines if self._last_success.get(e, 0.0) < self._recovering]

    def _is_awaited(self, load: str, since: float) -> bool:
        """Whether a load has time left, and has not recovered or has been stalled `since` then."""
        if trio.current_time() >= self._deadlines[load]:
            return False
        oldest = self.recorded_until(load)
        is_stalled = oldest < since and self._last_success.get(load, 0.0) < since
        ops = self._after_healing.get(load, ())
        if is_stalled or not has_recovered(ops, self._rates[load], oldest):
            return True
        if load not in self._services:
            return False
        ready = self._endpoints.get(self._services[load], ())
        return not all_serve(
            [op for op in ops if op.t < oldest], ready, streak_of(self._rates[load])
        )

    async def wait_for_workloads(self, seconds: float) -> None:
        """Wait until all workloads are ready, and have stayed so for a while.

        Pods that have lost much of that time by waiting for a CPU get it back, once.
        """
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(LIST_SECONDS):
            await self._add_those_of_steps()
        if await self._wait_for_states(seconds):
            return
        pods = (pod for workload in self._workloads for pod in self._pods_of(workload.obj))
        unready = (pod for pod in pods if not meta.condition_is(pod, "Ready"))
        if lost := self._pods.starved_seconds(unready, seconds):
            text = f"waiting {lost:.0f}s longer, because the unready pods have lacked a CPU"
            self._journal.write(Note(self._journal.now(), text))
            await self._wait_for_states(lost)

    async def _wait_for_states(self, seconds: float) -> bool:
        """Record the states of the workloads, and return whether all became ready in time."""
        deadline = trio.current_time() + seconds
        recorded = dict[str, tuple[object, ...]]()
        note_at = trio.current_time() + NOTE_SECONDS
        latest = deadline + BACKOFF_SECONDS_MAX
        # One that gets ready just in time may still show that it stays so.
        with trio.move_on_at(deadline + STEADY_SECONDS_MAX + LIST_SECONDS) as scope:
            while self._workloads:
                if any(map(self._has_inherited_backoff, self._workloads)):
                    deadline = min(trio.current_time() + seconds, latest)
                    scope.deadline = deadline + STEADY_SECONDS_MAX + LIST_SECONDS
                with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(LIST_SECONDS):
                    for state in await self._states():
                        if recorded.get(state.name) != state[2:]:
                            recorded[state.name] = state[2:]
                            self._journal.write(state)
                        if state.state == "unready" and trio.current_time() > note_at:
                            note_at += NOTE_SECONDS
                            text = f"waiting for {state.name}: {state.problem}"
                            self._journal.write(Note(state.t, text))
                    states = {each[0] for each in recorded.values()}
                    is_late = trio.current_time() > deadline and "unready" in states
                    if states == {"ready"} or is_late:
                        return not is_late
                left = self._steady_at - self._journal.now()
                await trio.sleep(min(POLL_SECONDS, max(left, POLL_SECONDS / 50)))
        return False

    def _has_inherited_backoff(self, workload: _Workload) -> bool:
        """Whether a container has not run since healing, and had restarted before the first step.

        Each restart doubles the kubelet's delay, also if an earlier test has caused it.
        """
        for listed in workload.pods:
            pod = self._pods.pods.get(meta.key(listed))
            if pod is None or meta.uid(pod) != meta.uid(listed):
                continue
            restarted = {c["name"] for c in containers_of(listed) if c.get("restartCount")}
            for container in (c for c in containers_of(pod) if c["name"] in restarted):
                reason = container.get("state", {}).get("waiting", {}).get("reason")
                started = container.get("lastState", {}).get("terminated", {}).get("startedAt")
                is_waiting = reason == "CrashLoopBackOff" and started
                if is_waiting and self._pods.time_of(started) < self._recovering:
                    return True
        return False

    async def _states(self) -> list[WorkloadState]:
        self._steady_at = math.inf
        places = dict.fromkeys((w.kind, meta.namespace(w.obj) or None) for w in self._workloads)
        pages = [await self._client.list(kind, namespace) for kind, namespace in places]
        now = {_identity(obj): obj for page in pages for obj in page.items}
        return [
            WorkloadState(self._journal.now(), w.name, *self._state(w, now.get(_identity(w.obj))))
            for w in self._workloads
        ]

    def _state(
        self, workload: _Workload, obj: Obj | None
    ) -> tuple[Literal["unready", "settling", "ready"], str, str | None]:
        """The state, the problem and the cause of a `WorkloadState`."""
        if obj is None or meta.deleting(obj):
            # Faults delete only pods. All else that is gone was deleted by a step.
            is_lost = workload.kind is PODS and self._was_hit(workload)
            return ("unready", "it is gone", "") if is_lost else ("ready", "", None)
        pods = self._pods_of(obj)
        had_condition = workload.kind not in KINDS and meta.condition_is(workload.obj, "Ready")
        lost_condition = had_condition and not meta.condition_is(obj, "Ready")
        problem = workload.why_pods_not_ready(obj, pods) or why_not_ready(obj)
        if not problem and lost_condition:
            problem = "it is not ready"
        if problem:
            self._unready_at[workload.name] = self._journal.now()
            waiting = [each for pod in pods for each in _waiting(pod)]
            waiting.sort(key=lambda each: each[0] not in BROKEN)
            reason, text = waiting[0] if waiting else ("", "")
            return "unready", problem + text, Cause.BROKEN.value if reason in BROKEN else ""
        changes = [self._pods.changed.get(meta.key(pod), 0.0) for pod in pods]
        # The list can show a restart before the watch of pods has reported it.
        changes.append(self._unready_at.get(workload.name, 0.0))
        disturbed = max([*changes, self._healed if self._was_hit(workload) else 0.0])
        lives = list(self._crash_lives(pods))
        if not self._lease_holders.isdisjoint(map(meta.key, pods)):
            # A leader exits when it loses its Lease, so one exit suggests no crash loop.
            lives = [life for life in lives if life < STEADY_SECONDS_MAX]
        needed = max([STEADY_SECONDS, *(2 * life for life in lives)])
        steady_at = disturbed + min(needed, STEADY_SECONDS_MAX)
        if disturbed > self._begun and self._journal.now() < steady_at:
            self._steady_at = min(self._steady_at, steady_at)
            return "settling", "its pods restart or change their readiness again and again", ""
        return "ready", "", None

    def _crash_lives(self, pods: Iterable[Obj]) -> Iterator[float]:
        """Yield the run time of each container that exited without being killed by a fault."""
        for each in (status for pod in pods for status in containers_of(pod)):
            ended = each.get("lastState", {}).get("terminated", {})
            by_itself = ended.get("exitCode") != KILLED or ended.get("reason") == "OOMKilled"
            with contextlib.suppress(KeyError, TypeError, ValueError):
                start, end = (self._pods.time_of(ended[key]) for key in ("startedAt", "finishedAt"))
                # A liveness probe kills like a fault, but also after healing.
                if end > self._healed + 1 or (by_itself and each["restartCount"] > 1):
                    yield end - start


def _is_workload(obj: Obj) -> bool:
    """Whether an object has a readiness of its own, and is meant to keep it."""
    if meta.deleting(obj):
        return False
    if obj["kind"] == "Pod" and meta.namespace(obj) == "kube-system":
        return False
    if obj["kind"] in ("Pod", "ReplicaSet", "Job"):
        return not any(e.get("controller") for e in obj["metadata"].get("ownerReferences", ()))
    return obj["apiVersion"] == "apps/v1" or meta.condition_is(obj, "Ready")


def _has_failed(obj: Obj) -> bool:
    return (obj.get("status") or {}).get("phase") == "Failed" or meta.condition_is(obj, "Failed")


def _identity(obj: Obj) -> tuple[str, str, str]:
    return obj["kind"], meta.namespace(obj) or "default", obj["metadata"].get("name", "")


def _selects(entry: ObjectState, obj: Obj) -> bool:
    word, _, name = entry.ref.partition("/")
    kind = by_name(word)
    is_kind = kind.kind == obj["kind"] if kind else word.lower().startswith(obj["kind"].lower())
    is_named = _identity(obj)[1:] == (entry.namespace, name or meta.name(obj))
    return is_kind and is_named and parse_labels(entry.selector).matches(meta.labels(obj))


def _is_about_readiness(entry: ObjectState) -> bool:
    if entry.absent or entry.count == 0 or entry.condition.lower().endswith(("=false", "=unknown")):
        return True
    return entry.equals is not None and bool(
        re.search("(?i)ready|available|phase|state", entry.path)
    )


def _waiting(pod: Obj) -> Iterator[tuple[str, str]]:
    """Yield the reason and a parenthesized detail for each waiting container."""
    for each in containers_of(pod):
        if reason := each.get("state", {}).get("waiting", {}).get("reason"):
            yield reason, f" ({meta.name(pod)}: {reason}, restarts: {each.get('restartCount', 0)})"
