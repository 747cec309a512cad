"""Converts pod and container configurations to CRI messages, and statuses back. Pure.

What has no field in CRI is stored in annotations, which runtimes preserve. So a restarted kubelet
gets all information about the containers from the runtime.
"""

from __future__ import annotations

import json
import math
from pathlib import PurePosixPath
from typing import Any, Final

import attrs

from k8slite.kubelet.runtime.cri.messages import MESSAGES
from k8slite.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerState,
    ContainerStatus,
    Image,
    Resources,
    SandboxConfig,
    SandboxStatus,
    Security,
    Usage,
)
from k8slite.kubelet.runtime.local.oci.bundle import MASKED, READ_ONLY
from k8slite.kubelet.runtime.local.oci.users import refuse_root
from k8slite.kubelet.runtime.local.records import sandbox_from_json

UID_LABEL: Final = "io.kubernetes.pod.uid"
NODE_LABEL: Final = "k8slite.io/node"
OWN: Final = "k8slite.io/config"
"""The annotation for our own data."""
KEPT: Final = ("image", "log_path", "spec_hash", "init", "termination_message_file")
POD, CONTAINER, NODE, TARGET = range(4)  # CRI's NamespaceMode
RUNTIME_DEFAULT, UNCONFINED, LOCALHOST = range(3)  # CRI's SecurityProfile.ProfileType
PROPAGATION: Final = {"private": 0, "slave": 1, "shared": 2}
STATES: Final = (ContainerState.CREATED, ContainerState.RUNNING, ContainerState.EXITED)
NS: Final = 1e9


def seconds_up(seconds: float) -> int:
    """Round up to whole seconds, as CRI requires."""
    return math.ceil(seconds)


def handlers_of(status: Any) -> tuple[str, ...]:
    """Return the handlers in a verbose StatusResponse. Older containerd has them in its config."""
    names = {handler.name for handler in status.runtime_handlers}
    config = json.loads(status.info.get("config") or "{}")
    names.update((config.get("containerd") or {}).get("runtimes") or ())
    return tuple(sorted(names - {""}))


def network_problem(status: Any) -> str:
    """Say why a runtime would create no sandbox, from its StatusResponse, or return ""."""
    for condition in status.status.conditions:
        if condition.type == "NetworkReady" and not condition.status:
            return (
                f"the runtime needs a CNI network of its own ({condition.message}): configure any "
                "one, such as the bridge plugin's, whose interface k8slite then replaces"
            )
    return ""


def _namespaces(config: SandboxConfig, target_id: str = "") -> Any:
    pid = POD if config.share_process_namespace else CONTAINER
    if config.host_pid:
        pid = NODE
    if target_id:
        pid = TARGET
    return MESSAGES["NamespaceOption"](
        network=NODE if config.host_network else POD,
        ipc=NODE if config.host_ipc else POD,
        pid=pid,
        target_id=target_id,
    )


def sandbox_message(
    config: SandboxConfig,
    *,
    node: str,
    log_directory: str,
    cgroup_parent: str,
    privileged: bool = False,
) -> Any:
    """Build a CRI PodSandboxConfig.

    `node` distinguishes this kubelet's pods from others in the runtime. An empty `cgroup_parent`
    selects the runtime's default.
    """
    own = attrs.asdict(config)
    del own["annotations"]
    return MESSAGES["PodSandboxConfig"](
        metadata=MESSAGES["SandboxMetadata"](
            name=config.name,
            uid=config.pod_uid,
            namespace=config.namespace,
            attempt=config.attempt,
        ),
        hostname="" if config.host_network else config.hostname,
        log_directory=log_directory,
        labels={
            "io.kubernetes.pod.name": config.name,
            "io.kubernetes.pod.namespace": config.namespace,
            UID_LABEL: config.pod_uid,
            NODE_LABEL: node,
        },
        annotations={**config.annotations, OWN: json.dumps(own)},
        linux=MESSAGES["LinuxSandbox"](
            cgroup_parent=cgroup_parent,
            sysctls=dict(config.sysctls),
            security_context=MESSAGES["SandboxSecurity"](
                namespace_options=_namespaces(config), privileged=privileged
            ),
        ),
    )


def sandbox_config(message: Any) -> SandboxConfig:
    """Return the configuration from which one of our sandboxes was created."""
    annotations = dict(message.annotations)
    own = json.loads(annotations.pop(OWN))
    config, _ = sandbox_from_json({"config": own, "created_at": 0.0})
    return attrs.evolve(config, annotations=annotations)


def sandbox_status(message: Any, *, ip: str, connected: bool) -> SandboxStatus:
    config = sandbox_config(message)
    return SandboxStatus(
        id=message.id,
        pod_uid=config.pod_uid,
        namespace=config.namespace,
        name=config.name,
        attempt=config.attempt,
        ready=message.state == 0 and connected,
        created_at=message.created_at / NS,
        ip=ip,
        host_network=config.host_network,
        grace_seconds=config.grace_seconds,
    )


def resources_message(resources: Resources) -> Any:
    return MESSAGES["Resources"](
        cpu_period=resources.cpu_period_us if resources.cpu_quota_us else 0,
        cpu_quota=resources.cpu_quota_us,
        cpu_shares=resources.cpu_shares,
        memory_limit_in_bytes=resources.memory_bytes,
        oom_score_adj=resources.oom_score_adj,
    )


