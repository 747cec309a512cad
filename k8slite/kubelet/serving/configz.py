"""The response for `/configz`: the settings with the names of KubeletConfiguration. Pure."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.values.duration import format_duration
from k8slite.kubelet.config import KubeletConfig


def configuration(config: KubeletConfig) -> Obj:
    """Build the KubeletConfiguration for /configz, with only the supported fields."""
    timings, images = config.timings, config.image_policy
    hard = {each.signal: each.least for each in config.eviction if not each.grace_seconds}
    soft = [each for each in config.eviction if each.grace_seconds]
    found: Obj = {
        "kind": "KubeletConfiguration",
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "enableServer": config.serve,
        "staticPodPath": config.static_pod_path,
        "syncFrequency": format_duration(timings.resync),
        "fileCheckFrequency": format_duration(timings.static_pods),
        "address": config.listen.host,
        "port": config.listen.port,
        "authentication": {
            "anonymous": {"enabled": config.tls is None},
            "webhook": {"enabled": config.tls is not None},
        },
        "enableSystemLogHandler": True,
        "authorization": {"mode": "AlwaysAllow" if config.tls is None else "Webhook"},
        "clusterDomain": config.cluster_domain,
        "clusterDNS": [*config.cluster_dns],
        "streamingConnectionIdleTimeout": format_duration(config.streaming_idle_seconds),
        "nodeStatusUpdateFrequency": format_duration(timings.node_status),
        "nodeStatusReportFrequency": format_duration(timings.node_status_report),
        "nodeLeaseDurationSeconds": timings.lease_duration,
        "imageMinimumGCAge": format_duration(images.min_age_seconds),
        "imageGCHighThresholdPercent": images.high_percent,
        "imageGCLowThresholdPercent": images.low_percent,
        "maxPods": config.max_pods,
        "podCIDR": config.pod_cidr,
        "podPidsLimit": config.pod_pids_max or -1,
        "crashLoopBackOff": {"maxContainerRestartPeriod": format_duration(timings.backoff_max)},
        "evictionHard": hard,
        "evictionPressureTransitionPeriod": format_duration(timings.pressure_transition),
        "providerID": config.provider_id,
    }
    if soft:
        found["evictionSoft"] = {each.signal: each.least for each in soft}
        found["evictionSoftGracePeriod"] = {
            each.signal: format_duration(each.grace_seconds) for each in soft
        }
    return found
