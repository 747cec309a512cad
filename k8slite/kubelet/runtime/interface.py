"""The interface between the kubelet and container runtimes, named after the calls of CRI.

It defines configurations, statuses and errors, and runs nothing. Every runtime follows these rules,
which tests/k8slite/kubelet/test_runtimes.py checks:

- Times are wall-clock seconds since 1970. Identifiers are opaque, unique and safe in file names.
- `stop_*` and `remove_*` are idempotent: it is no error if the container is already gone.
- Containers keep running when the runtime's process ends, and the next process finds them again.
  (Not with the `fake` runtime, whose containers are only timers.)
- Each change of a container sends its pod's uid to `events`. These events may be merged or lost,
  also when the channel is full (EVENTS_MAX); the periodic listing corrects that.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

import attrs

from k8slite.api.meta import Obj

if TYPE_CHECKING:  # `up`, `start` and `down` need the values below, but no event loop
    import trio

    from k8slite.kubelet.images.credentials import Credential
    from k8slite.kubelet.images.garbage import Plan, Policy
    from k8slite.kubelet.runtime.streams import Streams

EVENTS_MAX = 1024


class RuntimeFailure(Exception):
    """The runtime could not carry out the request; the message is for users."""


class ImageMissing(RuntimeFailure):
    """The image is not on this node."""


class ContainerNotFound(RuntimeFailure):
    """There is no such container or sandbox."""


class StartFailure(RuntimeFailure):
    """The container's process could not be started (executable not found, bad directory)."""


class ConfigFailure(RuntimeFailure):
    """This runtime or machine does not support the container's configuration."""


class ContainerState(enum.Enum):
    CREATED = "created"
    RUNNING = "running"
    EXITED = "exited"


@attrs.frozen
class Resources:
    """Limits of one container, in the kernel's units; 0 means none."""

    cpu_shares: int = 0
    cpu_quota_us: int = 0
    cpu_period_us: int = 100_000
    memory_bytes: int = 0
    pids_max: int = 0
    oom_score_adj: int = 0

    @property
    def has_limits(self) -> bool:
        """Whether there are limits, so that the user must be told if they have no effect."""
        return bool(self.cpu_quota_us or self.memory_bytes)


@attrs.frozen
class Mount:
    """A path of the machine that is mounted in the container."""

    host_path: str
    container_path: str
    read_only: bool = False
    propagation: str = "private"
    recursive_read_only: bool = False
    """Whether mounts below it are read-only too."""


@attrs.frozen
class Device:
    """A device node of the machine, for a container. `permissions`: letters out of "rwm"."""

    host_path: str
    container_path: str
    permissions: str = "rwm"


@attrs.frozen
class Hook:
    """An OCI hook: a host program that runs at a point in a container's lifecycle."""

    moment: str
    path: str
    args: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    timeout_seconds: int = 0


@attrs.frozen
class Security:
    """The user and permissions of the process. None means: as the image says."""

    user: int | None = None
    group: int | None = None
    supplemental_groups: tuple[int, ...] = ()
    run_as_non_root: bool = False
    privileged: bool = False
    read_only_root: bool = False
    no_new_privileges: bool = False
    strict_groups: bool = False
    """Use only the groups listed here, not those in the image."""
    seccomp: str = ""
    """"" for none, `runtime` for the usual filter, else the path of a profile."""
    apparmor: str = ""
    """"" for none, `runtime` for the runtime's own, else the name of a loaded profile."""
    unmasked_proc: bool = False
    add_capabilities: tuple[str, ...] = ()
    drop_capabilities: tuple[str, ...] = ()


@attrs.frozen
class HostPort:
    """A port of the node that is forwarded to a port of the pod. `protocol`: tcp, udp or sctp."""

    host_port: int
    container_port: int
    protocol: str = "tcp"
    host_ip: str = ""


@attrs.frozen
class SandboxConfig:
    """The configuration of a pod's sandbox. `sysctls` are pairs of name and value."""

    pod_uid: str
    namespace: str
    name: str
    attempt: int = 0
    hostname: str = ""
    host_network: bool = False
    host_pid: bool = False
    host_ipc: bool = False
    share_process_namespace: bool = False
    labels: Mapping[str, str] = attrs.field(factory=dict)
    annotations: Mapping[str, str] = attrs.field(factory=dict)
    grace_seconds: int = 30
    sysctls: tuple[tuple[str, str], ...] = ()
    ports: tuple[HostPort, ...] = ()
    handler: str = ""
    """Which of the runtime's ways to run it, from its RuntimeClass; "" for the usual one."""
    resources: Resources = Resources()
    """Limits for all containers together."""
    own_users: bool = False
    node_pid_namespace: str = ""
    """The path of the namespace that `host_pid` refers to, if it is not the machine's."""
    dns: Mapping[str, list[str]] = attrs.field(factory=dict)
    """The `servers`, `searches` and `options` of the pod's resolv.conf, for CNI plugins."""

    def described(self) -> Obj:
        """The pod as pod networks need it; ports are in the form of CNI."""
        words = ("hostPort", "containerPort", "protocol", "hostIP")
        ports = [dict(zip(words, attrs.astuple(port), strict=True)) for port in self.ports]
        return {
            "namespace": self.namespace,
            "name": self.name,
            "labels": dict(self.labels),
            "annotations": dict(self.annotations),
            "ports": ports,
            "dns": dict(self.dns),
        }


