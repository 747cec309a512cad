"""Starts a container of a pod: image, configuration, creation, start, `postStart`.

A step that fails, in whatever way, records an event and raises StartProblem with the reason for the
status.
"""

from __future__ import annotations

import contextlib
import os
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.containers.hooks import run_hook
from k8slite.kubelet.containers.kernel_settings import sync_settings
from k8slite.kubelet.containers.pod_volumes import PodVolumes
from k8slite.kubelet.containers.pulling import ensure_image
from k8slite.kubelet.containers.resources import memory_of, resources_of, security_of
from k8slite.kubelet.containers.termination import stop_containers
from k8slite.kubelet.context import Context
from k8slite.kubelet.inputs.environment import (
    file_references,
    make_environment,
    references,
    service_variables,
)
from k8slite.kubelet.inputs.expansion import expand_words
from k8slite.kubelet.paths import LOG_DIRECTORY, Paths
from k8slite.kubelet.pods import (
    Observed,
    full_name,
    grace_seconds,
    init_containers,
    saved_runs,
    spec_hash,
)
from k8slite.kubelet.problem import StartProblem, describe, step
from k8slite.kubelet.runtime.interface import (
    ConfigFailure,
    ContainerConfig,
    ContainerState,
    Device,
    Mount,
    SandboxStatus,
    StartFailure,
)
from k8slite.kubelet.runtime.local.oci.users import RootRefused
from k8slite.kubelet.volumes.objects import fetch


