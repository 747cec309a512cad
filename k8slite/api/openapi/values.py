"""The enums and defaults of fields in OpenAPI, which the source of our schema lacks.

Both are by Go type and field, such as "PodSpec.restartPolicy". They only describe: validation and
defaulting have their own rules.
"""

from __future__ import annotations

_WORDS: tuple[tuple[str, tuple[str, ...]], ...] = (
    (
        "Always IfNotPresent Never",
        (
            "Container.imagePullPolicy",
            "EphemeralContainer.imagePullPolicy",
            "ImageVolumeSource.pullPolicy",
        ),
    ),
    ("Always Never OnFailure", ("PodSpec.restartPolicy",)),
    ("ClusterFirst ClusterFirstWithHostNet Default None", ("PodSpec.dnsPolicy",)),
    ("Never PreemptLowerPriority", ("PodSpec.preemptionPolicy", "PriorityClass.preemptionPolicy")),
    (
        "FallbackToLogsOnError File",
        (
            "Container.terminationMessagePolicy",
            "EphemeralContainer.terminationMessagePolicy",
        ),
    ),
    (
        "SCTP TCP UDP",
        (
            "ContainerPort.protocol",
            "ServicePort.protocol",
            "EndpointPort.protocol",
            "NetworkPolicyPort.protocol",
            "PortStatus.protocol",
            "IngressPortStatus.protocol",
        ),
    ),
    ("HTTP HTTPS", ("HTTPGetAction.scheme",)),
    ("Bidirectional HostToContainer None", ("VolumeMount.mountPropagation",)),
    ("Default Unmasked", ("SecurityContext.procMount",)),
    ("Localhost RuntimeDefault Unconfined", ("SeccompProfile.type", "AppArmorProfile.type")),
    ("Always OnRootMismatch", ("PodSecurityContext.fsGroupChangePolicy",)),
    ("Merge Strict", ("PodSecurityContext.supplementalGroupsPolicy",)),
    ("NoExecute NoSchedule PreferNoSchedule", ("Taint.effect", "Toleration.effect")),
    ("Equal Exists", ("Toleration.operator", "DeviceToleration.operator")),
    ("NoExecute NoSchedule None", ("DeviceTaint.effect", "DeviceToleration.effect")),
    ("DoesNotExist Exists Gt In Lt NotIn", ("NodeSelectorRequirement.operator",)),
    ("DoesNotExist Exists In NotIn", ("ScopedResourceSelectorRequirement.operator",)),
    ("DoNotSchedule ScheduleAnyway", ("TopologySpreadConstraint.whenUnsatisfiable",)),
    (
        "Honor Ignore",
        (
            "TopologySpreadConstraint.nodeAffinityPolicy",
            "TopologySpreadConstraint.nodeTaintsPolicy",
        ),
    ),
    ("Failed Pending Running Succeeded Unknown", ("PodStatus.phase",)),
    ("BestEffort Burstable Guaranteed", ("PodStatus.qosClass",)),
    ("Active Terminating", ("NamespaceStatus.phase",)),
    ("Pending Running Terminated", ("NodeStatus.phase",)),
    ("ClusterIP ExternalName LoadBalancer NodePort", ("ServiceSpec.type",)),
    ("ClientIP None", ("ServiceSpec.sessionAffinity",)),
    ("Cluster Local", ("ServiceSpec.externalTrafficPolicy", "ServiceSpec.internalTrafficPolicy")),
    ("PreferDualStack RequireDualStack SingleStack", ("ServiceSpec.ipFamilyPolicy",)),
    (
        "Block Filesystem",
        ("PersistentVolumeSpec.volumeMode", "PersistentVolumeClaimSpec.volumeMode"),
    ),
    (
        "Delete Recycle Retain",
        (
            "PersistentVolumeSpec.persistentVolumeReclaimPolicy",
            "StorageClass.reclaimPolicy",
        ),
    ),
    ("Available Bound Failed Pending Released", ("PersistentVolumeStatus.phase",)),
    ("Bound Lost Pending", ("PersistentVolumeClaimStatus.phase",)),
    ("Immediate WaitForFirstConsumer", ("StorageClass.volumeBindingMode",)),
    ("Recreate RollingUpdate", ("DeploymentStrategy.type",)),
    ("OnDelete RollingUpdate", ("DaemonSetUpdateStrategy.type", "StatefulSetUpdateStrategy.type")),
    ("OrderedReady Parallel", ("StatefulSetSpec.podManagementPolicy",)),
    ("Allow Forbid Replace", ("CronJobSpec.concurrencyPolicy",)),
    ("Indexed NonIndexed", ("JobSpec.completionMode",)),
    ("Failed TerminatingOrFailed", ("JobSpec.podReplacementPolicy",)),
    ("Count FailIndex FailJob Ignore", ("PodFailurePolicyRule.action",)),
    ("In NotIn", ("PodFailurePolicyOnExitCodesRequirement.operator",)),
    ("Exact ImplementationSpecific Prefix", ("HTTPIngressPath.pathType",)),
    ("AlwaysAllow IfHealthyBudget", ("PodDisruptionBudgetSpec.unhealthyPodEvictionPolicy",)),
    ("FQDN IPv4 IPv6", ("EndpointSlice.addressType",)),
    (
        "Fail Ignore",
        (
            "MutatingWebhook.failurePolicy",
            "ValidatingWebhook.failurePolicy",
            "ValidatingAdmissionPolicySpec.failurePolicy",
            "MutatingAdmissionPolicySpec.failurePolicy",
        ),
    ),
    (
        "Equivalent Exact",
        (
            "MutatingWebhook.matchPolicy",
            "ValidatingWebhook.matchPolicy",
            "MatchResources.matchPolicy",
        ),
    ),
    (
        "None NoneOnDryRun Some Unknown",
        ("MutatingWebhook.sideEffects", "ValidatingWebhook.sideEffects"),
    ),
    ("IfNeeded Never", ("MutatingWebhook.reinvocationPolicy",)),
    ("* Cluster Namespaced", ("RuleWithOperations.scope", "NamedRuleWithOperations.scope")),
    (
        "* CONNECT CREATE DELETE UPDATE",
        ("RuleWithOperations.operations", "NamedRuleWithOperations.operations"),
    ),
    ("Audit Deny Warn", ("ValidatingAdmissionPolicyBindingSpec.validationActions",)),
    (
        "FieldValueDuplicate FieldValueForbidden FieldValueInvalid FieldValueRequired",
        ("ValidationRule.reason",),
    ),
    (
        "ReadOnlyMany ReadWriteMany ReadWriteOnce ReadWriteOncePod",
        (
            "PersistentVolumeClaimSpec.accessModes",
            "PersistentVolumeClaimStatus.accessModes",
            "PersistentVolumeSpec.accessModes",
        ),
    ),
    ("InProgress Infeasible Pending", ("ModifyVolumeStatus.status",)),
    (
        " BlockDevice CharDevice Directory DirectoryOrCreate File FileOrCreate Socket",
        ("HostPathVolumeSource.type",),
    ),
    ("None ReadOnly ReadWrite", ("AzureDiskVolumeSource.cachingMode",)),
    ("Dedicated Managed Shared", ("AzureDiskVolumeSource.kind",)),
    (
        "BestEffort CrossNamespacePodAffinity NotBestEffort NotTerminating PriorityClass "
        "Terminating VolumeAttributesClass",
        ("ResourceQuotaSpec.scopes", "ScopedResourceSelectorRequirement.scopeName"),
    ),
    (" IPv4 IPv6", ("ServiceSpec.ipFamilies",)),
    ("Egress Ingress", ("NetworkPolicySpec.policyTypes",)),
)
ENUMS = {field: words.split(" ") for words, fields in _WORDS for field in fields}
"""For a list, the values of its items. A leading space above stands for the empty string."""