def _wrapped(value: int | None) -> Any:
    return None if value is None else MESSAGES["Int64Value"](value=value)


def _bare(names: tuple[str, ...]) -> list[str]:
    return [name.upper().removeprefix("CAP_") for name in names]


def _user(security: Security, image: Any) -> tuple[int | None, str]:
    """Return the user to run as: a number, or a name that the runtime looks up in the image.

    Raises ConfigFailure if `runAsNonRoot` is set and the user is root or may be root.
    """
    user, name = security.user, ""
    if user is None:
        user = image.uid.value if image.HasField("uid") else 0  # runAsGroup needs a user
        name = image.username
    refuse_root(security, name or str(user or 0))
    return (user, "") if not name else (None, name)


def _profile(profile: str) -> Any:
    """Convert a `Security.seccomp` or `Security.apparmor` value to a CRI SecurityProfile."""
    kind = {"runtime": RUNTIME_DEFAULT, "": UNCONFINED}.get(profile, LOCALHOST)
    path = profile if kind == LOCALHOST else ""
    return MESSAGES["SecurityProfile"](profile_type=kind, localhost_ref=path)


def _below(path: str, directory: str) -> str:
    return str(PurePosixPath(path).relative_to(directory)) if path else ""


def container_message(
    config: ContainerConfig, sandbox: SandboxConfig, image: Any, *, node: str, log_directory: str
) -> Any:
    """Build a CRI ContainerConfig. `image` is a CRI Image message. Raises ConfigFailure."""
    security = config.security
    user, username = _user(security, image)
    kept = {name: getattr(config, name) for name in KEPT}
    open_proc = security.privileged or security.unmasked_proc
    return MESSAGES["ContainerConfig"](
        metadata=MESSAGES["ContainerMetadata"](name=config.name, attempt=config.attempt),
        image=MESSAGES["ImageSpec"](image=image.id, user_specified_image=config.image),
        command=config.command,
        args=config.args,
        working_dir=config.working_dir,
        envs=[MESSAGES["KeyValue"](key=name, value=value) for name, value in config.env],
        mounts=[
            MESSAGES["Mount"](
                container_path=mount.container_path,
                host_path=mount.host_path,
                readonly=mount.read_only,
                propagation=PROPAGATION[mount.propagation],
            )
            for mount in config.mounts
        ],
        devices=[MESSAGES["Device"](**attrs.asdict(device)) for device in config.devices],
        labels={
            "io.kubernetes.container.name": config.name,
            "io.kubernetes.pod.name": sandbox.name,
            "io.kubernetes.pod.namespace": sandbox.namespace,
            UID_LABEL: sandbox.pod_uid,
            NODE_LABEL: node,
        },
        annotations={OWN: json.dumps(kept)},
        log_path=_below(config.log_path, log_directory),
        stdin=config.stdin,
        stdin_once=config.stdin_once,
        tty=config.tty,
        linux=MESSAGES["LinuxContainer"](
            resources=resources_message(config.resources),
            security_context=MESSAGES["ContainerSecurity"](
                capabilities=MESSAGES["Capability"](
                    add_capabilities=_bare(security.add_capabilities),
                    drop_capabilities=_bare(security.drop_capabilities),
                ),
                privileged=security.privileged,
                namespace_options=_namespaces(sandbox, config.target_id),
                run_as_user=_wrapped(user),
                run_as_username=username,
                run_as_group=_wrapped(security.group),
                readonly_rootfs=security.read_only_root,
                supplemental_groups=security.supplemental_groups,
                no_new_privs=security.no_new_privileges,
                masked_paths=[] if open_proc else MASKED,
                readonly_paths=[] if open_proc else READ_ONLY,
                seccomp=_profile(security.seccomp),
                apparmor=_profile(security.apparmor) if security.apparmor else None,
                supplemental_groups_policy=int(security.strict_groups),
            ),
        ),
    )


def container_status(message: Any, sandbox_id: str) -> ContainerStatus:
    """Convert the CRI ContainerStatus of a container that this kubelet created."""
    kept = json.loads(message.annotations[OWN])
    known = message.state < len(STATES)
    state = STATES[message.state] if known else ContainerState.EXITED
    ended = state is ContainerState.EXITED
    reason = message.reason or ("Completed" if message.exit_code == 0 else "Error")
    return ContainerStatus(
        id=message.id,
        sandbox_id=sandbox_id,
        pod_uid=message.labels[UID_LABEL],
        name=message.metadata.name,
        attempt=message.metadata.attempt,
        state=state,
        image_id=message.image_ref,
        created_at=message.created_at / NS,
        # For containers that exit immediately, containerd may report the exit before the start.
        started_at=min(message.started_at, message.finished_at or message.started_at) / NS,
        finished_at=message.finished_at / NS,
        exit_code=message.exit_code if known else 255,
        reason=(reason if known else "Unknown") if ended else "",
        message=message.message,
        **kept,
    )


def image_of(message: Any) -> Image:
    return Image(message.id, (*message.repo_digests, *message.repo_tags), message.size)


def usage_of(stats: Any) -> Usage:
    memory = stats.memory
    return Usage(
        cpu_ns=stats.cpu.usage_core_nano_seconds.value,
        memory_bytes=memory.usage_bytes.value,
        working_set_bytes=memory.working_set_bytes.value,
        rss_bytes=memory.rss_bytes.value,
        page_faults=memory.page_faults.value,
        major_page_faults=memory.major_page_faults.value,
    )
