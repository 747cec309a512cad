"""The task that manages one pod on this node, from start to end.

It looks at the containers, asks `plan`, carries out the actions, and looks again. With nothing to
do, it sleeps until something changes or a back-off ends. `_end` ends pods that are deleted or
finished. The status goes to the status manager. A round that fails is reported and repeated.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

import attrs
import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, parse_time
from k8slite.api.status import CONFLICT, NOT_FOUND, ignoring
from k8slite.kubelet.containers.messages import termination_message
from k8slite.kubelet.containers.pod_volumes import PodVolumes
from k8slite.kubelet.containers.resizer import Resizer
from k8slite.kubelet.containers.setup import PodSetup
from k8slite.kubelet.containers.termination import give_back, remove_pod, stop_containers
from k8slite.kubelet.containers.waiting import record_waiting
from k8slite.kubelet.context import Context
from k8slite.kubelet.node.allocations import Allocation
from k8slite.kubelet.plan import (
    Action,
    CreateSandbox,
    KillContainer,
    Plan,
    RemoveContainer,
    RemoveSandbox,
    StartContainer,
    StopSandbox,
    Waiting,
    backoff_key,
    is_outdated,
    plan,
    waiting_for_pod,
)
from k8slite.kubelet.pods import (
    SHOWN,
    TERMINAL,
    Observed,
    all_containers,
    deletion,
    find_container,
    grace_seconds,
    phase,
)
from k8slite.kubelet.probes.machine import ProbeKind
from k8slite.kubelet.probes.manager import ProbeManager
from k8slite.kubelet.problem import describe
from k8slite.kubelet.restarts import JointRestarts
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus
from k8slite.kubelet.status import OWN_FIELDS, Facts, make_status
from k8slite.kubelet.syncs import JITTER, PodSyncs
from k8slite.recovery import recover

log = logging.getLogger(__name__)

RELIST_SECONDS = 1.0
"""The delay of the status after a new image was started. Kubernetes' kubelet sees the result only
in its next listing of containers, and clients read the status in between."""
BY_KUBELET = "TerminationByKubelet"
EVICTION_GRACE_SECONDS = 1.0
"""The grace period after a hard eviction threshold was reached."""
DEADLINE = "Pod was active on the node longer than the specified deadline"
ENOUGH = 200  # the maximum number of planning rounds without a pause, in case they have no effect


@attrs.frozen
class _Ending:
    """Why a pod is being stopped.

    `grace` overrides its grace period unless None. `disrupted` means that the pod is not at fault.
    """

    reason: str = ""
    message: str = ""
    grace: float | None = None
    disrupted: bool = False


class PodWorker:
    """Drives one pod through its lifecycle on the node.

    `run` is the task; other tasks call `update`, `removed` and `wake`.
    """

    def __init__(self, context: Context, pod: Obj, *, done: Callable[[str], None]) -> None:
        self.pod = pod
        self.uid: str = pod["metadata"]["uid"]
        self._context = context
        self._done = done
        self._wake = trio.Event()
        self._interrupt: trio.CancelScope | None = None
        self._removed = False
        self._volumes = PodVolumes(context)
        self._setup = PodSetup(context, self._volumes, self._retry_delay)
        self._syncs = PodSyncs(context, self._volumes)
        self._resizer = Resizer(context)
        self._joint_restarts = JointRestarts(
            context.paths.joint_restarts(self.uid) if context.on_disk else None
        )
        self._waiting: dict[str, Waiting] = {}
        self._restart: set[str] = set()
        """The IDs of containers that were killed in order to start them again."""
        self._replacing: list[ContainerStatus] = []
        self._messages: dict[str, str] = {}
        self._last: Obj = {}
        self._tries = 0
        self._delete_at = 0.0
        self._ending: _Ending | None = None
        self._probes: ProbeManager | None = None
        self._observed: Observed | None = None
        self._acting = False
        """Whether actions are being carried out, during which the status shows `_observed`."""
        self._began = context.host.now()

    # ------------------------------------------------------------ called by other tasks

    def wake(self) -> None:
        self._wake.set()

    def update(self, pod: Obj) -> None:
        """Handle a new version of the pod from the API server."""
        before, self.pod = self.pod, pod
        self._context.statuses.seen(pod)
        if any(pod["metadata"].get(f) != before["metadata"].get(f) for f in SHOWN):
            self._volumes.expire()  # they may show it
        if deletion(pod) != deletion(before) and self._interrupt is not None:
            self._interrupt.cancel()  # the current action may take longer than the new grace period
        self.wake()

    def removed(self) -> None:
        """Handle the pod's removal from the API server."""
        self._removed = True
        if self._interrupt is not None:
            self._interrupt.cancel()
        self.wake()

    @property
    def is_removed(self) -> bool:
        return self._removed

    def allocation(self) -> Allocation:
        return self._resizer.allocation(self.pod, is_ending=self._is_over())

    def replace(self, container_ids: Collection[str]) -> None:
        """Start these containers again once they have ended, whatever their restart policy."""
        self._restart.update(container_ids)

    def reject(self, reason: str, message: str) -> None:
        """Reject the pod because it may not run on this node. Call this only before `run`."""
        self._ending = _Ending(reason, f"Pod was rejected: {message}")
        self._context.event(self.pod, "Warning", reason, message)
        self._context.metrics.rejections.add(reason)

    def evict(self, reason: str, message: str) -> None:
        """End the pod at once; its phase becomes Failed."""
        if self._ending is not None:
            return
        self._context.event(self.pod, "Warning", reason, message)
        self._ending = _Ending(reason, message, EVICTION_GRACE_SECONDS, disrupted=True)
        if self._interrupt is not None:
            self._interrupt.cancel()
        self.wake()

    # ------------------------------------------------------------ the task

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self._probes = ProbeManager(
                self._context.host,
                self._context.runtime,
                nursery,
                changed=self._health_changed,
                report=self._report_probe,
                count=partial(self._context.metrics.probed, self.pod),
                waits_for_tick=self._context.config.timings.probes_wait_for_tick,
            )
            async with self._volumes.renewals.running():
                while not self._is_over():
                    await self._step(self._sync)
            while not self._removed or not await self._is_gone():
                await self._step(self._end)
            nursery.cancel_scope.cancel()
        self._context.statuses.forget(self.uid)
        self._context.metrics.forget(self.pod)
        for container in all_containers(self.pod):
            self._context.backoff.forget(backoff_key(self.pod, container))
        self._done(self.uid)

    def _is_over(self) -> bool:
        return (
            self._removed
            or self._ending is not None
            or bool(self.pod["metadata"].get("deletionTimestamp"))
            or phase(self.pod) in TERMINAL
            or self._last.get("phase") in TERMINAL
        )

    async def _step(self, work: Callable[[], Awaitable[float | None]]) -> None:
        """Do one round, then wait for a change or for the returned time."""
        self._wake = trio.Event()
        wake_at: float | None = None
        with trio.CancelScope() as self._interrupt:
            try:
                wake_at = await work()
            except Exception as error:  # of any type, for the reasons given at `problem.step`
                wake_at = self._fail(describe(error))
            else:
                if not self._setup.sandbox_failed:  # otherwise keep increasing the delay
                    self._tries = 0
        self._acting, self._replacing = False, []
        interrupted, self._interrupt = self._interrupt.cancelled_caught, None
        if interrupted:
            return
        wait = self._context.config.timings.resync * (1 + JITTER)
        if wake_at is not None:
            wait = min(wait, max(0.0, wake_at - self._context.host.now()))
        with trio.move_on_after(wait):
            await self._wake.wait()

    def _fail(self, message: str) -> float:
        """Show why a round has failed, and return when to try again."""
        log.warning("pod step failed pod=%s: %s", self._name(), message)
        if self._is_over():
            self._context.event(
                self.pod, "Warning", "FailedKillPod", f"error killing pod: {message}"
            )
        else:
            self._context.event(self.pod, "Warning", "FailedSync", f"error syncing pod: {message}")
            # A new kubelet that cannot list containers must not report running ones as missing.
            if self._observed or not self._basis()["status"].get("containerStatuses"):
                observed = self._observed or Observed()
                self._waiting |= waiting_for_pod(self.pod, observed, Waiting("SyncError", message))
                with recover("the status of a pod"):
                    self._report(observed)
        return self._context.host.now() + self._retry_delay()

    def _retry_delay(self) -> float:
        timings = self._context.config.timings
        self._tries += 1
        return min(timings.retry * 2.0 ** min(self._tries - 1, 16), timings.retry_max)

    def _name(self) -> str:
        return f"{self.pod['metadata']['namespace']}/{self.pod['metadata']['name']}"

    async def _observe(self, replaced: Collection[str] = ()) -> Observed:
        runtime = self._context.runtime
        observed = Observed(
            tuple(await runtime.list_pod_sandbox(self.uid)),
            tuple(await runtime.list_containers(self.uid)),
        )
        for status in observed.containers:
            if status.state is ContainerState.EXITED and status.id not in self._messages:
                container = find_container(self.pod, status.name)
                self._messages[status.id] = await termination_message(container, status)
                if status.finished_at >= self._began:  # otherwise an earlier kubelet saw it
                    self._context.metrics.container_terminated(self.pod, status)
        assert self._probes is not None, "run has made it"
        sandbox = observed.sandboxes[0] if observed.sandboxes else None
        ip = (sandbox.ip if sandbox else "") or self._context.config.node_ip
        self._probes.sync(self.pod, observed.running(), ip, replaced)
        self._observed = observed
        return observed

    async def _sync(self) -> float | None:
        """Carry out what the plan asks for, and return when to look again."""
        assert self._probes is not None, "run has made it"
        if self._past_deadline():
            self._ending = _Ending("DeadlineExceeded", DEADLINE)
            self._context.event(self.pod, "Normal", "DeadlineExceeded", DEADLINE)
            return self._context.host.now()
        killed: Collection[str] = ()
        is_sandbox_new = False
        for _ in range(ENOUGH):
            observed = await self._observe(killed)
            kills, resize_at = await self._resizer.sync(self.pod, observed)
            if kills:
                made = Plan(tuple(kills), replaced=tuple(kill.id for kill in kills))
            else:
                made = self._plan(observed, killed)
                # Kubernetes' kubelet reports a pod's address only after starting its containers.
                is_early = is_sandbox_new and bool(made.actions) and self._context.starts_slowly
                if self._report(observed, delays_address=is_early)["phase"] in TERMINAL:
                    return self._context.host.now()
            if not made.actions and not killed:
                await self._syncs.settle(self.pod, observed, self._probes)
                return self._soonest(made.wake_at, resize_at, self._syncs.due_at)
            killed = made.replaced
            self._restart.update(killed)
            await self._carry_out(made.actions, observed)
            is_sandbox_new = any(isinstance(action, CreateSandbox) for action in made.actions)
        return self._fail(f"the runtime does not carry out {made.actions}")

    def _plan(self, observed: Observed, just_killed: Collection[str]) -> Plan:
        """Plan the next actions, and note for the status which containers wait or are replaced."""
        assert self._probes is not None, "run has made it"
        now = self._context.host.now()
        made = plan(
            self.pod,
            observed,
            now=now,
            backoff=self._context.backoff,
            failures=self._setup.failures(self.pod),
            health=self._probes.health(),
            since=self._joint_restarts.since(self.pod, observed, now),
            restart=self._restart,
            just_killed=just_killed,
        )
        record_waiting(self._context, self.pod, self._waiting, made.waiting)
        self._waiting = dict(made.waiting)
        last = (observed.latest(a.name) for a in made.actions if isinstance(a, StartContainer))
        self._replacing = [each for each in last if each is not None and each.id in self._restart]
        return made

    def _soonest(self, *wake_at: float | None) -> float | None:
        return min((at for at in (*wake_at, self._deadline()) if at is not None), default=None)

    def _deadline(self) -> float | None:
        seconds = self.pod["spec"].get("activeDeadlineSeconds")
        started: str | None = self._basis()["status"].get("startTime")
        return parse_time(started) + float(seconds) if seconds is not None and started else None

    def _past_deadline(self) -> bool:
        deadline = self._deadline()
        return deadline is not None and deadline <= self._context.host.now()

    # ------------------------------------------------------------ actions

    async def _carry_out(self, actions: Sequence[Action], observed: Observed) -> None:
        """Execute the planned actions in order.

        As in Kubernetes, the status shows a container's stop and restart only once both are done.
        """
        has_new_image = any(
            is_outdated(find_container(self.pod, old.name) or {}, old) for old in self._replacing
        )
        began = trio.current_time()
        self._acting = True
        for action in actions:
            await self._execute(action, observed)
        if actions:
            kind = "sync" if observed.containers else "create"
            self._context.metrics.sync_seconds.observe(trio.current_time() - began, kind)
        if has_new_image:
            await trio.sleep(RELIST_SECONDS)
        elif self._context.starts_slowly and any(isinstance(a, StartContainer) for a in actions):
            # Until its next listing, Kubernetes' kubelet neither probes nor reports a container.
            await trio.sleep(
                -self._context.host.now() % self._context.config.timings.container_poll
            )
        self._acting, self._replacing = False, []

    async def _execute(self, action: Action, observed: Observed) -> None:
        runtime, network = self._context.runtime, self._context.network
        match action:
            case CreateSandbox():
                await self._setup.create_sandbox(self.pod, action.attempt)
            case StopSandbox():
                await runtime.stop_pod_sandbox(action.id, network)
            case RemoveSandbox():
                await runtime.remove_pod_sandbox(action.id)
            case StartContainer():
                await self._start(action, observed)
            case KillContainer():
                await self._kill(action)
            case RemoveContainer():
                await runtime.remove_container(action.id)
                self._messages.pop(action.id, None)
                self._restart.discard(action.id)

    async def _start(self, action: StartContainer, observed: Observed) -> None:
        granted = self._resizer.granted(self.pod)
        container = find_container(granted, action.name)
        assert container is not None, "planned from the specification"
        await self._setup.start(
            granted, container, action.attempt, observed, backs_off=action.backs_off
        )

    async def _kill(self, action: KillContainer) -> None:
        assert self._probes is not None, "run has made it"
        own = self._probes.grace_of(action.id)
        self._context.event(self.pod, "Normal", "Killing", action.message, action.name)
        await stop_containers(
            self._context,
            self.pod,
            [await self._context.runtime.container_status(action.id)],
            0.0 if not action.polite else grace_seconds(self.pod) if own is None else own,
        )

    # ------------------------------------------------------------ status

    def _health_changed(self) -> None:
        """Report a new probe result, even while containers are being stopped or started."""
        if self._acting and self._observed is not None:
            self._report(self._observed)
        self.wake()

    def _report_probe(self, container: Obj, reason: str, text: str) -> None:
        self._context.event(self.pod, "Warning", reason, text, container["name"])

    def _basis(self) -> Obj:
        """Return the pod with our last status, which may not be in the API yet."""
        status = dict(self.pod.get("status") or {})
        if status.get("phase") not in TERMINAL:
            for field in OWN_FIELDS:
                if field != "conditions" and field in self._last:
                    status[field] = self._last[field]
        ours = {c["type"]: c for c in self._last.get("conditions") or ()}
        theirs = [c for c in status.get("conditions") or () if c["type"] not in ours]
        status["conditions"] = [*theirs, *ours.values()]
        return self._resizer.granted({**self.pod, "status": status})

    def _report(
        self, observed: Observed, *, ending: bool = False, delays_address: bool = False
    ) -> Obj:
        assert self._probes is not None, "run has made it"
        ended = self._ending or _Ending()
        facts = Facts(
            now=self._context.host.now(),
            host_ips=self._context.config.node_ips,
            pod_cidr=self._context.config.pod_cidr,
            runtime=self._context.runtime.name,
            read_only_below=self._context.runtime.features.read_only_below,
            waiting={} if ending else self._waiting,
            ready=self._probes.ready(),
            started=self._probes.health().started,
            messages=self._messages,
            devices=self._context.devices_of(self.pod),
            ending=ending,
            delays_address=delays_address,
            replacing=[each.name for each in self._replacing],
            reason=ended.reason,
            message=ended.message,
            special={
                **self._resizer.conditions,
                **({"DisruptionTarget": (BY_KUBELET, ended.message)} if ended.disrupted else {}),
            },
        )
        status = make_status(self._basis(), observed, facts)
        statuses = self._context.statuses
        if not self._removed and (status != self._last or statuses.differs(self.uid, status)):
            statuses.set(self.pod, status)
        was = self._last.get("phase") or phase(self.pod)
        if (was, status["phase"]) == ("Pending", "Running"):
            self._context.metrics.pod_start_seconds.observe(facts.now - self._began)
        self._last = status
        return status

    # ------------------------------------------------------------ termination

    async def _end(self) -> float | None:
        """Advance termination: stop containers and sandbox, then volumes, status and API object."""
        assert self._probes is not None, "run has made it"
        self._probes.stop(ProbeKind.LIVENESS, ProbeKind.STARTUP)
        observed = await self._observe()
        self._waiting = {}
        self._report(observed)
        self._acting = True
        await stop_containers(
            self._context, self.pod, observed.running(), self._grace_left(), tell=True
        )
        self._acting = False
        network, runtime = self._context.network, self._context.runtime
        for sandbox in await runtime.list_pod_sandbox(self.uid):
            if sandbox.ready:
                await runtime.stop_pod_sandbox(sandbox.id, network)
        await give_back(self._context, self.uid)
        observed = await self._observe()
        if self._removed:
            await remove_pod(self._context, self.pod)
            return self._context.host.now()
        self._report(observed, ending=True)
        if self.pod["metadata"].get("deletionTimestamp"):
            await self._context.statuses.flush(self.uid)
            now = self._context.host.now()
            if not self._removed and now >= self._delete_at:  # a finalizer may delay it
                await self._delete()
                self._delete_at = now + self._context.config.timings.retry_max
            return self._delete_at
        return None

    def _grace_left(self) -> float:
        if self._ending is not None and self._ending.grace is not None:
            return self._ending.grace
        grace = grace_seconds(self.pod)
        asked = self.pod["metadata"].get("deletionTimestamp")
        if not asked:
            return grace
        if self._removed:  # a forced deletion has cut its grace period short
            return 0.0
        # deletionTimestamp is the end of the grace period; limited to it because of clock skew.
        left = parse_time(asked) - self._context.host.now()
        return max(0.0 if grace == 0 else 1.0, min(float(grace), left + 1.0))

    async def _delete(self) -> None:
        meta = self.pod["metadata"]
        with ignoring(NOT_FOUND, CONFLICT):
            await self._context.api.delete(
                PODS, meta["name"], meta["namespace"], grace_period_seconds=0, uid=self.uid
            )

    async def _is_gone(self) -> bool:
        runtime, uid = self._context.runtime, self.uid
        return not (await runtime.list_pod_sandbox(uid) or await runtime.list_containers(uid))
