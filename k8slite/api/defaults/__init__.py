"""Default values of fields, as set by kube-apiserver. Kinds without an entry have none.

Objects are changed in place, after `normalise` and before admission and validation.
"""

from __future__ import annotations

from collections.abc import Callable

from k8slite.api.defaults import (
    autoscaling,
    control_plane,
    core,
    networking,
    pods,
    storage,
    workloads,
)
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj

_ADMISSION = "admissionregistration.k8s.io"
DEFAULTS: dict[str, Callable[[Obj], None]] = {
    "pods": pods.default_pod,
    "services": core.default_service,
    "endpoints": core.default_endpoints,
    "secrets": core.default_secret,
    "namespaces": core.default_namespace,
    "nodes": core.default_node,
    "limitranges": core.default_limit_range,
    "persistentvolumes": core.default_persistent_volume,
    "persistentvolumeclaims": workloads.default_claim,
    "podtemplates": workloads.default_pod_template_object,
    "replicationcontrollers": workloads.default_replication_controller,
    "deployments.apps": workloads.default_deployment,
    "replicasets.apps": workloads.default_replica_set,
    "daemonsets.apps": workloads.default_daemon_set,
    "statefulsets.apps": workloads.default_stateful_set,
    "jobs.batch": workloads.default_job,
    "cronjobs.batch": workloads.default_cron_job,
    "poddisruptionbudgets.policy": workloads.default_disruption_budget,
    "endpointslices.discovery.k8s.io": core.default_endpoint_slice,
    "leases.coordination.k8s.io": control_plane.default_lease,
    "rolebindings.rbac.authorization.k8s.io": control_plane.default_role_binding,
    "clusterrolebindings.rbac.authorization.k8s.io": control_plane.default_role_binding,
    "networkpolicies.networking.k8s.io": networking.default_network_policy,
    "ingressclasses.networking.k8s.io": networking.default_ingress_class,
    "storageclasses.storage.k8s.io": storage.default_storage_class,
    "csidrivers.storage.k8s.io": storage.default_csi_driver,
    "priorityclasses.scheduling.k8s.io": control_plane.default_priority_class,
    "customresourcedefinitions.apiextensions.k8s.io": (
        control_plane.default_custom_resource_definition
    ),
    "apiservices.apiregistration.k8s.io": control_plane.default_api_service,
    "flowschemas.flowcontrol.apiserver.k8s.io": control_plane.default_flow_schema,
    "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io": (
        control_plane.default_priority_level
    ),
    "resourceclaims.resource.k8s.io": storage.default_resource_claim,
    "resourceclaimtemplates.resource.k8s.io": storage.default_resource_claim_template,
    f"validatingwebhookconfigurations.{_ADMISSION}": control_plane.default_webhooks,
    f"mutatingwebhookconfigurations.{_ADMISSION}": control_plane.default_webhooks,
    f"validatingadmissionpolicies.{_ADMISSION}": control_plane.default_admission_policy,
    f"mutatingadmissionpolicies.{_ADMISSION}": control_plane.default_admission_policy,
    f"validatingadmissionpolicybindings.{_ADMISSION}": (
        control_plane.default_admission_policy_binding
    ),
    f"mutatingadmissionpolicybindings.{_ADMISSION}": control_plane.default_admission_policy_binding,
}


def apply_defaults(kind: Kind, obj: Obj) -> None:
    """Set defaults of a normalised object of this built-in kind, in place."""
    if kind.resource == "horizontalpodautoscalers.autoscaling":
        if kind.version == "v1":
            autoscaling.default_autoscaler_v1(obj)
        else:
            autoscaling.default_autoscaler_v2(obj)
        return
    fill = DEFAULTS.get(kind.resource)
    if fill is not None:
        fill(obj)
