"""Validation of objects. One table of functions; for kinds without an entry, only metadata is
checked.

common.py objectmeta.py conditions.py ips.py resources.py
                                    checks that many kinds share
statuses.py                         updates of /status
pods/ workloads.py jobs/            pods, and the kinds that create them
autoscaling.py disruption.py quotas.py
                                    autoscalers, disruption budgets, quotas and limit ranges
core.py events.py                   nodes, namespaces, ConfigMaps, Secrets and Events
services.py endpoint_slices.py networking.py addresses.py
                                    Services, endpoints, Ingresses, network policies and addresses
storage.py claims.py attachments.py classes.py
                                    volumes, their claims and attachments, and the kinds of class
devices.py claim_status.py          dynamic resource allocation
rbac.py reviews.py certificates.py  roles, access reviews and signing requests
admission.py flow.py                webhooks, admission policies, and priority and fairness
definitions/ extensions.py          CustomResourceDefinitions and APIServices
"""

from __future__ import annotations

from collections.abc import Callable

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, Kind
from k8slite.api.meta import Obj
from k8slite.api.status import FieldError
from k8slite.api.validation import (
    addresses,
    admission,
    attachments,
    autoscaling,
    certificates,
    classes,
    core,
    devices,
    disruption,
    endpoint_slices,
    events,
    extensions,
    flow,
    networking,
    quotas,
    rbac,
    services,
    storage,
    workloads,
)
from k8slite.api.validation.definitions import spec as definitions
from k8slite.api.validation.jobs import cron_jobs
from k8slite.api.validation.jobs import spec as jobs
from k8slite.api.validation.objectmeta import (
    validate_kept_meta,
    validate_meta_update,
    validate_object_meta,
)
from k8slite.api.validation.pods import spec as pods
from k8slite.api.validation.pods import updates as pod_updates

