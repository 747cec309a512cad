"""kube-controller-manager's names for the work queues that have another name here.

They are the `name` label of the `workqueue_*` metrics.
"""

from __future__ import annotations

from typing import Final

UPSTREAM_NAMES: Final = {
    "clusterrole-aggregation": "ClusterRoleAggregator",
    "endpoints": "endpoint",
    "endpointslice": "endpoint_slice",
    "endpointslice-mirroring": "endpoint_slice_mirroring",
    "ephemeral-volume": "ephemeral_volume",
    "garbage-collector": "garbage_collector_attempt_to_delete",
    "horizontal-pod-autoscaler": "horizontalpodautoscaler",
    "persistentvolume-binder": "claims",
    "pv-protection": "pvprotection",
    "pvc-protection": "pvcprotection",
    "resourcequota": "resourcequota_primary",
    "root-ca": "root_ca_cert_publisher",
    "taint-eviction": "noexec_taint_pod",
    "ttl-after-finished": "ttl_jobs_to_delete",
    "vac-protection": "vacprotection",
}