@attrs.frozen
class Starter:
    context: Context
    volumes: PodVolumes

    async def first_attempt(self, pod: Obj, container: Obj) -> int:
        """Return the attempt number for a container that the runtime does not know.

        It is counted from the log files and the pod's status: a host crash loses the runtime's
        state, and a restored cluster has no logs either.
        """
        if not self.context.on_disk:
            return 0
        directory = self.context.paths.log(pod, container["name"], 0).parent
        logged = await trio.to_thread.run_sync(_count_runs, directory)
        return max(logged, saved_runs(pod, container["name"]))

    async def start(
        self, pod: Obj, container: Obj, attempt: int, sandbox: SandboxStatus, *, first: bool = False
    ) -> None:
        """Prepare, create and start a container. Raises StartProblem.

        `first` is true if the runtime knows of no earlier run. See `first_attempt`.
        """
        name, image = container["name"], container["image"]
        with self._step(pod, name, "ErrImagePull", image=image):
            policy = container.get("imagePullPolicy", "IfNotPresent")
            await ensure_image(self.context, pod, image, policy, name)
        with self._step(pod, name, "CreateContainerError"):
            await self.volumes.unpack_images(pod, container)
        with self._step(pod, name, "CreateContainerConfigError"):
            if first:
                attempt = await self.first_attempt(pod, container)
            config = await self._configure(pod, container, attempt, sandbox)
        with self._step(pod, name, "CreateContainerError"):
            container_id = await self._create(pod, config, sandbox)
        with self._step(pod, name, "RunContainerError"):
            await self._run(pod, name, container_id)
        with self._step(pod, name, "PostStartHookError"):
            await self._post_start(pod, container, container_id, sandbox.ip)

    def _step(
        self, pod: Obj, name: str, reason: str, *, image: str = ""
    ) -> AbstractContextManager[None]:
        return step(reason, partial(self._warn, pod, name), image=image)

    def _warn(self, pod: Obj, name: str, message: str) -> None:
        self.context.event(pod, "Warning", "Failed", f"Error: {message}", name)

    async def _create(self, pod: Obj, config: ContainerConfig, sandbox: SandboxStatus) -> str:
        context, runtime, name = self.context, self.context.runtime, config.name
        for note in runtime.unsupported(config):
            context.event(pod, "Warning", "Unsupported", f"{runtime.name} runtime: {note}", name)
        try:
            with context.metrics.operation("create_container"):
                container_id = await runtime.create_container(sandbox.id, config)
        except ConfigFailure as error:
            text = str(error)
            if isinstance(error, RootRefused):
                text += f' (pod: "{full_name(pod)}", container: {name})'
            self._warn(pod, name, text)
            raise StartProblem("CreateContainerConfigError", text) from None
        context.event(pod, "Normal", "Created", f"Created container: {name}", name)
        if context.on_disk:
            try:
                await trio.to_thread.run_sync(link_log, context.paths, pod, config, container_id)
            except OSError as error:  # only log collectors need the link
                text = f"The log has no link in {LOG_DIRECTORY}/containers: {error.strerror}"
                context.event(pod, "Warning", "FailedLogLink", text, name)
        return container_id

    async def _run(self, pod: Obj, name: str, container_id: str) -> None:
        try:
            with self.context.metrics.operation("start_container"):
                await self.context.runtime.start_container(container_id)
        except StartFailure as error:
            self._warn(pod, name, str(error))
            status = await self.context.runtime.container_status(container_id)
            exited = status.state is ContainerState.EXITED
            raise StartProblem("RunContainerError", str(error), exited=exited) from None
        self.context.event(pod, "Normal", "Started", f"Started container {name}", name)

    async def _configure(
        self, pod: Obj, container: Obj, attempt: int, sandbox: SandboxStatus
    ) -> ContainerConfig:
        context = self.context
        namespace = pod["metadata"]["namespace"]
        sources = await fetch(context.api, namespace, references(container))
        if file_references(container) and context.on_disk:
            files = await trio.to_thread.run_sync(self.volumes.variable_files, container)
            sources = attrs.evolve(sources, files=files)
        env = make_environment(
            pod,
            container,
            sources=sources,
            services=service_variables(
                context.services(), namespace, links=pod["spec"].get("enableServiceLinks", True)
            ),
            node=context.node,
            pod_ip=sandbox.ip,
        )
        granted = await context.devices.allocate(pod, container)
        granted += await context.claims.grant(pod, container)
        env.update(granted.env)
        mounts: tuple[Mount, ...] = ()
        message = log_path = ""
        if context.on_disk:
            await sync_settings(context)
            mounts, message = await trio.to_thread.run_sync(
                self.volumes.mounts, pod, container, env, sandbox.ip, attempt
            )
            log_path = str(context.paths.log(pod, container["name"], attempt))
            granted = attrs.evolve(
                granted,
                devices=(*map(self._locate, granted.devices), *self.volumes.devices(container)),
                mounts=tuple(map(self.volumes.locate, granted.mounts)),
            )
        names = [c["name"] for c in init_containers(pod)]
        return ContainerConfig(
            name=container["name"],
            image=container["image"],
            attempt=attempt,
            command=expand_words(container.get("command"), env),
            args=expand_words(container.get("args"), env),
            working_dir=container.get("workingDir") or "",
            env=tuple(env.items()),
            mounts=(*mounts, *granted.mounts),
            devices=granted.devices,
            hooks=granted.hooks,
            log_path=log_path,
            resources=resources_of(
                pod,
                container,
                pids_max=context.config.pod_pids_max,
                memory_total=memory_of(context.machine.capacity),
            ),
            security=security_of(
                pod, container, context.config.host.resolve, groups=granted.groups
            ),
            spec_hash=spec_hash(container),
            init=container["name"] in names,
            termination_message_file=message,
            stdin=bool(container.get("stdin")),
            stdin_once=bool(container.get("stdinOnce")),
            tty=bool(container.get("tty")),
            stop_signal=(container.get("lifecycle") or {}).get("stopSignal") or "",
            target_id=await self._target(pod, container),
        )

    def _locate(self, device: Device) -> Device:
        """Find a device that a driver on the node, or a toolkit on the machine, has named."""
        on_node = self.context.config.host.resolve(device.host_path)
        return attrs.evolve(device, host_path=on_node) if os.path.exists(on_node) else device

    async def _target(self, pod: Obj, container: Obj) -> str:
        """Return the target container of an ephemeral container. Raises ConfigFailure."""
        name = container.get("targetContainerName")
        if not name:
            return ""
        found = await self.context.runtime.list_containers(pod["metadata"]["uid"])
        status = Observed(containers=tuple(found)).latest(name)
        if status is None or status.state is not ContainerState.RUNNING:
            raise ConfigFailure(f"unable to find target container {name}: it does not run")
        return status.id

    async def _post_start(self, pod: Obj, container: Obj, container_id: str, ip: str) -> None:
        hook = (container.get("lifecycle") or {}).get("postStart")
        if not hook:
            return
        context, name = self.context, container["name"]
        try:
            problem, _ = await run_hook(
                context.host, context.runtime, container, container_id, hook, ip
            )
        except Exception as error:  # of any type: the container must not run without its hook
            problem = describe(error)
        if problem:
            context.event(pod, "Warning", "FailedPostStartHook", "PostStartHook failed", name)
            context.event(
                pod, "Normal", "Killing", "FailedPostStartHook: container will be restarted", name
            )
            status = await context.runtime.container_status(container_id)
            await stop_containers(context, pod, [status], grace_seconds(pod))
            raise StartProblem("PostStartHookError", problem, exited=True)


def link_log(paths: Paths, pod: Obj, config: ContainerConfig, container_id: str) -> None:
    """Create the link to a container's log in /var/log/containers, for log collectors (see
    `Paths.own`).
    """
    log = Path(config.log_path).relative_to(paths.logs)
    paths.log_links.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(FileExistsError):
        paths.log_link(pod, config.name, container_id).symlink_to(f"{LOG_DIRECTORY}/pods/{log}")


def _count_runs(logs: Path) -> int:
    """Return the number of runs according to the log files: `N.log`, and rotated ones."""
    names = os.listdir(logs) if logs.is_dir() else []
    numbers = [name.partition(".")[0] for name in names]
    return max((int(number) + 1 for number in numbers if number.isdecimal()), default=0)
