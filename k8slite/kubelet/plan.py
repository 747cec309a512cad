"""Decides what to do next for one pod. Pure: from the pod, its containers and the time to actions.

The rules are those of the kubelet's computePodActions, in steps: the caller carries out the
actions, looks at the containers again, and plans again, until there is nothing to do before
`wake_at`. Pods that are being deleted or have finished are handled by `termination`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

import attrs

from k8slite.api.helpers.restarts import restart_policy, should_restart
from k8slite.api.meta import Obj
from k8slite.api.values.duration import format_duration
from k8slite.kubelet.pods import (
    Observed,
    all_containers,
    containers,
    ephemeral_containers,
    full_name,
    init_containers,
    is_sidecar,
    spec_hash,
)
from k8slite.kubelet.restarts import RESTARTING_ALL
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus
from raftkv.base.backoff import Backoff

SANDBOX: Final = ""
"""The key of the sandbox's failure among those of containers."""


@attrs.frozen
class CreateSandbox:
    attempt: int


@attrs.frozen
class StopSandbox:
    id: str


@attrs.frozen
class RemoveSandbox:
    id: str


@attrs.frozen
class StartContainer:
    """Pull the image, create the container and start it. `attempt` becomes the restart count.

    `backs_off` is false if this restart does not lengthen the next back-off.
    """

    name: str
    attempt: int
    backs_off: bool = attrs.field(default=True, repr=False)


@attrs.frozen
class KillContainer:
    """Stop the container; `message` says why. The next plan decides whether it starts again.

    If `polite` is true, run its `preStop` hook first, and respect its grace period.
    """

    id: str
    name: str
    message: str
    polite: bool = True


@attrs.frozen
class RemoveContainer:
    id: str


Action = (
    CreateSandbox | StopSandbox | RemoveSandbox | StartContainer | KillContainer | RemoveContainer
)


@attrs.frozen
class Waiting:
    """Why a container is not running yet, as shown in its status.

    An empty `reason` stands for ContainerCreating or PodInitializing. If `trying` is true, the
    container is being started and this is the reason for the previous failure.
    """

    reason: str
    message: str = ""
    trying: bool = False


@attrs.frozen
class Failure:
    """The last attempt to start a container failed before it had a process.

    It is tried again after `retry_at`. From `later_at` on, its status shows `later`.
    """

    waiting: Waiting
    retry_at: float
    later_at: float = 0.0
    later: Waiting | None = None

    def said(self, now: float) -> Waiting:
        return self.waiting if self.later is None or self.later_at > now else self.later


@attrs.frozen
class Health:
    """Results of probes by container id. Missing: no such probe has a result yet."""

    failed_liveness: frozenset[str] = frozenset()
    failed_startup: frozenset[str] = frozenset()
    started: frozenset[str] = frozenset()


@attrs.frozen
class Plan:
    """The next actions for a pod.

    `waiting` is keyed by container name. `wake_at` is None if there is nothing to do until
    something changes. `replaced` holds the IDs of containers that are killed in order to restart.
    """

    actions: tuple[Action, ...] = ()
    waiting: Mapping[str, Waiting] = attrs.field(factory=dict)
    wake_at: float | None = None
    replaced: tuple[str, ...] = ()


@attrs.define
class _Draft:
    """A plan that is being made."""

    pod: Obj
    observed: Observed
    now: float
    backoff: Backoff
    failures: Mapping[str, Failure]
    health: Health
    since: float
    restart: Collection[str]
    just_killed: Collection[str]
    replaced: list[str] = attrs.field(factory=list)
    actions: list[Action] = attrs.field(factory=list)
    waiting: dict[str, Waiting] = attrs.field(factory=dict)
    wake_at: float | None = None

    def wake(self, at: float) -> None:
        self.wake_at = at if self.wake_at is None else min(self.wake_at, at)

    def here(self, status: ContainerStatus | None) -> bool:
        """Return whether the container belongs to the current sandbox and was not made before a
        restart of the pod.
        """
        sandbox = self.observed.sandbox
        if status is None or sandbox is None or status.sandbox_id != sandbox.id:
            return False
        return not self.stale(status)

    def stale(self, status: ContainerStatus) -> bool:
        return status.created_at < self.since


def backoff_key(pod: Obj, container: Obj) -> str:
    return f"{pod['metadata']['uid']}/{container['name']}/{spec_hash(container)}"


