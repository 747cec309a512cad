"""The kubelet's configuration, with Kubernetes' defaults."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path

import attrs

from k8slite.api.meta import Obj
from k8slite.client.client import ClientConfig
from k8slite.kubelet.devices.cdi import DIRECTORIES
from k8slite.kubelet.eviction_thresholds import HARD, Threshold
from k8slite.kubelet.host.interface import NodeHost
from k8slite.kubelet.images.garbage import Policy
from raftkv.base.alarm import until_beat
from raftkv.base.host import Address

VERSION = "v1.36.0"
DEFAULT_LISTEN = Address("127.0.0.1", 10250)


@attrs.frozen
class KubeletTimings:
    """The kubelet's intervals and timeouts, in seconds."""

    node_status: float = 10.0
    """The interval between checks of the node's state. The status is written if it has changed."""
    node_status_report: float = 300.0
    """The interval at which the node status is written even if it has not changed."""
    lease: float = 10.0
    lease_duration: int = 40
    relist: float = 10.0
    """The interval between listings of all containers, in case events are lost."""
    resync: float = 60.0
    """The least interval between checks of an idle pod, which also update its volumes."""
    image_garbage: float = 300.0
    """The interval between checks of the image disk's usage."""
    static_pods: float = 2.0
    """The interval between scans of the static pods' directory."""
    agents: float = 1.0
    """The interval between checks of the node's agents."""
    eviction: float = 10.0
    """The interval between checks of the eviction thresholds."""
    pressure_transition: float = 300.0
    """How long a pressure condition remains after it was last observed."""
    stats: float = 10.0
    """The interval between measurements of containers' usage."""
    backoff_initial: float = 10.0
    backoff_max: float = 300.0
    retry: float = 1.0
    """The delay after a failed step; doubled each time up to `retry_max`."""
    retry_max: float = 30.0
    on_beat: bool = False
    """Do periodic work at the same moments as other components, so that all wake less often. Not
    for thousands of nodes."""
    container_poll: float = 0.0
    """The interval at which container events are noticed, as by upstream's PLEG; 0: at once."""
    probes_wait_for_tick: bool = False
    """Whether probe periods count from the pod's arrival, as upstream. Otherwise they count from
    the end of each container's initial delay, so that its first probe comes as early as allowed."""

    def pause(self, period: float, now: float) -> float:
        """Return the seconds until periodic work is next due. `now` is the time of day."""
        return until_beat(now, period) if self.on_beat else period


@attrs.frozen(kw_only=True)
class KubeletConfig:
    """The configuration of a kubelet.

    `root_dir` is the directory for all files of the kubelet. `tls` is the HTTPS server's context,
    which requests client certificates. `capacity` is None for the host's. `pod_cidr` is one range,
    or one for each IP family, separated by a comma; written to the Node when it is registered. If
    empty, the controller manager allocates it. `second_node_ip` is the node's address in the other
    IP family.
    """

    client: ClientConfig
    node_name: str
    node_ip: str
    second_node_ip: str = ""
    external_ip: str = ""
    """The node's address from outside the cluster, if it differs."""
    root_dir: str
    listen: Address = DEFAULT_LISTEN
    tls: ssl.SSLContext | None = None
    authorized_users: tuple[str, ...] = ()
    """Users and groups that may use the server without a SubjectAccessReview, so that the API
    server can connect even when it is overloaded.
    """
    streaming_idle_seconds: float = 4 * 3600.0
    """The idle timeout of exec, attach and port-forward."""
    pod_cidr: str = ""
    labels: Mapping[str, str] = attrs.field(factory=dict)
    taints: tuple[Obj, ...] = ()
    capacity: Mapping[str, str] | None = None
    host_paths: tuple[tuple[str, str, bool], ...] = ()
    """For `hostPath` volumes: a path of the node, where it is on the machine, and whether it is
    read-only. The first that has a volume's path counts.
    """
    max_pods: int = 110
    pod_pids_max: int = 0
    cluster_dns: tuple[str, ...] = ()
    cluster_domain: str = "cluster.local"
    version: str = VERSION
    provider_id: str = ""
    device_plugins: bool = False
    """Whether to accept device plugins in `root_dir`/device-plugins, and DRA drivers in
    `root_dir`/plugins_registry.
    """
    cdi_directories: tuple[Path, ...] = DIRECTORIES
    """Directories with CDI specifications of devices."""
    gpu_root: Path | None = None
    """The root of the machine's files, if this node offers its NVIDIA GPUs."""
    static_pod_path: str = ""
    """A directory with manifests, which may not exist; "": no static pods."""
    docker_config: str = ""
    """A docker `config.json` with the node's registry credentials; it may not exist."""
    log_files: Mapping[str, Path] = attrs.field(factory=dict)
    """The logs of the node's own programs, by their names at `/logs/`."""
    service_links: bool = True
    """Whether to watch Services for containers' environment variables; off for hollow nodes."""
    serve: bool = True
    """Whether to run the HTTPS server; off for hollow nodes."""
    eviction: tuple[Threshold, ...] = HARD
    """Eviction thresholds. The amounts of hard thresholds are not allocatable."""
    image_policy: Policy = attrs.field(factory=Policy)
    """When to remove unused images."""
    timings: KubeletTimings = KubeletTimings()
    before_start: Callable[[Obj, Sequence[str]], Awaitable[None]] | None = None
    """Awaited with a pod and its addresses before each of its containers starts, for faults."""
    podman_auth: tuple[str, ...] = ()
    """Where Podman looks for logins, in order. `docker_config` is added if it is not listed."""
    pull_records: Path | None = None
    """The directory that tells which pull secrets each image needs; None if no image needs any.
    Nodes that share their images must share it too."""
    node_dns: str = ""
    """The address of a DNS server on this node that forwards to the host's name servers."""
    only_node_dns: bool = False
    """Whether pods use `node_dns` even if they could reach the host's name servers."""
    initial_labels: Mapping[str, str] = attrs.field(factory=dict)
    """Labels for a new Node. Unlike `labels`, a restart does not undo a user's edits of them."""
    node_host: NodeHost | None = None
    """The node's host, which has booted. Without one, it is the machine."""
    network_problem: Callable[[], Awaitable[str]] | None = None
    """Returns why no pod can get an address now, which keeps the node NotReady, or ""."""

    @property
    def host(self) -> NodeHost:
        from k8slite.kubelet.host.shared import SharedHost

        return self.node_host or SharedHost(Path(self.root_dir), self.host_paths)

    @property
    def node_ips(self) -> tuple[str, ...]:
        return (self.node_ip, self.second_node_ip) if self.second_node_ip else (self.node_ip,)
