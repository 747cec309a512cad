"""Checks whether the feature gates and APIs requested by a kind config are supported."""

from __future__ import annotations

from typing import Final

from k8slite.cluster.options.kind.format import unsupported

ALWAYS_ON: Final = frozenset(
    """
    AdmissionWebhookMatchConditions AggregatedDiscoveryEndpoint AnyVolumeDataSource APIListChunking
    APIPriorityAndFairness BlockVolume BoundServiceAccountTokenVolume CronJobTimeZone CSIBlockVolume
    CSIInlineVolume CustomResourceFieldSelectors CustomResourceValidationExpressions DevicePlugins
    DRAAdminAccess DRAPrioritizedList DRAResourceClaimDeviceStatus DynamicResourceAllocation
    EndpointSlice EndpointSliceProxying EndpointSliceTerminatingCondition EphemeralContainers
    ExpandCSIVolumes ExpandPersistentVolumes GenericEphemeralVolume GRPCContainerProbe
    HPAContainerMetrics ImageVolume IndexedJob InPlacePodVerticalScaling IPv6DualStack
    JobBackoffLimitPerIndex JobManagedBy JobMutableNodeSchedulingDirectives JobPodFailurePolicy
    JobPodReplacementPolicy JobSuccessPolicy JobTrackingWithFinalizers KubeletInUserNamespace
    KubeletPodResources MatchLabelKeysInPodAffinity MatchLabelKeysInPodTopologySpread
    MinDomainsInPodTopologySpread MixedProtocolLBService MultiCIDRServiceAllocator
    MutatingAdmissionPolicy NetworkPolicyEndPort NFTablesProxyMode
    NodeInclusionPolicyInPodTopologySpread PodDeletionCost PodDisruptionConditions PodIndexLabel
    PodLevelResources PodLifecycleSleepAction PodOverhead PodReadyToStartContainersCondition
    PodSchedulingReadiness PodSecurity ProcMountType ProxyTerminatingEndpoints ReadWriteOncePod
    RecursiveReadOnlyMounts RemoveSelfLink RuntimeClass ServerSideApply ServerSideFieldValidation
    ServiceAccountIssuerDiscovery ServiceInternalTrafficPolicy ServiceTrafficDistribution
    SidecarContainers StartupProbe StatefulSetAutoDeletePVC StatefulSetMinReadySeconds
    StatefulSetStartOrdinal StructuredAuthenticationConfiguration
    StructuredAuthorizationConfiguration SupplementalGroupsPolicy SuspendJob TokenRequest
    TokenRequestProjection TopologyAwareHints TTLAfterFinished UserNamespacesSupport
    ValidatingAdmissionPolicy VolumePVCDataSource VolumeSnapshotDataSource WatchList
    """.split()  # noqa: SIM905  # a list would take a line for each
)
"""Gates that older versions needed for features which k8slite always has."""
ALWAYS_OFF: Final = frozenset(("AllAlpha", "EventedPLEG", "HPAScaleToZero", "NodeSwap"))


def is_settable(gate: str, wanted: bool) -> bool:
    """Whether a feature gate must be passed to `up`, as opposed to being fixed at `wanted`.

    Raises Invalid if the setting is unsupported.
    """
    from k8slite.apiserver.features import GATES

    if gate in GATES or gate in (ALWAYS_ON if wanted else ALWAYS_OFF):
        return gate in GATES
    raise unsupported(f"the feature gate {gate} cannot be {'enabled' if wanted else 'disabled'}")


def check_api(name: str, wanted: str) -> None:
    """Check an entry of --runtime-config, such as `batch/v1`. Raises Invalid."""
    from k8slite.api.kinds import KIND

    served = {kind.api_version for kind in KIND.values()}
    served |= {f"{kind.api_version}/{kind.plural}" for kind in KIND.values()}
    is_served = name in {"api/v1", "api/ga", "api/all", *served}
    if wanted.lower() in ("", "true") and (name == "api/all" or not is_served):
        raise unsupported(f"{name} cannot be enabled, since only the stable APIs are served")
    if wanted.lower() not in ("", "true") and is_served:
        raise unsupported(f"{name} cannot be disabled")
