"""Sets up one pod: its volumes, claims and sandbox, and then each container.

Owns the failures of these steps. Each failure becomes an event at once, and through `plan` the
reason for which containers wait. No error of a step leaves this module.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Final

import trio

from k8slite.api.meta import Obj
from k8slite.api.values.cidrs import addresses_of
from k8slite.kubelet.containers.pod_volumes import PodVolumes
from k8slite.kubelet.containers.sandbox import sandbox_config
from k8slite.kubelet.containers.starter import Starter
from k8slite.kubelet.context import Context
from k8slite.kubelet.plan import SANDBOX, Failure, Waiting, backoff_key
from k8slite.kubelet.pods import Observed, all_containers, unsupported
from k8slite.kubelet.problem import StartProblem, step
from k8slite.kubelet.runtime.interface import ContainerState, SandboxStatus
from raftkv.base.backoff import Backoff

RETRY_SECONDS: Final = 10.0
"""The delay after a container could not be created."""
MOUNT_POLL_SECONDS: Final = 0.3
"""After this time, Kubernetes' kubelet first sees that a new pod's volumes are mounted."""
PENDING: Final = ""
"""The reason while volumes or claims are missing: the usual one of a pod that is being created.
Pods often wait for them for a while, and tools take other reasons for a failure."""


class PodSetup:
    """Prepares one pod's volumes and sandbox, and starts its containers.

    `retry_delay` returns the growing delay after each failure of the sandbox.
    """

    def __init__(
        self, context: Context, volumes: PodVolumes, retry_delay: Callable[[], float]
    ) -> None:
        self._context = context
        self._volumes = volumes
        self._retry_delay = retry_delay
        self._starter = Starter(context, volumes)
        timings = context.config.timings
        self._image_backoff = Backoff(timings.backoff_initial, timings.backoff_max)
        self._failures: dict[str, Failure] = {}
        self._images: dict[str, str] = {}
        """The image of each container's last attempt."""

    @property
    def sandbox_failed(self) -> bool:
        return SANDBOX in self._failures

    def failures(self, pod: Obj) -> Mapping[str, Failure]:
        """Return the last failures by container name.

        A container with a new image starts afresh.
        """
        for container in all_containers(pod):
            if self._images.get(container["name"]) != container["image"]:
                self._failures.pop(container["name"], None)
        return self._failures

    async def create_sandbox(self, pod: Obj, attempt: int) -> None:
        try:
            with self._step(pod, PENDING, "FailedMount"):
                await self._volumes.make(pod, "")
            if not self._volumes.are_attached:  # the controller records the event
                retry_at = self._context.host.now() + self._context.config.timings.retry
                self._failures[SANDBOX] = Failure(Waiting(PENDING, ""), retry_at)
                return
            if self._context.starts_slowly and pod["spec"].get("volumes"):
                await trio.sleep(MOUNT_POLL_SECONDS)
            await self._create_sandbox(pod, attempt)
        except StartProblem as problem:
            retry_at = self._context.host.now() + self._retry_delay()
            self._failures[SANDBOX] = Failure(Waiting(problem.reason, problem.message), retry_at)
        else:
            self._failures.pop(SANDBOX, None)

    async def _create_sandbox(self, pod: Obj, attempt: int) -> None:
        context = self._context
        prefix = "Failed to prepare dynamic resources: prepare dynamic resources: "
        with self._step(pod, PENDING, "FailedPrepareDynamicResources", prefix):
            await context.claims.prepare(pod)
        prefix = "Failed to create pod sandbox: "
        with (
            self._step(pod, "CreatePodSandboxError", "FailedCreatePodSandBox", prefix),
            context.metrics.starting_pod(),
        ):
            config = await sandbox_config(context, pod, attempt)
            with context.metrics.operation("run_podsandbox"):
                await context.runtime.run_pod_sandbox(config, context.network)
        features, binds_ports = context.runtime.features, context.network.host_ports
        for text in unsupported(pod, features, binds_ports=binds_ports):
            context.event(pod, "Warning", "Unsupported", text)

    def _step(
        self, pod: Obj, reason: str, event: str, prefix: str = ""
    ) -> AbstractContextManager[None]:
        return step(reason, lambda text: self._context.event(pod, "Warning", event, prefix + text))

    async def start(
        self, pod: Obj, container: Obj, attempt: int, observed: Observed, *, backs_off: bool = True
    ) -> None:
        """Start a container in the pod's sandbox. For `backs_off`, see `StartContainer`."""
        name, sandbox = container["name"], observed.sandbox
        assert sandbox is not None, "nothing starts without a sandbox"
        config = self._context.config
        if config.before_start is not None:
            ips = addresses_of(sandbox.ip, config.pod_cidr) if sandbox.ip else []
            await config.before_start(pod, ips)
        context = self._context
        last = observed.latest(name)
        now = self._context.host.now()
        self._images[name] = container["image"]
        try:
            await self._update_volumes(pod, sandbox, restart=last is not None)
            await self._starter.start(pod, container, attempt, sandbox, first=last is None)
        except StartProblem as problem:
            self._failures[name] = self._failure(problem)
            context.metrics.container_started(pod, name, problem.reason or "FailedMount")
            if not problem.exited:
                return  # nothing ran, and CrashLoopBackOff would hide the reason
        else:
            self._failures.pop(name, None)
            context.metrics.container_started(pod, name)
        if backs_off and last is not None and last.state is ContainerState.EXITED:
            context.backoff.tried(backoff_key(pod, container), last.finished_at, now)

    async def _update_volumes(self, pod: Obj, sandbox: SandboxStatus, *, restart: bool) -> None:
        with self._step(pod, PENDING, "FailedMount"):
            # A new kubelet has adopted the pod, or an ephemeral container mounts an unused volume.
            if not self._volumes.are_complete(pod):
                await self._volumes.make(pod, sandbox.ip)
            elif restart:
                await self._volumes.renew(pod, sandbox.ip)

    def _failure(self, problem: StartProblem) -> Failure:
        now = self._context.host.now()
        waiting = Waiting(problem.reason, problem.message)
        if problem.exited:
            return Failure(waiting, now)
        if not problem.image or problem.reason != "ErrImagePull":
            return Failure(waiting, now + RETRY_SECONDS)
        self._image_backoff.tried(problem.image, now, now)
        delay = self._image_backoff.delay(problem.image)
        text = f'Back-off pulling image "{problem.image}": ErrImagePull: {problem.message}'
        return Failure(waiting, now + delay, now + delay / 5, Waiting("ImagePullBackOff", text))
