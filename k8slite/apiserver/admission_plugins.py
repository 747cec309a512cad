"""The admission plugins by kube-apiserver's names, and which of them a server runs.

A plugin has hooks for some resources: functions of (call, new, old), where `old` is None for a
create. Those in CHANGING run before validation and may change `new`. Those in REFUSING run after it
and may not. All may raise ApiError.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.apiserver.admission import optional
from k8slite.apiserver.admission.certificates import may_approve, may_sign, no_master
from k8slite.apiserver.admission.events import EventLimits
from k8slite.apiserver.admission.host_paths import shared_host_paths
from k8slite.apiserver.admission.ingresses import default_ingress_class
from k8slite.apiserver.admission.limits import default_limits, within_limits
from k8slite.apiserver.admission.namespaces import namespace_lifecycle
from k8slite.apiserver.admission.network_policies import unenforced_policy
from k8slite.apiserver.admission.nodes import NODE_RESTRICTION
from k8slite.apiserver.admission.owners import may_set_owners
from k8slite.apiserver.admission.pod_security import asked_levels, pod_security, template_security
from k8slite.apiserver.admission.pods import (
    default_tolerations,
    one_default_priority,
    overhead_has_class,
    priority,
    resize_fits_node,
    runtime_class,
    service_account,
    topology_labels,
)
from k8slite.apiserver.admission.secrets import allowed_secrets
from k8slite.apiserver.admission.storage import (
    PROTECTION,
    default_storage_class,
    growing_claim,
    protect,
)
from k8slite.apiserver.admission.taints import taint_new_node
from k8slite.apiserver.admission_configuration import Settings, read_admission
from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.registry.auto_provision import make_namespace
from k8slite.apiserver.request.call import Hook
from raftkv.base.text_files import read_yaml_text

EVERY: Final = ""
REQUESTS: Final = "certificatesigningrequests.certificates.k8s.io"
MAKERS: Final = (
    "replicationcontrollers",
    "podtemplates",
    "deployments.apps",
    "replicasets.apps",
    "daemonsets.apps",
    "statefulsets.apps",
    "jobs.batch",
    "cronjobs.batch",
)
"""Resources with a pod template."""


class Row(NamedTuple):
    plugin: str
    hook: Hook
    resources: tuple[str, ...]


CHANGING: Final[tuple[Row, ...]] = (
    Row("NamespaceAutoProvision", make_namespace, (EVERY,)),
    Row("NamespaceLifecycle", namespace_lifecycle, (EVERY,)),
    Row("PodNodeSelector", optional.selector_of_namespace, ("pods",)),
    Row("LimitRanger", default_limits, ("pods",)),
    Row("ServiceAccount", service_account, ("pods",)),
    Row("TaintNodesByCondition", taint_new_node, ("nodes",)),
    Row("Priority", priority, ("pods",)),
    Row("DefaultTolerationSeconds", default_tolerations, ("pods",)),
    Row("ExtendedResourceToleration", optional.tolerate_devices, ("pods",)),
    Row("AlwaysPullImages", optional.always_pull, ("pods",)),
    Row("RuntimeClass", runtime_class, ("pods",)),
    Row("PodTopologyLabels", topology_labels, ("pods",)),
    Row("DefaultStorageClass", default_storage_class, ("persistentvolumeclaims",)),
    Row("StorageObjectInUseProtection", protect, tuple(PROTECTION)),
    Row("DefaultIngressClass", default_ingress_class, ("ingresses.networking.k8s.io",)),
)
REFUSING: Final[tuple[Row, ...]] = (
    Row("LimitRanger", within_limits, ("pods", "persistentvolumeclaims")),
    Row("ServiceAccount", allowed_secrets, ("pods",)),
    Row("Priority", one_default_priority, ("priorityclasses.scheduling.k8s.io",)),
    Row("RuntimeClass", overhead_has_class, ("pods",)),
    Row("PodSecurity", pod_security, ("pods",)),
    Row("PodSecurity", template_security, MAKERS),
    Row("PodSecurity", asked_levels, ("namespaces",)),
    Row("PodResizeValidator", resize_fits_node, ("pods",)),
    Row("PersistentVolumeClaimResize", growing_claim, ("persistentvolumeclaims",)),
    Row("CertificateApproval", may_approve, (REQUESTS,)),
    Row("CertificateSigning", may_sign, (REQUESTS,)),
    Row("CertificateSubjectRestriction", no_master, (REQUESTS,)),
    Row("DenyServiceExternalIPs", optional.no_external_ips, ("services",)),
    Row("OwnerReferencesPermissionEnforcement", may_set_owners, (EVERY,)),
    # Not in Kubernetes, which accepts policies whether or not anything enforces them.
    Row("NetworkPolicyEnforcement", unenforced_policy, ("networkpolicies.networking.k8s.io",)),
    # Not in Kubernetes either, whose nodes are not the user's own machine.
    Row("SharedHostPathWarning", shared_host_paths, ("pods", *MAKERS)),
)
EVENT_LIMITS: Final = "EventRateLimit"
OPTIONAL: Final = frozenset(
    (
        "AlwaysPullImages",
        "DenyServiceExternalIPs",
        EVENT_LIMITS,
        "ExtendedResourceToleration",
        "NamespaceAutoProvision",
        "OwnerReferencesPermissionEnforcement",
        "PodNodeSelector",
    )
)
"""Plugins that are not enabled by default."""
ALWAYS: Final = frozenset(
    (
        "MutatingAdmissionPolicy",
        "MutatingAdmissionWebhook",
        "ResourceQuota",
        "ValidatingAdmissionPolicy",
        "ValidatingAdmissionWebhook",
    )
)
"""Plugins whose function is built into other parts. They can be named, but not disabled."""
NAMES: Final = {NODE_RESTRICTION, EVENT_LIMITS} | {row.plugin for row in (*CHANGING, *REFUSING)}


def names_in(text: str) -> tuple[str, ...]:
    """Split a comma-separated list of names."""
    return tuple(name.strip() for name in text.split(",") if name.strip())


def check_names(enabled: Collection[str], disabled: Collection[str]) -> None:
    """Validate the lists of enabled and disabled admission plugins. Raises ValueError."""
    for name in (*enabled, *disabled):
        if name not in NAMES | ALWAYS:
            known = ", ".join(sorted(NAMES | ALWAYS))
            raise ValueError(f'there is no admission plugin "{name}"; there are {known}')
    for name in disabled:
        if name in ALWAYS:
            raise ValueError(f"the admission plugin {name} can't be disabled")


def open_plugins(config: ApiserverConfig) -> Plugins:
    """Load the admission configuration and create the plugins.

    Raises OSError, or a ValueError that names the file and the field.
    """
    settings = Settings()
    path = Path(config.admission_config)
    if config.admission_config:
        try:
            settings = read_admission(read_yaml_text(path), path.parent)
        except ValueError as error:
            raise ValueError(f"{path}: {error}") from None
    return Plugins(config.enabled_plugins, config.disabled_plugins, settings)


class Plugins:
    """The plugins of one server. Raises ValueError for unknown names."""

    def __init__(
        self,
        enabled: Collection[str] = (),
        disabled: Collection[str] = (),
        settings: Settings | None = None,
    ) -> None:
        check_names(enabled, disabled)
        self.settings = settings or Settings()
        self.names = (NAMES - OPTIONAL | {*enabled}) - {*disabled}
        refusing = REFUSING
        if EVENT_LIMITS in self.names:
            limits = EventLimits(self.settings.event_limits)
            refusing += (Row(EVENT_LIMITS, limits.check, ("events", "events.events.k8s.io")),)
        self._changing = self._by_resource(CHANGING)
        self._refusing = self._by_resource(refusing)

    def _by_resource(self, rows: tuple[Row, ...]) -> dict[str, tuple[Hook, ...]]:
        rows = tuple(row for row in rows if row.plugin in self.names)
        resources = {resource for row in rows for resource in row.resources} | {EVERY}
        return {
            resource: tuple(row.hook for row in rows if {EVERY, resource} & {*row.resources})
            for resource in resources
        }

    def changing(self, resource: str) -> tuple[Hook, ...]:
        """Return the mutating hooks for a resource, in order."""
        return self._changing.get(resource) or self._changing[EVERY]

    def refusing(self, resource: str) -> tuple[Hook, ...]:
        """Return the validating hooks for a resource, in order."""
        return self._refusing.get(resource) or self._refusing[EVERY]