_OF_VOLUMES = {
    "ISCSI{}VolumeSource.iscsiInterface": "default",
    "RBD{}VolumeSource.keyring": "/etc/ceph/keyring",
    "RBD{}VolumeSource.pool": "rbd",
    "RBD{}VolumeSource.user": "admin",
    "ScaleIO{}VolumeSource.fsType": "xfs",
    "ScaleIO{}VolumeSource.storageMode": "ThinProvisioned",
}
_REFERENCES = (
    "LocalObjectReference",
    *(
        f"{kind}{use}"
        for kind in ("ConfigMap", "Secret")
        for use in ("EnvSource", "KeySelector", "Projection")
    ),
    "ConfigMapVolumeSource",
)
DEFAULTS: dict[str, str | int] = {
    "AzureDiskVolumeSource.cachingMode": "ReadWrite",
    "AzureDiskVolumeSource.fsType": "ext4",
    "AzureDiskVolumeSource.kind": "Shared",
    "AzureDiskVolumeSource.readOnly": False,
    "ContainerPort.protocol": "TCP",
    "DeviceToleration.operator": "Equal",
    "FileKeySelector.optional": False,
    "ReplicationControllerSpec.minReadySeconds": 0,
    "ReplicationControllerSpec.replicas": 1,
    "ServicePort.protocol": "TCP",
    **{f"{type_}.name": "" for type_ in _REFERENCES},
    **{key.format(where): _OF_VOLUMES[key] for key in _OF_VOLUMES for where in ("", "Persistent")},
}
"""Those that are not the zero value of a field that is always written."""