@attrs.frozen
class ContainerConfig:
    """The configuration of a container. `command` and `args` are empty if the image decides."""

    name: str
    image: str
    attempt: int = 0
    command: tuple[str, ...] = ()
    args: tuple[str, ...] = ()
    working_dir: str = ""
    env: tuple[tuple[str, str], ...] = ()
    mounts: tuple[Mount, ...] = ()
    devices: tuple[Device, ...] = ()
    hooks: tuple[Hook, ...] = ()
    log_path: str = ""
    resources: Resources = Resources()
    security: Security = Security()
    spec_hash: str = ""
    init: bool = False
    termination_message_file: str = ""
    stdin: bool = False
    stdin_once: bool = False
    tty: bool = False
    stop_signal: str = ""
    """"" as the image says."""
    target_id: str = ""
    """A container whose processes this one is to see."""


@attrs.frozen
class Identity:
    uid: int
    gid: int
    groups: tuple[int, ...] = ()


@attrs.frozen
class SandboxStatus:
    id: str
    pod_uid: str
    namespace: str
    name: str
    attempt: int
    ready: bool
    created_at: float
    ip: str = ""
    host_network: bool = False
    grace_seconds: int = 30


@attrs.frozen
class ContainerStatus:
    """The status of a container. `exit_code` is valid only in state EXITED."""

    id: str
    sandbox_id: str
    pod_uid: str
    name: str
    attempt: int
    state: ContainerState
    image: str
    image_id: str
    created_at: float
    started_at: float = 0.0
    finished_at: float = 0.0
    exit_code: int = 0
    signal: int = 0
    reason: str = ""
    message: str = ""
    log_path: str = ""
    spec_hash: str = ""
    init: bool = False
    termination_message_file: str = ""
    user: Identity | None = None  # the user it runs as, if the runtime reports it
    pid: int = attrs.field(default=0, eq=False)  # of its first process on this host, if known
    stop_signal: int = attrs.field(default=0, eq=False)  # while it runs, if known


@attrs.frozen
class Image:
    """An image on this node. `id` is the digest of its configuration."""

    id: str
    names: tuple[str, ...]
    size_bytes: int
    substitute: str = ""
    """For an event, if it is not the registry's current image: what it is instead, and why."""
    provisional: bool = False
    """Whether it stands in only until a pull succeeds."""
    loaded: bool = False
    """Whether it is known to come from a file or from k8slite itself, and not from a registry."""


@attrs.frozen
class Usage:
    """Cumulative CPU time and current memory use. The working set excludes inactive file pages."""

    cpu_ns: int
    memory_bytes: int
    working_set_bytes: int
    rss_bytes: int = 0
    page_faults: int = 0
    major_page_faults: int = 0
    processes: int = 0
    cpu_periods: int = 0  # the CFS periods in which it ran under a CPU limit
    throttled_periods: int = 0
    throttled_ns: int = 0
    cache_bytes: int = 0
    swap_bytes: int = 0

    def __add__(self, other: Usage) -> Usage:
        return Usage(*map(sum, zip(attrs.astuple(self), attrs.astuple(other), strict=True)))


NOTHING = Usage(0, 0, 0)


class DiskUsage(NamedTuple):
    used_bytes: int
    inodes: int


@attrs.frozen
class ExecResult:
    exit_code: int
    stdout: bytes
    stderr: bytes


@attrs.frozen
class Features:
    """What a runtime supports."""

    mounts: bool
    real_processes: bool
    limits: bool
    shared_processes: bool = False
    """Whether containers of a pod can see each other's processes."""
    shared_memory: bool = True
    """Whether the runtime itself gives a pod's containers one /dev/shm."""
    own_users: bool = False
    read_only_below: bool = False
    """Whether a mount can be read-only with all that is mounted below it."""
    handlers: tuple[str, ...] = ()


class PodNetwork(Protocol):
    """Gives each pod its address. Both calls are idempotent, and remembered over restarts."""

    @property
    def host_ports(self) -> bool:
        """Whether it forwards ports of the node."""
        ...

    def link_of(self, pod_id: str) -> str:
        """The node's end of a pod's network link, for traffic counters; "" if there is none."""
        ...

    async def attach(self, pod_id: str, netns: str | None, pod: Obj) -> str:
        """Connect the pod; return its address. `pod`: see `SandboxConfig.described`.

        `netns`: the path of its network namespace (`/proc/PID/ns/net`), or None if the runtime
        makes none. The same pod gets the same address again. Raises NetworkFailure, OSError.
        """
        ...

    async def detach(self, pod_id: str, netns: str | None) -> None:
        """Release the address. `netns` may be gone already, and unknown pods are no error."""
        ...


