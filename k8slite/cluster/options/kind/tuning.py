"""The settings that only tune the programs in kind's nodes, and so can be ignored here.

They concern speed, the programs' own use of resources, their logs and metrics, and how they are
installed. A setting whose effect a test can observe through the API or in a pod does not belong
here: timeouts of nodes, admission, authentication, policies of the kubelet, or further runtimes.
"""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import Final

_ANY_COMPONENT: Final = """
    vmodule logging logging.* logging-format log-flush-frequency profiling contention-profiling
    enable-profiling enable-profiling-handler enable-contention-profiling bind-address
    healthz-bind-address healthz-port metrics-bind-address show-hidden-metrics-for-version
    kube-api-qps kube-api-burst kube-api-content-type client-connection.qps client-connection.burst
    client-connection.content-type oom-score-adj
"""
_CONTROL_PLANE: Final = """
    leader-elect leader-elect-lease-duration leader-elect-renew-deadline leader-elect-retry-period
"""
_BY_SECTION: Final = {
    "apiServer": """
        max-requests-inflight max-mutating-requests-inflight default-watch-cache-size watch-cache
        watch-cache-sizes delete-collection-workers http2-max-streams-per-connection goaway-chance
        etcd-count-metric-poll-period etcd-db-metric-poll-interval etcd-healthcheck-timeout
        etcd-readycheck-timeout timeout-for-control-plane audit-log-batch-* audit-log-compress
    """,
    "controllerManager": f"{_CONTROL_PLANE} concurrent* min-resync-period",
    "scheduler": _CONTROL_PLANE,
    "etcd.local": """
        data-dir image-repository image-tag listen-metrics-urls metrics enable-pprof log-level
        logger log-outputs unsafe-no-fsync heartbeat-interval election-timeout snapshot-count
        max-snapshots max-wals quota-backend-bytes backend-* auto-compaction-*
        *warning-apply-duration
    """,
    "dns": "image-repository image-tag",
    "KubeletConfiguration": """
        serialize-image-pulls max-parallel-image-pulls registry-pull-qps registry-qps registry-burst
        event-record-qps event-qps event-burst system-reserved system-reserved.* kube-reserved
        kube-reserved.* cgroup-driver cgroup-root runtime-cgroups kubelet-cgroups system-cgroups
        image-gc-high-threshold* image-gc-low-threshold* image-minimum-gc-age
        minimum-image-ttl-duration container-log-max-* container-log-monitor-interval
        housekeeping-interval volume-stats-agg-period sync-frequency file-check-frequency
        http-check-frequency node-status-update-frequency node-status-report-frequency
        runtime-request-timeout max-open-files pod-infra-container-image protect-kernel-defaults
        ignore-preflight-errors image-pull-policy image-pull-serial cri-socket
    """,
    "KubeProxyConfiguration": """
        conntrack.max-per-core conntrack.min config-sync-period *.sync-period *.min-sync-period
    """,
    "ClusterConfiguration": "image-repository kubernetes-version cluster-name feature-gates.*",
    "InitConfiguration": "timeouts.* bootstrap-tokens",
    "JoinConfiguration": "timeouts.* discovery.timeout",
}
"""Patterns of names, by the section or else the kind that has them. Each stands for a flag and for
the field of the same name. `nodeRegistration` counts as the kubelet's."""
_CONTAINERD: Final = """
    root state temp oom_score debug.* metrics.* timeouts.* grpc.max_*_message_size
    plugins.*.snapshotter plugins.io.containerd.snapshotter.* plugins.io.containerd.gc.*
    plugins.*.discard_unpacked_layers plugins.*.disable_snapshot_annotations
    plugins.*.max_concurrent_* plugins.*.image_pull_progress_timeout plugins.*.use_local_image_pull
    plugins.*.image_pull_with_sync_fs plugins.*.sandbox_image plugins.*.pinned_images.sandbox
    plugins.*.stats_collect_period plugins.*.stream_idle_timeout plugins.*.systemd_cgroup
    plugins.*.runtimes.runc.options.SystemdCgroup plugins.*.restrict_oom_score_adj
    plugins.*.*_hugetlb_controller
"""
GATES: Final = frozenset((
    "APIResponseCompression", "BtreeWatchCache", "ConcurrentWatchObjectDecode", "ContextualLogging",
    "ConsistentListFromCache", "KubeletCgroupDriverFromCRI", "LoggingAlphaOptions",
    "LoggingBetaOptions", "SchedulerQueueingHints",
))  # fmt: skip
"""Feature gates that change how a component works, but not what it does."""


def tunes_kubeadm(kind: str, name: str) -> bool:
    """Whether a setting of a patch, such as `etcd.local.dataDir`, only tunes a program."""
    section = next((each for each in _BY_SECTION if name.startswith(f"{each}.")), kind)
    rest = name.removeprefix(f"{section}.")
    if name.startswith("nodeRegistration."):
        section = "KubeletConfiguration"
        rest = name.partition(".")[2]
    patterns = f"{_ANY_COMPONENT} {_BY_SECTION[section]}"
    return _matches(_plain(rest), _plain(patterns))


def tunes_containerd(path: Sequence[str]) -> bool:
    """Whether the key at this path of containerd's configuration only tunes it."""
    return _matches(".".join(path), _CONTAINERD)


def _plain(text: str) -> str:
    """The spelling that a flag and its field have in common."""
    return text.replace("-", "").lower()


def _matches(name: str, patterns: str) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns.split())
