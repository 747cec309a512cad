"""The fields of internal types, in Go's order, for `internal_types`.

Each row is a type's name and its fields: `Name:TYPE`, or `Name=json:TYPE` if the JSON name does not
follow from Go's. TYPE is s (string), i (number), b (bool), q (quantity), `-` (null if not set:
maps, times, selectors) or another type. Prefixes: `*` for a pointer, `[]` for a list, `+TYPE` for
an embedded struct.
"""

from __future__ import annotations

TYPES = """
PodTemplateSpec: +ObjectMeta Spec:PodSpec

PodSpec: Volumes:[]Volume InitContainers:[]Container Containers:[]Container
  EphemeralContainers:[]EphemeralContainer RestartPolicy:s TerminationGracePeriodSeconds:-
  ActiveDeadlineSeconds:- DNSPolicy:s NodeSelector:- ServiceAccountName:s
  AutomountServiceAccountToken:- NodeName:s SecurityContext:*PodSecurityContext
  ImagePullSecrets:[]LocalObjectReference Hostname:s Subdomain:s SetHostnameAsFQDN:-
  Affinity:*Affinity SchedulerName:s Tolerations:[]Toleration HostAliases:[]HostAlias
  PriorityClassName:s Priority:- PreemptionPolicy:- DNSConfig:*PodDNSConfig
  ReadinessGates:[]PodReadinessGate RuntimeClassName:- Overhead:- EnableServiceLinks:-
  TopologySpreadConstraints:[]TopologySpreadConstraint OS:*Named SchedulingGates:[]Named
  ResourceClaims:[]PodResourceClaim Resources:*ResourceRequirements HostnameOverride:-
  SchedulingGroup:*PodSchedulingGroup

Named: Name:s

LocalObjectReference: Name:s

PodSchedulingGroup: PodGroupName:-

PodReadinessGate: ConditionType:s

PodResourceClaim: Name:s ResourceClaimName:- ResourceClaimTemplateName:-

HostAlias: IP:s Hostnames:[]

PodDNSConfig: Nameservers:[] Searches:[] Options:[]PodDNSConfigOption

PodDNSConfigOption: Name:s Value:-

Toleration: Key:s Operator:s Value:s Effect:s TolerationSeconds:-

TopologySpreadConstraint: MaxSkew:i TopologyKey:s WhenUnsatisfiable:s LabelSelector:- MinDomains:-
  NodeAffinityPolicy:- NodeTaintsPolicy:- MatchLabelKeys:[]

PodSecurityContext: HostNetwork:b HostPID:b HostIPC:b ShareProcessNamespace:- HostUsers:-
  SELinuxOptions:*SELinuxOptions WindowsOptions:*WindowsSecurityContextOptions RunAsUser:-
  RunAsGroup:- RunAsNonRoot:- SupplementalGroups:[] SupplementalGroupsPolicy:- FSGroup:-
  FSGroupChangePolicy:- Sysctls:[]Sysctl SeccompProfile:*Profile AppArmorProfile:*Profile
  SELinuxChangePolicy:-

SecurityContext: Capabilities:*Capabilities Privileged:- SELinuxOptions:*SELinuxOptions
  WindowsOptions:*WindowsSecurityContextOptions RunAsUser:- RunAsGroup:- RunAsNonRoot:-
  ReadOnlyRootFilesystem:- AllowPrivilegeEscalation:- ProcMount:- SeccompProfile:*Profile
  AppArmorProfile:*Profile

SELinuxOptions: User:s Role:s Type:s Level:s

WindowsSecurityContextOptions: GMSACredentialSpecName:- GMSACredentialSpec:- RunAsUserName:-
  HostProcess:-

Profile: Type:s LocalhostProfile:-

Sysctl: Name:s Value:s

Capabilities: Add:[] Drop:[]

Affinity: NodeAffinity:*NodeAffinity PodAffinity:*PodAffinity PodAntiAffinity:*PodAffinity

NodeAffinity: RequiredDuringSchedulingIgnoredDuringExecution:*NodeSelector
  PreferredDuringSchedulingIgnoredDuringExecution:[]PreferredSchedulingTerm

PreferredSchedulingTerm: Weight:i Preference:NodeSelectorTerm

PodAffinity: RequiredDuringSchedulingIgnoredDuringExecution:[]PodAffinityTerm
  PreferredDuringSchedulingIgnoredDuringExecution:[]WeightedPodAffinityTerm

WeightedPodAffinityTerm: Weight:i PodAffinityTerm:PodAffinityTerm

PodAffinityTerm: LabelSelector:- Namespaces:[] TopologyKey:s NamespaceSelector:- MatchLabelKeys:[]
  MismatchLabelKeys:[]

NodeSelector: NodeSelectorTerms:[]NodeSelectorTerm

NodeSelectorTerm: MatchExpressions:[]NodeSelectorRequirement MatchFields:[]NodeSelectorRequirement

NodeSelectorRequirement: Key:s Operator:s Values:[]

Container: Name:s Image:s Command:[] Args:[] WorkingDir:s Ports:[]ContainerPort
  EnvFrom:[]EnvFromSource Env:[]EnvVar Resources:ResourceRequirements
  ResizePolicy:[]ContainerResizePolicy RestartPolicy:- RestartPolicyRules:[]ContainerRestartRule
  VolumeMounts:[]VolumeMount VolumeDevices:[]VolumeDevice LivenessProbe:*Probe ReadinessProbe:*Probe
  StartupProbe:*Probe Lifecycle:*Lifecycle TerminationMessagePath:s TerminationMessagePolicy:s
  ImagePullPolicy:s SecurityContext:*SecurityContext Stdin:b StdinOnce:b TTY:b

EphemeralContainer: +Container TargetContainerName:s

ContainerPort: Name:s HostPort:i ContainerPort:i Protocol:s HostIP:s

ContainerResizePolicy: ResourceName:s RestartPolicy:s

ContainerRestartRule: Action:s ExitCodes:*OnExitCodes

OnExitCodes: Operator:s Values:[]

ResourceRequirements: Limits:- Requests:- Claims:[]ResourceClaim

ResourceClaim: Name:s Request:s

EnvFromSource: Prefix:s ConfigMapRef:*Optional SecretRef:*Optional

Optional: Name:s Optional:-

EnvVar: Name:s Value:s ValueFrom:*EnvVarSource

EnvVarSource: FieldRef:*ObjectFieldSelector ResourceFieldRef:*ResourceFieldSelector
  ConfigMapKeyRef:*KeySelector SecretKeyRef:*KeySelector FileKeyRef:*FileKeySelector

ObjectFieldSelector: APIVersion:s FieldPath:s

ResourceFieldSelector: ContainerName:s Resource:s Divisor:q

KeySelector: Name:s Key:s Optional:-

FileKeySelector: VolumeName:s Path:s Key:s Optional:-

VolumeMount: Name:s ReadOnly:b RecursiveReadOnly:- MountPath:s SubPath:s MountPropagation:-
  SubPathExpr:s

VolumeDevice: Name:s DevicePath:s

Probe: Exec:*ExecAction HTTPGet:*HTTPGetAction TCPSocket:*TCPSocketAction GRPC:*GRPCAction
  InitialDelaySeconds:i TimeoutSeconds:i PeriodSeconds:i SuccessThreshold:i FailureThreshold:i
  TerminationGracePeriodSeconds:-

Lifecycle: PostStart:*LifecycleHandler PreStop:*LifecycleHandler StopSignal:-

LifecycleHandler: Exec:*ExecAction HTTPGet:*HTTPGetAction TCPSocket:*TCPSocketAction
  Sleep:*SleepAction

ExecAction: Command:[]

HTTPGetAction: Path:s Port:i Host:s Scheme:s HTTPHeaders:[]Sysctl

TCPSocketAction: Port:i Host:s

GRPCAction: Port:i Service:-

SleepAction: Seconds:i

Volume: Name:s HostPath:*HostPathVolumeSource EmptyDir:*EmptyDirVolumeSource
  GCEPersistentDisk:*GCEPersistentDiskVolumeSource
  AWSElasticBlockStore:*AWSElasticBlockStoreVolumeSource GitRepo:*GitRepoVolumeSource
  Secret:*SecretVolumeSource NFS:*NFSVolumeSource ISCSI:*ISCSIVolumeSource
  Glusterfs:*GlusterfsVolumeSource PersistentVolumeClaim:*PersistentVolumeClaimVolumeSource
  RBD:*RBDVolumeSource FlexVolume:*FlexVolumeSource Cinder:*CinderVolumeSource
  CephFS=cephfs:*CephFSVolumeSource Flocker:*FlockerVolumeSource
  DownwardAPI:*DownwardAPIVolumeSource FC:*FCVolumeSource AzureFile:*AzureFileVolumeSource
  ConfigMap:*ConfigMapVolumeSource VsphereVolume:*VsphereVirtualDiskVolumeSource
  Quobyte:*QuobyteVolumeSource AzureDisk:*AzureDiskVolumeSource
  PhotonPersistentDisk:*PhotonPersistentDiskVolumeSource Projected:*ProjectedVolumeSource
  PortworxVolume:*PortworxVolumeSource ScaleIO:*ScaleIOVolumeSource
  StorageOS=storageos:*StorageOSVolumeSource CSI:*CSIVolumeSource Ephemeral:*EphemeralVolumeSource
  Image:*ImageVolumeSource

PersistentVolumeSource: GCEPersistentDisk:*GCEPersistentDiskVolumeSource
  AWSElasticBlockStore:*AWSElasticBlockStoreVolumeSource HostPath:*HostPathVolumeSource
  Glusterfs:*GlusterfsPersistentVolumeSource NFS:*NFSVolumeSource RBD:*RBDPersistentVolumeSource
  ISCSI:*ISCSIPersistentVolumeSource Cinder:*CinderPersistentVolumeSource
  CephFS=cephfs:*CephFSPersistentVolumeSource FC:*FCVolumeSource Flocker:*FlockerVolumeSource
  FlexVolume:*FlexPersistentVolumeSource AzureFile:*AzureFilePersistentVolumeSource
  VsphereVolume:*VsphereVirtualDiskVolumeSource Quobyte:*QuobyteVolumeSource
  AzureDisk:*AzureDiskVolumeSource PhotonPersistentDisk:*PhotonPersistentDiskVolumeSource
  PortworxVolume:*PortworxVolumeSource ScaleIO:*ScaleIOPersistentVolumeSource
  Local:*LocalVolumeSource StorageOS=storageos:*StorageOSPersistentVolumeSource
  CSI:*CSIPersistentVolumeSource

SecretReference: Name:s Namespace:s

EventSource: Component:s Host:s

ObjectReference: Kind:s Namespace:s Name:s UID:s APIVersion:s ResourceVersion:s FieldPath:s

HostPathVolumeSource: Path:s Type:-

EmptyDirVolumeSource: Medium:s SizeLimit:-

GCEPersistentDiskVolumeSource: PDName:s FSType:s Partition:i ReadOnly:b

AWSElasticBlockStoreVolumeSource: VolumeID:s FSType:s Partition:i ReadOnly:b

GitRepoVolumeSource: Repository:s Revision:s Directory:s

SecretVolumeSource: SecretName:s Items:[]KeyToPath DefaultMode:- Optional:-

KeyToPath: Key:s Path:s Mode:-

NFSVolumeSource: Server:s Path:s ReadOnly:b

ISCSICommon: TargetPortal:s IQN:s Lun:i ISCSIInterface:s FSType:s ReadOnly:b Portals:[]
  DiscoveryCHAPAuth=chapAuthDiscovery:b SessionCHAPAuth=chapAuthSession:b

ISCSIVolumeSource: +ISCSICommon SecretRef:*LocalObjectReference InitiatorName:-

ISCSIPersistentVolumeSource: +ISCSICommon SecretRef:*SecretReference InitiatorName:-

GlusterfsVolumeSource: EndpointsName=endpoints:s Path:s ReadOnly:b

GlusterfsPersistentVolumeSource: +GlusterfsVolumeSource EndpointsNamespace:-

PersistentVolumeClaimVolumeSource: ClaimName:s ReadOnly:b

RBDCommon: CephMonitors=monitors:[] RBDImage=image:s FSType:s RBDPool=pool:s RadosUser=user:s
  Keyring:s

RBDVolumeSource: +RBDCommon SecretRef:*LocalObjectReference ReadOnly:b

RBDPersistentVolumeSource: +RBDCommon SecretRef:*SecretReference ReadOnly:b

FlexVolumeSource: Driver:s FSType:s SecretRef:*LocalObjectReference ReadOnly:b Options:-

FlexPersistentVolumeSource: Driver:s FSType:s SecretRef:*SecretReference ReadOnly:b Options:-

CinderVolumeSource: VolumeID:s FSType:s ReadOnly:b SecretRef:*LocalObjectReference

CinderPersistentVolumeSource: VolumeID:s FSType:s ReadOnly:b SecretRef:*SecretReference

CephFSVolumeSource: Monitors:[] Path:s User:s SecretFile:s SecretRef:*LocalObjectReference
  ReadOnly:b

CephFSPersistentVolumeSource: Monitors:[] Path:s User:s SecretFile:s SecretRef:*SecretReference
  ReadOnly:b

FlockerVolumeSource: DatasetName:s DatasetUUID:s

DownwardAPIVolumeSource: Items:[]DownwardAPIVolumeFile DefaultMode:-

DownwardAPIVolumeFile: Path:s FieldRef:*ObjectFieldSelector ResourceFieldRef:*ResourceFieldSelector
  Mode:-

FCVolumeSource: TargetWWNs:[] Lun:- FSType:s ReadOnly:b WWIDs=wwids:[]

AzureFileVolumeSource: SecretName:s ShareName:s ReadOnly:b

AzureFilePersistentVolumeSource: +AzureFileVolumeSource SecretNamespace:-

ConfigMapVolumeSource: Name:s Items:[]KeyToPath DefaultMode:- Optional:-

VsphereVirtualDiskVolumeSource: VolumePath:s FSType:s StoragePolicyName:s StoragePolicyID:s

QuobyteVolumeSource: Registry:s Volume:s ReadOnly:b User:s Group:s Tenant:s

AzureDiskVolumeSource: DiskName:s DataDiskURI=diskURI:s CachingMode:- FSType:- ReadOnly:- Kind:-

PhotonPersistentDiskVolumeSource: PdID:s FSType:s

PortworxVolumeSource: VolumeID:s FSType:s ReadOnly:b

ScaleIOHead: Gateway:s System:s

ScaleIOTail: SSLEnabled:b ProtectionDomain:s StoragePool:s StorageMode:s VolumeName:s FSType:s
  ReadOnly:b

ScaleIOVolumeSource: +ScaleIOHead SecretRef:*LocalObjectReference +ScaleIOTail

ScaleIOPersistentVolumeSource: +ScaleIOHead SecretRef:*SecretReference +ScaleIOTail

StorageOSVolumeSource: VolumeName:s VolumeNamespace:s FSType:s ReadOnly:b
  SecretRef:*LocalObjectReference

StorageOSPersistentVolumeSource: VolumeName:s VolumeNamespace:s FSType:s ReadOnly:b
  SecretRef:*ObjectReference

LocalVolumeSource: Path:s FSType:-

CSIVolumeSource: Driver:s ReadOnly:- FSType:- VolumeAttributes:-
  NodePublishSecretRef:*LocalObjectReference

CSIPersistentVolumeSource: Driver:s VolumeHandle:s ReadOnly:b FSType:s VolumeAttributes:-
  ControllerPublishSecretRef:*SecretReference NodeStageSecretRef:*SecretReference
  NodePublishSecretRef:*SecretReference ControllerExpandSecretRef:*SecretReference
  NodeExpandSecretRef:*SecretReference

EphemeralVolumeSource: VolumeClaimTemplate:*PersistentVolumeClaimTemplate

PersistentVolumeClaimTemplate: +ObjectMeta Spec:PersistentVolumeClaimSpec

PersistentVolumeClaimSpec: AccessModes:[] Selector:- Resources:VolumeResourceRequirements
  VolumeName:s StorageClassName:- VolumeMode:- DataSource:*TypedLocalObjectReference
  DataSourceRef:*TypedObjectReference VolumeAttributesClassName:-

VolumeResourceRequirements: Limits:- Requests:-

TypedLocalObjectReference: APIGroup:- Kind:s Name:s

TypedObjectReference: APIGroup:- Kind:s Name:s Namespace:-

ImageVolumeSource: Reference:s PullPolicy:s

ProjectedVolumeSource: Sources:[]VolumeProjection DefaultMode:-

VolumeProjection: Secret:*Projection DownwardAPI:*DownwardAPIProjection ConfigMap:*Projection
  ServiceAccountToken:*ServiceAccountTokenProjection
  ClusterTrustBundle:*ClusterTrustBundleProjection PodCertificate:*PodCertificateProjection

Projection: Name:s Items:[]KeyToPath Optional:-

DownwardAPIProjection: Items:[]DownwardAPIVolumeFile

ServiceAccountTokenProjection: Audience:s ExpirationSeconds:i Path:s

ClusterTrustBundleProjection: Name:- SignerName:- LabelSelector:- Optional:- Path:s

PodCertificateProjection: SignerName:s KeyType:s MaxExpirationSeconds:- CredentialBundlePath:s
  KeyPath:s CertificateChainPath:s UserAnnotations:-

VolumeNodeAffinity: Required:*NodeSelector

ScopeSelector: MatchExpressions:[]ScopedResourceSelectorRequirement

ScopedResourceSelectorRequirement: ScopeName:s Operator:s Values:[]

RollingUpdate: MaxUnavailable:- MaxSurge:-

RollingUpdateStatefulSet: Partition=partition:i MaxUnavailable:-

PodFailurePolicy: Rules:[]PodFailurePolicyRule

PodFailurePolicyRule: Action:s OnExitCodes:*PodFailurePolicyOnExitCodes
  OnPodConditions:[]PodFailurePolicyOnPodConditions

PodFailurePolicyOnExitCodes: ContainerName:- Operator:s Values:[]

PodFailurePolicyOnPodConditions: Type:s Status:s

SuccessPolicy: Rules:[]SuccessPolicyRule

SuccessPolicyRule: SucceededIndexes:- SucceededCount:-

FlowSchemaSpec: PriorityLevelConfiguration:Named MatchingPrecedence:i DistinguisherMethod:*Typed
  Rules:[]PolicyRulesWithSubjects

Typed: Type:s

PolicyRulesWithSubjects: Subjects:[]FlowSubject ResourceRules:[]ResourcePolicyRule
  NonResourceRules:[]NonResourcePolicyRule

FlowSubject: Kind:s User:*Named Group:*Named ServiceAccount:*ServiceAccountSubject

ServiceAccountSubject: Namespace:s Name:s

ResourcePolicyRule: Verbs:[] APIGroups:[] Resources:[] ClusterScope:b Namespaces:[]

NonResourcePolicyRule: Verbs:[] NonResourceURLs:[]

PriorityLevelSpec: Type:s Limited:*LimitedPriorityLevel Exempt:*ExemptPriorityLevel

LimitedPriorityLevel: NominalConcurrencyShares:i LimitResponse:LimitResponse LendablePercent:-
  BorrowingLimitPercent:-

ExemptPriorityLevel: NominalConcurrencyShares:- LendablePercent:-

LimitResponse: Type:s Queuing:*QueuingConfiguration

QueuingConfiguration: Queues:i HandSize:i QueueLengthLimit:i

ParentReference: Group:s Resource:s Namespace:s Name:s

CertificateCondition: Type:s Status:s Reason:s Message:s LastUpdateTime:- LastTransitionTime:-

AuditAnnotation: Key:s ValueExpression:s

CSINodeDriver: Name:s NodeID:s TopologyKeys:[] Allocatable:-

VolumeAttachmentSpec: Attacher:s Source:VolumeAttachmentSource NodeName:s

VolumeAttachmentSource: PersistentVolumeName:- InlineVolumeSpec:-

DeviceClaimTemplateSpec: +ObjectMeta Spec:DeviceClaimSpec

DeviceClaimSpec: Devices:DeviceClaim

DeviceClaim: Requests:[]DeviceRequest Constraints:[]DeviceConstraint
  Config:[]DeviceClaimConfiguration

DeviceRequest: Name:s Exactly:*ExactDeviceRequest FirstAvailable:[]DeviceSubRequest

ExactDeviceRequest: DeviceClassName:s Selectors:[]DeviceSelector AllocationMode:s Count:i
  AdminAccess:- Tolerations:[]Toleration Capacity:*CapacityRequirements

DeviceSubRequest: Name:s DeviceClassName:s Selectors:[]DeviceSelector AllocationMode:s Count:i
  Tolerations:[]Toleration Capacity:*CapacityRequirements

CapacityRequirements: Requests:-

DeviceSelector: CEL:*CELDeviceSelector

CELDeviceSelector: Expression:s

DeviceConstraint: Requests:[] MatchAttribute:- DistinctAttribute:-

DeviceClaimConfiguration: Requests:[] Opaque:*OpaqueDeviceConfiguration

OpaqueDeviceConfiguration: Driver:s Parameters:-

DeviceAttribute: IntValue=int:- BoolValue=bool:- StringValue=string:- VersionValue=version:-
"""
