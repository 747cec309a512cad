"""The binding cycle of a pod: Reserve, Permit, PreBind, Bind, PostBind.

Reserve and Permit run in the scheduling loop, the rest in one task per pod. If the outcome of a
binding is unknown, it is looked up before the pod is retried.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, name, uid
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS, ClientError
from k8slite.scheduler.bind.permit import WaitingPod
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.guard import PluginFailed
from k8slite.scheduler.plugin_api import Services
from k8slite.scheduler.profile import Profile
from k8slite.scheduler.results import BindFailed, Rejection, Wait
from raftkv.base.host import Host

log = logging.getLogger(__name__)
BINDINGS_MAX = 32
"""The most concurrent bindings and status writes. At this limit, scheduling waits."""
Outcome = Callable[[PodInfo, str, "Exception | None"], None]
"""Called at the end with the pod, its node, and the error if it was not bound."""


class PodGone(BindFailed):
    """The pod was deleted before it was bound. The event will arrive soon."""


class Binder:
    """The bindings during one leadership. The caller acquires one of the `slots` for each."""

    def __init__(
        self,
        api: Api,
        host: Host,
        snapshot: Snapshot,
        services: Services,
        slots: trio.Semaphore,
        tell: Outcome,
        record_failure: Callable[[PodInfo, Exception], Awaitable[None]],
        on_pod: Callable[[Obj, Obj], None],
        on_plugin_error: Callable[[PodInfo, PluginFailed], object] = lambda pod, error: None,
    ) -> None:
        self._on_plugin_error = on_plugin_error
        self._api = api
        self._host = host
        self._snapshot = snapshot
        self._services = services
        self._slots = slots
        self._tell = tell
        self._report_failure = record_failure
        self._on_pod = on_pod
        self._preparing: dict[str, trio.CancelScope] = {}

    def cancel(self, pod_uid: str) -> None:
        """Cancel the binding preparation of a pod that was deleted."""
        scope = self._preparing.get(pod_uid)
        if scope is not None:
            scope.cancel()

    def reserve(self, pod: PodInfo, profile: Profile) -> tuple[Rejection, str] | WaitingPod | None:
        """Run Reserve and Permit for an assumed pod. After a rejection (returned with the plugin's
        name), nothing stays reserved. A WaitingPod must be passed to `run`.

        Raises PluginFailed, after which nothing stays reserved either.
        """
        try:
            return self._reserve(pod, profile)
        except PluginFailed:
            self.release(pod, profile)
            raise

    def _reserve(self, pod: PodInfo, profile: Profile) -> tuple[Rejection, str] | WaitingPod | None:
        node = self._snapshot.node(pod.node)
        assert node is not None
        for plugin in profile.reserves:
            rejection = plugin.reserve(pod, node)
            if rejection is not None:
                self.release(pod, profile)
                return rejection, plugin.name
        pending: dict[str, float] = {}
        for permit in profile.permits:
            answer = permit.permit(pod, pod.node)
            if isinstance(answer, Rejection):
                self.release(pod, profile)
                return answer, permit.name
            if isinstance(answer, Wait):
                pending[permit.name] = trio.current_time() + answer.seconds
        if not pending:
            return None
        waiting = WaitingPod(pod, pod.node, pending)
        self._services.waiting.add(waiting)
        return waiting

    def release(self, pod: PodInfo, profile: Profile) -> None:
        """Undo reservations, in reverse order."""
        for plugin in reversed(profile.reserves):
            plugin.unreserve(pod, pod.node)

    async def run(self, pod: PodInfo, profile: Profile, waiting: WaitingPod | None) -> None:
        node = pod.node
        try:
            if waiting is not None or any(p.needs_pre_bind(pod) for p in profile.pre_binds):
                await self._nominate(pod)
                await self._prepare(pod, profile, waiting)
            await self._bind(pod, profile)
        except (BindFailed, PluginFailed, *REQUEST_ERRORS) as error:
            if isinstance(error, PluginFailed):
                self._on_plugin_error(pod, error)
            self.release(pod, profile)
            await self._resolve(pod, node, error)
        else:
            for plugin in profile.post_binds:
                plugin.post_bind(pod, node)
            self._tell(pod, node, None)
        finally:
            self._services.waiting.remove(pod.uid)
            self._slots.release()

    async def _nominate(self, pod: PodInfo) -> None:
        """Write the node to the pod's status, so that no other component makes room for it
        elsewhere.
        """
        patch = {"metadata": {"uid": pod.uid}, "status": {"nominatedNodeName": pod.node}}
        try:
            pod.pod = await self._api.patch(
                PODS, name(pod.pod), pod.namespace, patch, subresource="status"
            )
        except REQUEST_ERRORS as error:
            log.info("pod=%s not nominated error=%s", pod.key, error)

    async def _prepare(self, pod: PodInfo, profile: Profile, waiting: WaitingPod | None) -> None:
        """Wait for Permit and run PreBind. This may take minutes, so the slot is released
        meanwhile.
        """
        if self._snapshot.pod(pod.uid) is None:
            raise PodGone
        self._slots.release()
        scope = self._preparing[pod.uid] = trio.CancelScope()
        try:
            with scope:
                if waiting is not None:
                    await waiting.wait()
                for plugin in profile.pre_binds:
                    if plugin.needs_pre_bind(pod):
                        await plugin.pre_bind(pod, pod.node)
        finally:
            del self._preparing[pod.uid]
            with trio.CancelScope(shield=True):
                await self._slots.acquire()
        if scope.cancelled_caught:
            raise PodGone

    async def _bind(self, pod: PodInfo, profile: Profile) -> None:
        extenders = self._services.extenders
        if extenders is not None and await extenders.bind(pod, pod.node):
            return
        for plugin in profile.binds:
            if await plugin.bind(pod, pod.node):
                return
        raise BindFailed("no bind plugin felt responsible")

    async def _resolve(self, pod: PodInfo, node: str, error: Exception) -> None:
        """Find out whether a failed binding took effect. The pod keeps its node until then."""
        log.warning("pod=%s node=%s binding failed error=%s", pod.key, node, error)
        unknown = isinstance(error, ClientError | PluginFailed)
        if unknown or (isinstance(error, ApiError) and error.code in (CONFLICT, NOT_FOUND)):
            live = await self._look_up(pod)
            if live is not None and uid(live) == pod.uid and live["spec"].get("nodeName"):
                self._on_pod(pod.pod, live)
                return
            if live is None or uid(live) != pod.uid:
                error = PodGone()
        self._tell(pod, node, error)
        if not isinstance(error, PodGone):
            await self._report_failure(pod, error)

    async def _look_up(self, pod: PodInfo) -> Obj | None:
        """Return the pod's current state, or None if it is gone.

        Retries until the server answers.
        """
        wait = 0.1
        while True:
            try:
                return await self._api.get(PODS, name(pod.pod), pod.namespace)
            except ApiError as error:
                if error.code == NOT_FOUND:
                    return None
            except REQUEST_ERRORS as error:
                log.info("pod=%s error=%s", pod.key, error)
            await trio.sleep(wait * (1 + self._host.rng.random()))
            wait = min(wait * 2, 5.0)
