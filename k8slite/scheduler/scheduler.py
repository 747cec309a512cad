"""The scheduler's loop: it decides for one pod at a time, while bindings run in parallel.

`handlers` keeps the snapshot and the queue up to date. `_schedule_one` decides, assumes the pod on
its node, and starts the binding (`binding`). For pods without a node, status and events are written
in the background. An error in a plugin fails only that pod (`guard`).
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import trio
from attrs import field, frozen

from k8slite.client.api import Api
from k8slite.client.build_info import export_build_info
from k8slite.client.client import ClientConfig, open_client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.events import EventRecorder, open_event_recorder
from k8slite.client.handler_errors import HandlerErrors
from k8slite.client.informer import SharedInformers, open_informers
from k8slite.client.leader import LeaderElectionConfig, LeaderState, run_leader_elected
from k8slite.client.metrics import Metrics, open_metrics_server
from k8slite.client.rest_metrics import export_leadership
from k8slite.scheduler.bind.status import write_refusal
from k8slite.scheduler.binding import BINDINGS_MAX, Binder, PodGone
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.config import DEFAULT_CONFIGURATION, Configuration, build_profiles
from k8slite.scheduler.cycle.decide import Feasible, choose, decide, find_feasible
from k8slite.scheduler.errors import PodErrors
from k8slite.scheduler.extenders import ExtenderFailed, Extenders
from k8slite.scheduler.framework import Handle
from k8slite.scheduler.guard import PluginFailed
from k8slite.scheduler.handlers import Watchers
from k8slite.scheduler.hints import ASSIGNED_POD, Action, Change
from k8slite.scheduler.loader import find_plugin
from k8slite.scheduler.metrics import Measures
from k8slite.scheduler.plugin_api import Services
from k8slite.scheduler.profile import Profile
from k8slite.scheduler.queue import SchedulingQueue
from k8slite.scheduler.results import Decision, PostFilterResult
from raftkv.base.host import Address, Host
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

FLUSH_SECONDS = 30.0
SHOWN = {
    "active": "active",
    "backoff": "backoff",
    "unschedulable": "unschedulable",
    "gated": "gated",
    "in hand": "in-flight",
}


@frozen(kw_only=True)
class SchedulerConfig:
    """The configuration of the scheduler.

    `identity` must be unique to each process. `metrics` is the address of the metrics endpoint.
    """

    client: ClientConfig
    identity: str
    configuration: Configuration = DEFAULT_CONFIGURATION
    lease_seconds: float = 15.0
    renew_seconds: float = 10.0
    retry_seconds: float = 2.0
    resumes_lease: bool = True
    """See `LeaderElectionConfig.resumes`."""
    leader_elect: bool = True
    lease_name: str = "kube-scheduler"
    metrics: Address | None = None


class Scheduler:
    """A running replica. `metrics_address` is None without metrics."""

    def __init__(self) -> None:
        self.leader = LeaderState()
        self.bound = 0
        self.metrics = Metrics()
        export_build_info(self.metrics)
        self.metrics_address: Address | None = None

    @property
    def leading(self) -> bool:
        return self.leader.leading


@asynccontextmanager
async def open_scheduler(config: SchedulerConfig, host: Host) -> AsyncIterator[Scheduler]:
    """Run a replica, which leads whenever it holds the Lease. At the end it releases the Lease.

    Raises InvalidConfiguration if a plugin cannot be made.
    """
    build_profiles(config.configuration, find_plugin, lambda name: Handle(scheduler_name=name))
    scheduler = Scheduler()
    async with AsyncExitStack() as stack:
        if config.metrics is not None:
            server = open_metrics_server(host, config.metrics, scheduler.metrics)
            scheduler.metrics_address = await stack.enter_async_context(server)
        client = await stack.enter_async_context(open_client(config.client, host))
        scheduler.metrics.include(client.metrics)
        nursery = await stack.enter_async_context(open_background())
        nursery.start_soon(run_replica, client, config, host, scheduler)
        yield scheduler


async def run_replica(api: Api, config: SchedulerConfig, host: Host, scheduler: Scheduler) -> None:
    """Wait for leadership, lead, and wait again, until cancelled."""

    configured = config.configuration.election
    if not configured.get("leaderElect", config.leader_elect):
        scheduler.leader.leading = True
        await run_scheduling(api, config, host, scheduler)
        return

    async def lead(fenced: Api) -> None:
        await run_scheduling(fenced, config, host, scheduler)

    election = LeaderElectionConfig(
        name=configured.get("resourceName", config.lease_name),
        identity=config.identity,
        lease_seconds=configured.get("leaseDuration", config.lease_seconds),
        renew_seconds=configured.get("renewDeadline", config.renew_seconds),
        retry_seconds=configured.get("retryPeriod", config.retry_seconds),
        resumes=config.resumes_lease,
    )
    export_leadership(scheduler.metrics, election.name, lambda: scheduler.leading)
    while True:
        await run_leader_elected(api, host, election, lead, scheduler.leader)


async def run_scheduling(
    api: Api, config: SchedulerConfig, host: Host, scheduler: Scheduler | None = None
) -> None:
    """Schedule pods until cancelled."""
    component = config.configuration.profiles[0].scheduler_name
    async with (
        open_event_recorder(api, host, component) as recorder,
        open_informers(api, host) as informers,
        trio.open_nursery() as nursery,
    ):
        term = _Term(api, config.configuration, host, recorder, nursery, scheduler or Scheduler())
        try:
            await term.watch(informers)
            nursery.start_soon(term.flush)
            await term.schedule()
        finally:
            await term.aclose()


@frozen
class _Attempt:
    """One attempt to schedule a pod, and when it began."""

    info: PodInfo
    profile: Profile
    started: float = field(factory=trio.current_time)


class _Term:
    """The state of one period of leadership."""

    def __init__(
        self,
        api: Api,
        configuration: Configuration,
        host: Host,
        recorder: EventRecorder,
        nursery: trio.Nursery,
        scheduler: Scheduler,
    ) -> None:
        self._api = api
        self._host = host
        self._recorder = recorder
        self._nursery = nursery
        self._scheduler = scheduler
        self._snapshot = Snapshot()
        self._services = Services(api, host, recorder, self._snapshot, nursery, self._activate)
        self._measures = Measures(scheduler.metrics)
        self._errors = PodErrors(recorder, self._measures.errors)
        self._profiles = build_profiles(
            configuration,
            lambda own: self._errors.guard(find_plugin(own)),
            lambda own: Handle(self._snapshot, own, self._services),
        )
        self._services.use(self._profiles)
        if configuration.extenders:
            self._services.extenders = Extenders(configuration.extenders, host)
        self._queue = SchedulingQueue(
            self._profiles,
            backoff_min=configuration.backoff_seconds_min,
            backoff_max=configuration.backoff_seconds_max,
            on_error=self._not_enqueued,
        )
        self._watchers = Watchers(
            self._snapshot,
            self._queue,
            self._profiles,
            self._services.volumes,
            self._wake_up,
            lambda pod_uid: self._binder.cancel(pod_uid),
        )
        self._wake = trio.Event()
        self._slots = trio.Semaphore(BINDINGS_MAX)
        self._binder = Binder(
            api,
            host,
            self._snapshot,
            self._services,
            self._slots,
            self._bound,
            self._report_failure,
            self._watchers.on_pod,
            self._errors.report,
        )
        self._start = 0
        self._measures.watch_queue(self._queue.count, SHOWN)

    async def watch(self, informers: SharedInformers) -> None:
        informers.errors = HandlerErrors(self._nursery, self._errors.show_handler_error)
        await self._watchers.watch(informers)

    async def aclose(self) -> None:
        if self._services.extenders is not None:
            with trio.CancelScope(shield=True):
                await self._services.extenders.aclose()

    async def schedule(self) -> None:
        while True:
            await self._slots.acquire()
            info = self._queue.pop(trio.current_time())
            if info is not None:
                await self._schedule_one(_Attempt(info, self._profiles[info.scheduler_name]))
                continue
            self._slots.release()
            self._wake = trio.Event()
            with trio.CancelScope(deadline=self._queue.next_due()):
                await self._wake.wait()

    async def flush(self) -> None:
        while True:
            await trio.sleep(FLUSH_SECONDS)
            self._queue.flush_unschedulable(trio.current_time())
            self._wake_up()

    def _wake_up(self) -> None:
        self._wake.set()

    def _activate(self, pod_uid: str, gated_only: bool) -> None:
        if self._queue.activate(pod_uid, trio.current_time(), gated_only=gated_only):
            self._wake_up()

    def _not_enqueued(self, info: PodInfo, error: PluginFailed) -> None:
        self._errors.warn(info, error)
        self._wake_up()  # to wait for the end of its backoff

    # One pod.

    async def _schedule_one(self, attempt: _Attempt) -> None:
        """Decide for one pod. Its binding or refusal is written by another task, which takes over
        the slot that the caller has acquired. Waits only for extenders."""
        try:
            await self._place(attempt)
        except AssertionError:  # a broken invariant of the snapshot; a plugin's is a PluginFailed
            raise
        except (ExtenderFailed, *REQUEST_ERRORS) as error:
            self._fail(attempt, str(error))
        except Exception as error:  # any bug must fail only this pod
            self._snapshot.forget(attempt.info)
            self._fail(attempt, self._errors.report(attempt.info, error))

    async def _place(self, attempt: _Attempt) -> None:
        info = attempt.info
        profile = attempt.profile
        decision = await self._decide(info, profile)
        self._measures.algorithm_seconds.observe(trio.current_time() - attempt.started)
        count = len(self._snapshot.nodes)
        if count:
            self._start = (self._start + decision.looked_at) % count
        if not decision.node:
            await self._find_room(attempt, decision)
            return
        self._snapshot.withdraw(info)
        self._snapshot.assume(info, decision.node)
        held = self._binder.reserve(info, profile)
        if isinstance(held, tuple):
            rejection, plugin = held
            self._snapshot.forget(info)
            message = f"0/{count} nodes are available: {', '.join(rejection.reasons)}."
            self._refuse(attempt, Decision("", message, (plugin,)), PostFilterResult(None))
            return
        self._nursery.start_soon(self._binder.run, info, profile, held)
        self._count(attempt, "scheduled")

    async def _decide(self, info: PodInfo, profile: Profile) -> Decision:
        """Choose a node for a pod, consulting any extenders. Raises ExtenderFailed."""
        extenders, more = self._services.extenders, {}
        if extenders is None or not extenders.care(info):
            return decide(info, self._snapshot, self._start, self._host.rng, profile)
        feasible = find_feasible(info, self._snapshot, self._start, profile)
        if feasible.nodes:
            await extenders.filter(info, feasible)
            if len(feasible.nodes) > 1:
                more = await extenders.prioritize(info, feasible)
            self._forget_gone(feasible)
        if not feasible.nodes:
            return feasible.failure(len(self._snapshot.nodes))
        return choose(info, self._snapshot, feasible, self._host.rng, profile, more)

    def _forget_gone(self, feasible: Feasible) -> None:
        """Remove nodes that were deleted while extenders were asked."""
        both = zip(feasible.nodes, feasible.totals, strict=True)
        left = [each for each in both if self._snapshot.node(each[0].name) is not None]
        feasible.nodes = [node for node, _ in left]
        feasible.totals = [total for _, total in left]

    async def _find_room(self, attempt: _Attempt, decision: Decision) -> None:
        """Run the PostFilter plugins to make room for a pod that fits on no node."""
        reasons: list[str] = []
        node: str | None = None
        for plugin in attempt.profile.post_filters if self._snapshot.nodes else ():
            answer = plugin.post_filter(attempt.info, decision)
            result = await answer if inspect.isawaitable(answer) else answer
            if result.made_room:
                self._measures.preemptions.add()
                self._refuse(attempt, decision, result)
                return
            node = result.node if result.node is not None else node
            if result.message:
                reasons.append(result.message)
        self._refuse(attempt, decision, PostFilterResult(node, ", ".join(reasons)))

    def _refuse(self, attempt: _Attempt, decision: Decision, result: PostFilterResult) -> None:
        info = attempt.info
        if result.node is not None and self._queue.get(info.uid) is not None:
            self._snapshot.nominate(info, result.node)
        self._queue.set_unschedulable(info.uid, decision.plugins, trio.current_time())
        for plugin in decision.plugins:
            self._measures.unschedulable.add(plugin, attempt.profile.scheduler_name)
        self._count(attempt, "unschedulable")
        message = f"{decision.message} {result.message}".rstrip()
        self._nursery.start_soon(self._write_refusal, info, message, result)

    def _fail(self, attempt: _Attempt, message: str) -> None:
        """Requeue a pod with backoff after an extender or a plugin has failed."""
        self._queue.set_failed(attempt.info.uid, trio.current_time())
        self._count(attempt, "error")
        result = PostFilterResult(None)
        self._nursery.start_soon(
            self._write_refusal, attempt.info, message, result, "SchedulerError"
        )

    def _count(self, attempt: _Attempt, result: str) -> None:
        own = attempt.profile.scheduler_name
        self._measures.attempts.add(own, result)
        took = trio.current_time() - attempt.started
        self._measures.attempt_seconds.observe(took, own, result)

    def _bound(self, info: PodInfo, node: str, error: Exception | None) -> None:
        """Handle the success or failure of a binding."""
        if error is None:
            self._scheduler.bound += 1
            message = f"Successfully assigned {info.key} to {node}"
            self._recorder.event(info.pod, "Normal", "Scheduled", message)
            attempts, added_at = self._queue.waited(info.uid)
            took = trio.current_time() - added_at
            self._measures.pod_seconds.observe(took, str(min(attempts, 16)))
            self._measures.pod_attempts.observe(attempts)
            self._watchers.leave_queue(info.uid)
            return
        self._snapshot.forget(info)
        if isinstance(error, PodGone):
            self._watchers.leave_queue(info.uid)
        else:
            self._queue.set_failed(info.uid, trio.current_time())
        self._watchers.on_change(Change(ASSIGNED_POD, Action.DELETE, info.pod, None))
        self._wake_up()

    # Written on the side.

    async def _write_refusal(
        self, info: PodInfo, message: str, result: PostFilterResult, reason: str = "Unschedulable"
    ) -> None:
        try:
            await self._report_refusal(info, message, result.node, reason)
        finally:
            try:
                if result.work is not None:
                    await result.work()
            finally:
                self._slots.release()

    async def _report_refusal(
        self, info: PodInfo, message: str, nominated: str | None, reason: str
    ) -> None:
        self._recorder.event(info.pod, "Warning", "FailedScheduling", message)
        try:
            await write_refusal(self._api, self._host, info, message, reason, nominated)
        except REQUEST_ERRORS as error:
            log.info("pod=%s status not written error=%s", info.key, error)

    async def _report_failure(self, info: PodInfo, error: Exception) -> None:
        """Report a failed binding."""
        await self._report_refusal(info, f"Binding rejected: {error}", "", "SchedulerError")