CREATE: dict[str, Callable[[Obj], list[FieldError]]] = {
    "pods": pods.validate_pod,
    "services": services.validate_service,
    "endpoints": services.validate_endpoints,
    "endpointslices.discovery.k8s.io": endpoint_slices.validate_endpoint_slice,
    "nodes": core.validate_node,
    "namespaces": core.validate_namespace,
    "events": events.validate_core_event,
    "events.events.k8s.io": events.validate_event,
    "configmaps": core.validate_config_map,
    "secrets": core.validate_secret,
    "leases.coordination.k8s.io": core.validate_lease,
    "persistentvolumeclaims": storage.validate_claim,
    "persistentvolumes": storage.validate_persistent_volume,
    "resourcequotas": quotas.validate_resource_quota,
    "limitranges": quotas.validate_limit_range,
    "podtemplates": workloads.validate_pod_template_object,
    "replicationcontrollers": workloads.validate_replication_controller,
    "deployments.apps": workloads.validate_deployment,
    "replicasets.apps": workloads.validate_replica_set,
    "daemonsets.apps": workloads.validate_daemon_set,
    "statefulsets.apps": workloads.validate_stateful_set,
    "controllerrevisions.apps": workloads.validate_controller_revision,
    "jobs.batch": jobs.validate_job,
    "cronjobs.batch": cron_jobs.validate_cron_job,
    "poddisruptionbudgets.policy": disruption.validate_disruption_budget,
    "horizontalpodautoscalers.autoscaling": autoscaling.validate_autoscaler,
    "roles.rbac.authorization.k8s.io": rbac.validate_role,
    "clusterroles.rbac.authorization.k8s.io": rbac.validate_cluster_role,
    "rolebindings.rbac.authorization.k8s.io": rbac.validate_role_binding,
    "clusterrolebindings.rbac.authorization.k8s.io": rbac.validate_cluster_role_binding,
    "networkpolicies.networking.k8s.io": networking.validate_network_policy,
    "ingresses.networking.k8s.io": networking.validate_new_ingress,
    "ingressclasses.networking.k8s.io": networking.validate_ingress_class,
    "storageclasses.storage.k8s.io": classes.validate_storage_class,
    "csidrivers.storage.k8s.io": classes.validate_csi_driver,
    "runtimeclasses.node.k8s.io": classes.validate_runtime_class,
    "priorityclasses.scheduling.k8s.io": classes.validate_priority_class,
    "customresourcedefinitions.apiextensions.k8s.io": definitions.validate_new_definition,
    "apiservices.apiregistration.k8s.io": extensions.validate_api_service,
    "validatingwebhookconfigurations.admissionregistration.k8s.io": admission.validate_webhooks,
    "mutatingwebhookconfigurations.admissionregistration.k8s.io": admission.validate_webhooks,
    "validatingadmissionpolicies.admissionregistration.k8s.io": (
        admission.validate_admission_policy
    ),
    "mutatingadmissionpolicies.admissionregistration.k8s.io": admission.validate_admission_policy,
    "validatingadmissionpolicybindings.admissionregistration.k8s.io": (
        admission.validate_admission_binding
    ),
    "mutatingadmissionpolicybindings.admissionregistration.k8s.io": (
        admission.validate_admission_binding
    ),
    "flowschemas.flowcontrol.apiserver.k8s.io": flow.validate_flow_schema,
    "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io": flow.validate_priority_level,
    "certificatesigningrequests.certificates.k8s.io": certificates.validate_certificate_request,
    "ipaddresses.networking.k8s.io": addresses.validate_ip_address,
    "servicecidrs.networking.k8s.io": addresses.validate_service_cidr,
    "csinodes.storage.k8s.io": attachments.validate_csi_node,
    "csistoragecapacities.storage.k8s.io": attachments.validate_storage_capacity,
    "volumeattachments.storage.k8s.io": attachments.validate_attachment,
    "volumeattributesclasses.storage.k8s.io": attachments.validate_attributes_class,
    "deviceclasses.resource.k8s.io": devices.validate_device_class,
    "resourceclaims.resource.k8s.io": devices.validate_claim,
    "resourceclaimtemplates.resource.k8s.io": devices.validate_claim_template,
    "resourceslices.resource.k8s.io": devices.validate_slice,
}
UPDATE: dict[str, Callable[[Obj, Obj], list[FieldError]]] = {
    "pods": pod_updates.validate_pod_update,
    "services": services.validate_service_update,
    "endpoints": services.validate_endpoints_update,
    "endpointslices.discovery.k8s.io": endpoint_slices.validate_endpoint_slice_update,
    "nodes": core.validate_node_update,
    "namespaces": core.validate_namespace_update,
    "events.events.k8s.io": events.validate_event_update,
    "configmaps": core.validate_config_map_update,
    "secrets": core.validate_secret_update,
    "leases.coordination.k8s.io": core.validate_lease_update,
    "persistentvolumeclaims": storage.validate_claim_update,
    "persistentvolumes": storage.validate_persistent_volume_update,
    "resourcequotas": quotas.validate_resource_quota_update,
    "replicationcontrollers": workloads.validate_replication_controller_update,
    "deployments.apps": workloads.validate_deployment_update,
    "replicasets.apps": workloads.validate_replica_set_update,
    "daemonsets.apps": workloads.validate_daemon_set_update,
    "statefulsets.apps": workloads.validate_stateful_set_update,
    "controllerrevisions.apps": workloads.validate_controller_revision_update,
    "jobs.batch": jobs.validate_job_update,
    "cronjobs.batch": cron_jobs.validate_cron_job_update,
    "poddisruptionbudgets.policy": disruption.validate_disruption_budget_update,
    "horizontalpodautoscalers.autoscaling": autoscaling.validate_autoscaler_update,
    "roles.rbac.authorization.k8s.io": rbac.validate_role_update,
    "clusterroles.rbac.authorization.k8s.io": rbac.validate_cluster_role_update,
    "rolebindings.rbac.authorization.k8s.io": rbac.validate_role_binding_update,
    "clusterrolebindings.rbac.authorization.k8s.io": rbac.validate_cluster_role_binding_update,
    "networkpolicies.networking.k8s.io": networking.validate_network_policy_update,
    "ingresses.networking.k8s.io": networking.validate_ingress_update,
    "ingressclasses.networking.k8s.io": networking.validate_ingress_class_update,
    "storageclasses.storage.k8s.io": classes.validate_storage_class_update,
    "csidrivers.storage.k8s.io": classes.validate_csi_driver_update,
    "runtimeclasses.node.k8s.io": classes.validate_runtime_class_update,
    "priorityclasses.scheduling.k8s.io": classes.validate_priority_class_update,
    "customresourcedefinitions.apiextensions.k8s.io": definitions.validate_definition_update,
    "certificatesigningrequests.certificates.k8s.io": (
        certificates.validate_certificate_request_update
    ),
    "ipaddresses.networking.k8s.io": addresses.validate_ip_address_update,
    "servicecidrs.networking.k8s.io": addresses.validate_service_cidr_update,
    "csinodes.storage.k8s.io": attachments.validate_csi_node_update,
    "csistoragecapacities.storage.k8s.io": attachments.validate_storage_capacity_update,
    "volumeattachments.storage.k8s.io": attachments.validate_attachment_update,
    "volumeattributesclasses.storage.k8s.io": attachments.validate_attributes_class_update,
    "resourceclaims.resource.k8s.io": devices.validate_claim_update,
    "resourceclaimtemplates.resource.k8s.io": devices.validate_claim_template_update,
    "resourceslices.resource.k8s.io": devices.validate_slice_update,
}
"""Kinds without an entry are validated on update like on creation."""
_BOTH = frozenset(
    (
        "storageclasses.storage.k8s.io",
        "csistoragecapacities.storage.k8s.io",
        "ipaddresses.networking.k8s.io",
    )
)
"""Kinds whose updates must pass the checks of a creation first."""


def validate_create(kind: Kind, obj: Obj) -> list[FieldError]:
    """Validate a new object, and return its errors in kube-apiserver's order."""
    errors = validate_object_meta(kind, obj)
    check = CREATE.get(kind.resource)
    if check is not None:
        errors += check(obj)
    return errors


def validate_update(kind: Kind, new: Obj, old: Obj) -> list[FieldError]:
    # Done twice, like in kube-apiserver, where callers and strategies both check the metadata.
    errors = validate_kept_meta(kind, new) + 2 * validate_meta_update(new, old)
    check = UPDATE.get(kind.resource)
    if check is not None:
        if kind.resource in _BOTH:
            errors += CREATE[kind.resource](new)
        return errors + _that_are_new(kind, check(new, old), old)
    fallback = CREATE.get(kind.resource)
    return errors + _that_are_new(kind, fallback(new), old) if fallback is not None else errors


_TIGHTENED = (".expression", ".valueExpression", ".messageExpression", ".procMount")
"""Fields in which k8slite 1.3 stored values that are invalid now. Updates may keep those."""


def _that_are_new(kind: Kind, errors: list[FieldError], old: Obj) -> list[FieldError]:
    """Drop the errors in tightened fields that the stored object already has."""
    if kind is CUSTOM_RESOURCE_DEFINITIONS or not any(e.field.endswith(_TIGHTENED) for e in errors):
        return errors  # the rules of a CRD are compared by `validate_definition_update`
    had = [
        (error.bad_value, error.detail)
        for error in CREATE[kind.resource](old)
        if error.field.endswith(_TIGHTENED)
    ]
    return [error for error in errors if (error.bad_value, error.detail) not in had]