class NetworkFailure(RuntimeFailure):
    """The pod could not be connected."""


class Runtime(Protocol):
    """A container runtime, which must follow the rules in the module docstring."""

    @property
    def name(self) -> str: ...

    @property
    def version(self) -> str: ...

    @property
    def features(self) -> Features: ...

    @property
    def problem(self) -> str:
        """Why no pod can run now; the node is then not ready. "" if all is well."""
        ...

    @property
    def events(self) -> trio.MemoryReceiveChannel[str]:
        """Uids of pods in which a container or sandbox changed."""
        ...

    async def run_pod_sandbox(self, config: SandboxConfig, network: PodNetwork) -> SandboxStatus:
        """Make a sandbox; connect it to the pod network unless it uses the host's."""
        ...

    async def stop_pod_sandbox(self, sandbox_id: str, network: PodNetwork) -> None: ...

    async def remove_pod_sandbox(self, sandbox_id: str) -> None:
        """Remove a stopped sandbox and everything that was kept of its containers."""
        ...

    async def list_pod_sandbox(self, pod_uid: str | None = None) -> list[SandboxStatus]:
        """Sandboxes of one pod or of all, the newest first."""
        ...

    async def create_container(self, sandbox_id: str, config: ContainerConfig) -> str:
        """Create a container; return its ID. Raises a RuntimeFailure, such as ImageMissing."""
        ...

    async def start_container(self, container_id: str) -> None:
        """Start a container. On StartFailure, it is EXITED with code 128 and reason StartError."""
        ...

    async def update_container(self, container_id: str, resources: Resources) -> None:
        """Change the limits of a running container.

        Raises ContainerNotFound, RuntimeFailure (it uses more than the new limit), OSError.
        """
        ...

    async def update_pod(self, pod_uid: str, resources: Resources) -> None:
        """Change the limits for all containers of a pod together. Raises RuntimeFailure,
        OSError."""
        ...

    async def stop_container(self, container_id: str, grace_seconds: float) -> None:
        """Send the stop signal, and SIGKILL after `grace_seconds`. Returns when it is EXITED."""
        ...

    async def remove_container(self, container_id: str) -> None: ...

    async def list_containers(self, pod_uid: str | None = None) -> list[ContainerStatus]:
        """Containers of one pod or of all, the oldest first."""
        ...

    async def container_status(self, container_id: str) -> ContainerStatus:
        """Return a container's status. Raises ContainerNotFound."""
        ...

    async def exec_sync(self, container_id: str, command: tuple[str, ...]) -> ExecResult:
        """Run a command inside. Cancelling kills it. Raises RuntimeFailure if it cannot start."""
        ...

    async def exec(
        self,
        container_id: str,
        command: tuple[str, ...],
        client: Streams,
        *,
        stdin: bool,
        tty: bool,
    ) -> int:
        """Run a command in the container for a client; return its exit code. Cancelling ends its
        session.

        With `tty` it has a terminal, and all output is "stdout". Raises ContainerNotFound if the
        container does not run, RuntimeFailure if the command cannot start.
        """
        ...

    async def attach(self, container_id: str, client: Streams, *, stdin: bool) -> None:
        """Connect a client to the container's first process until that ends.

        Cancelling does not affect the process. Raises ContainerNotFound, RuntimeFailure.
        """
        ...

    async def port_forward(self, sandbox_id: str, port: int, host: str = "") -> trio.abc.Stream:
        """Connect from inside the pod, to localhost by default. Raises OSError, RuntimeFailure."""
        ...

    async def probe(self, container_id: str, kind: str) -> bool | None:
        """The result of a probe in a runtime without real processes; None: execute the probe."""
        ...

    async def usage(self) -> Mapping[str, Usage]:
        """Current usage of running containers by id, as far as it is known."""
        ...

    async def disk_usage(self) -> Mapping[str, DiskUsage]:
        """Bytes that containers wrote to their root file systems, by id. Slow."""
        ...

    def unsupported(self, config: ContainerConfig) -> tuple[str, ...]:
        """The parts of this configuration that the runtime ignores, as texts for an event."""
        ...

    async def image_status(self, image: str) -> Image | None: ...

    async def pull_image(self, image: str, credentials: Sequence[Credential] = ()) -> Image:
        """Pull the image from its registry. `credentials` are tried in order. Raises
        RuntimeFailure."""
        ...

    async def unpack_image(self, image: str, directory: Path) -> None:
        """Create the directory with the image's files. It must be mounted read-only.

        Raises ImageMissing, RuntimeFailure, OSError.
        """
        ...

    async def list_images(self) -> list[Image]: ...
    async def collect_images(self, policy: Policy) -> Plan:
        """Remove unused images if the disk is full enough; return what was done. Raises OSError."""
        ...