def plan(
    pod: Obj,
    observed: Observed,
    *,
    now: float,
    backoff: Backoff,
    failures: Mapping[str, Failure],
    health: Health,
    since: float = 0.0,
    restart: Collection[str] = (),
    just_killed: Collection[str] = (),
) -> Plan:
    """Return the next actions for a pod that should be running.

    `backoff` is not modified. All containers created before `since` must be restarted. `restart`
    holds IDs from `Plan.replaced`, whose containers start again whatever their exit code.
    `just_killed` holds those of the plan that was carried out immediately before this one.
    """
    draft = _Draft(pod, observed, now, backoff, failures, health, since, restart, just_killed)
    if observed.sandbox is None:
        _plan_sandbox(draft)
    elif not _plan_new_life(draft):
        _plan_leftovers(draft)
        _plan_ephemeral(draft)
        if _plan_init(draft):
            for container in containers(pod):
                _plan_container(draft, container)
    return Plan(tuple(draft.actions), draft.waiting, draft.wake_at, tuple(draft.replaced))


def _plan_new_life(draft: _Draft) -> bool:
    """Stop the running containers before a restart of the whole pod.

    Returns True while any of them remain.
    """
    if not draft.since:
        return False
    for container in (*init_containers(draft.pod), *containers(draft.pod)):
        status = draft.observed.latest(container["name"])
        if status is not None and draft.stale(status):
            draft.waiting[status.name] = Waiting(RESTARTING_ALL)
    running = [status for status in draft.observed.running() if draft.stale(status)]
    for status in running:
        text = f"Container {status.name} will be restarted with all of its pod"
        draft.actions.append(KillContainer(status.id, status.name, text, polite=False))
    return bool(running)


def _plan_sandbox(draft: _Draft) -> None:
    """Replace a missing or dead sandbox, after its containers have ended, if it is still needed."""
    observed, pod = draft.observed, draft.pod
    if not _wants_sandbox(draft):
        return
    failure = draft.failures.get(SANDBOX)
    if failure is not None:
        draft.waiting.update(waiting_for_pod(pod, observed, failure.waiting))
        if failure.retry_at > draft.now:
            draft.wake(failure.retry_at)
            return
    for status in observed.running():
        draft.actions.append(KillContainer(status.id, status.name, "Pod sandbox changed"))
    for sandbox in observed.sandboxes:
        draft.actions.append(StopSandbox(sandbox.id))
    attempt = observed.sandboxes[0].attempt + 1 if observed.sandboxes else 0
    draft.actions.append(CreateSandbox(attempt))
    assert pod["spec"]["containers"], "the API refuses a pod without containers"


def waiting_for_pod(pod: Obj, observed: Observed, why: Waiting) -> dict[str, Waiting]:
    """Return the containers that an error of the whole pod keeps from running, each with that
    reason.
    """
    found = {}
    for container in all_containers(pod):
        status = observed.latest(container["name"])
        if status is None or status.state is ContainerState.CREATED:
            found[container["name"]] = why
    for container in containers(pod):
        status = observed.latest(container["name"])
        if status is None or status.state is not ContainerState.EXITED:
            continue
        if should_restart(pod["spec"], container, status.exit_code):
            found[status.name] = why
    return found


def _wants_sandbox(draft: _Draft) -> bool:
    pod, observed = draft.pod, draft.observed
    ran = [observed.latest(container["name"]) for container in containers(pod)]
    if not observed.sandboxes:
        return True
    never = all(
        restart_policy(pod["spec"], c) == "Never" and not c.get("restartPolicyRules")
        for c in containers(pod)
    )
    if never and any(status is not None for status in ran):
        return False
    return any(
        status is None
        or status.state is not ContainerState.EXITED
        or should_restart(pod["spec"], container, status.exit_code)
        for container, status in zip(containers(pod), ran, strict=True)
    )


def _plan_leftovers(draft: _Draft) -> None:
    """Remove old sandboxes. Of each container, keep the last two runs."""
    observed = draft.observed
    sandbox = observed.sandbox
    assert sandbox is not None, "the caller has looked"
    counts: dict[str, int] = {}
    for status in reversed(observed.containers):
        if status.state is ContainerState.RUNNING:
            if status.sandbox_id != sandbox.id:
                draft.actions.append(KillContainer(status.id, status.name, "Pod sandbox changed"))
            continue
        counts[status.name] = counts.get(status.name, 0) + 1
        if counts[status.name] > 2:
            draft.actions.append(RemoveContainer(status.id))
    kept = {c.sandbox_id for c in observed.containers}
    for old in observed.sandboxes[1:]:
        if old.id not in kept:
            draft.actions.append(RemoveSandbox(old.id))
        elif old.ready:
            draft.actions.append(StopSandbox(old.id))


def _plan_ephemeral(draft: _Draft) -> None:
    """Start each ephemeral container once, independently of the other containers."""
    for container in ephemeral_containers(draft.pod):
        status = draft.observed.latest(container["name"])
        if status is None:
            _start(draft, container, None)
        elif status.state is ContainerState.CREATED:
            _replace_created(draft, container, status)


def _plan_init(draft: _Draft) -> bool:
    """Run init containers in order. True if the pod's main containers may start."""
    observed, pod = draft.observed, draft.pod
    initialized = any(draft.here(observed.latest(c["name"])) for c in containers(pod))
    for container in init_containers(pod):
        status = observed.latest(container["name"])
        if is_sidecar(container):
            _plan_container(draft, container)
            if initialized:
                continue
            if status is None or not draft.here(status):
                return False
            if status.id not in draft.health.started:
                return False
        elif initialized:
            continue
        elif not draft.here(status):
            _start(draft, container, status)
            return False
        else:
            assert status is not None, "what is here exists"
            if status.state is ContainerState.EXITED and status.exit_code == 0:
                continue
            if status.state is ContainerState.EXITED:
                if should_restart(pod["spec"], container, status.exit_code):
                    _start(draft, container, status)
            elif status.state is ContainerState.CREATED:
                _replace_created(draft, container, status)
            return False
    return True


def _plan_container(draft: _Draft, container: Obj) -> None:
    status = draft.observed.latest(container["name"])
    if status is None:
        _start(draft, container, None)
    elif status.state is ContainerState.RUNNING:
        _plan_running(draft, container, status)
    elif status.state is ContainerState.CREATED:
        _replace_created(draft, container, status)
    elif (
        draft.stale(status)
        or status.id in draft.restart
        or should_restart(draft.pod["spec"], container, status.exit_code)
    ):
        _start(draft, container, status)


def _plan_running(draft: _Draft, container: Obj, status: ContainerStatus) -> None:
    """Kill a container that has failed a probe, or whose image has changed. The latter starts
    again even with the restart policy Never.
    """
    again = restart_policy(draft.pod["spec"], container) != "Never"
    if is_outdated(container, status):
        why, again = "definition changed", True
    elif status.id in draft.health.failed_liveness:
        why = "failed liveness probe"
    elif status.id in draft.health.failed_startup:
        why = "failed startup probe"
    else:
        return
    message = f"Container {status.name} {why}"
    if again:
        message += ", will be restarted"
        draft.replaced.append(status.id)
    draft.actions.append(KillContainer(status.id, status.name, message))


def is_outdated(container: Obj, status: ContainerStatus) -> bool:
    """Return whether the container was made from another image than the spec names."""
    return bool(status.spec_hash) and status.spec_hash != spec_hash(container)


def _replace_created(draft: _Draft, container: Obj, status: ContainerStatus) -> None:
    """Recreate a container that was created but never started because a kubelet died."""
    draft.actions.append(RemoveContainer(status.id))
    _start(draft, container, None, attempt=status.attempt)


def _start(
    draft: _Draft, container: Obj, last: ContainerStatus | None, *, attempt: int = 0
) -> None:
    """Start the container, unless it must wait after a failure."""
    name = container["name"]
    failure = draft.failures.get(name)
    if failure is not None:
        draft.waiting[name] = attrs.evolve(failure.said(draft.now), trying=True)
    backs_off = True
    if last is not None:
        attempt = last.attempt + 1
        key = backoff_key(draft.pod, container)
        until = draft.backoff.wait_until(key, last.finished_at)
        if last.id in draft.just_killed:
            # Kubernetes decides with what it saw before the kill, so it counts from the end of the
            # run before. If that says to wait, its next sync counts from the end of this run.
            earlier = draft.observed.before(last)
            backs_off = earlier is not None
            if earlier is None or draft.backoff.wait_until(key, earlier.finished_at) <= draft.now:
                until = last.finished_at
        if until > last.finished_at:
            delay = format_duration(draft.backoff.delay(key))
            message = (
                f"back-off {delay} restarting failed container={name} pod={full_name(draft.pod)}"
            )
            trying = until <= draft.now
            draft.waiting[name] = Waiting("CrashLoopBackOff", message, trying)
            if not trying:
                draft.wake(until)
                return
    if failure is not None and failure.retry_at > draft.now:
        draft.waiting[name] = failure.said(draft.now)
        changes_at = failure.later_at if failure.later is not None else 0.0
        draft.wake(changes_at if changes_at > draft.now else failure.retry_at)
        return
    draft.actions.append(StartContainer(name, attempt, backs_off))
