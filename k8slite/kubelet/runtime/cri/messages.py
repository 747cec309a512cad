"""The messages and methods of the Container Runtime Interface (runtime.v1) that we use. Pure.

Field numbers are those of api.proto in k8s.io/cri-api. Unused fields are omitted, which protobuf
allows. See `raftkv.base.grpc.schema` for the format of the table.
"""

from __future__ import annotations

from typing import Any, Final

from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages

TABLE: Final = """
VersionRequest: version=1 string
VersionResponse: version=1 string, runtime_name=2 string, runtime_version=3 string, \
runtime_api_version=4 string
StatusRequest: verbose=1 bool
RuntimeCondition: type=1 string, status=2 bool, message=4 string
RuntimeStatus: conditions=1 RuntimeCondition*
RuntimeHandler: name=1 string
StatusResponse: status=1 RuntimeStatus, info=2 map, runtime_handlers=3 RuntimeHandler*
Int64Value: value=1 int64
UInt64Value: value=1 uint64
Mount: container_path=1 string, host_path=2 string, readonly=3 bool, propagation=5 int32
NamespaceOption: network=1 int32, pid=2 int32, ipc=3 int32, target_id=4 string
SecurityProfile: profile_type=1 int32, localhost_ref=2 string
SandboxSecurity: namespace_options=1 NamespaceOption, privileged=6 bool, seccomp=9 SecurityProfile
LinuxSandbox: cgroup_parent=1 string, security_context=2 SandboxSecurity, sysctls=3 map
SandboxMetadata: name=1 string, uid=2 string, namespace=3 string, attempt=4 uint32
PodSandboxConfig: metadata=1 SandboxMetadata, hostname=2 string, log_directory=3 string, \
labels=6 map, annotations=7 map, linux=8 LinuxSandbox
RunPodSandboxRequest: config=1 PodSandboxConfig, runtime_handler=2 string
RunPodSandboxResponse: pod_sandbox_id=1 string
StopPodSandboxRequest: pod_sandbox_id=1 string
StopPodSandboxResponse:
RemovePodSandboxRequest: pod_sandbox_id=1 string
RemovePodSandboxResponse:
PodSandboxStatusRequest: pod_sandbox_id=1 string, verbose=2 bool
PodSandboxStatusResponse: info=2 map
PodSandboxFilter: label_selector=3 map
ListPodSandboxRequest: filter=1 PodSandboxFilter
PodSandbox: id=1 string, metadata=2 SandboxMetadata, state=3 int32, created_at=4 int64, \
labels=5 map, annotations=6 map
ListPodSandboxResponse: items=1 PodSandbox*
ImageSpec: image=1 string, user_specified_image=18 string
KeyValue: key=1 string, value=2 string
Resources: cpu_period=1 int64, cpu_quota=2 int64, cpu_shares=3 int64, \
memory_limit_in_bytes=4 int64, oom_score_adj=5 int64
Capability: add_capabilities=1 string*, drop_capabilities=2 string*
ContainerSecurity: capabilities=1 Capability, privileged=2 bool, \
namespace_options=3 NamespaceOption, run_as_user=5 Int64Value, run_as_username=6 string, \
readonly_rootfs=7 bool, supplemental_groups=8 int64*, no_new_privs=11 bool, \
run_as_group=12 Int64Value, masked_paths=13 string*, readonly_paths=14 string*, \
seccomp=15 SecurityProfile, apparmor=16 SecurityProfile, supplemental_groups_policy=17 int32
LinuxContainer: resources=1 Resources, security_context=2 ContainerSecurity
ContainerMetadata: name=1 string, attempt=2 uint32
Device: container_path=1 string, host_path=2 string, permissions=3 string
ContainerConfig: metadata=1 ContainerMetadata, image=2 ImageSpec, command=3 string*, \
args=4 string*, working_dir=5 string, envs=6 KeyValue*, mounts=7 Mount*, devices=8 Device*, \
labels=9 map, annotations=10 map, log_path=11 string, stdin=12 bool, stdin_once=13 bool, \
tty=14 bool, linux=15 LinuxContainer
CreateContainerRequest: pod_sandbox_id=1 string, config=2 ContainerConfig, \
sandbox_config=3 PodSandboxConfig
CreateContainerResponse: container_id=1 string
StartContainerRequest: container_id=1 string
StartContainerResponse:
StopContainerRequest: container_id=1 string, timeout=2 int64
StopContainerResponse:
RemoveContainerRequest: container_id=1 string
RemoveContainerResponse:
ContainerFilter: id=1 string, pod_sandbox_id=3 string, label_selector=4 map
ListContainersRequest: filter=1 ContainerFilter
Container: id=1 string, pod_sandbox_id=2 string, metadata=3 ContainerMetadata, \
image=4 ImageSpec, image_ref=5 string, state=6 int32, created_at=7 int64, labels=8 map, \
annotations=9 map
ListContainersResponse: containers=1 Container*
ContainerStatusRequest: container_id=1 string, verbose=2 bool
ContainerStatus: id=1 string, metadata=2 ContainerMetadata, state=3 int32, created_at=4 int64, \
started_at=5 int64, finished_at=6 int64, exit_code=7 int32, image=8 ImageSpec, \
image_ref=9 string, reason=10 string, message=11 string, labels=12 map, annotations=13 map, \
log_path=15 string
ContainerStatusResponse: status=1 ContainerStatus, info=2 map
UpdateContainerResourcesRequest: container_id=1 string, linux=2 Resources
UpdateContainerResourcesResponse:
ReopenContainerLogRequest: container_id=1 string
ReopenContainerLogResponse:
ExecSyncRequest: container_id=1 string, cmd=2 string*, timeout=3 int64
ExecSyncResponse: stdout=1 bytes, stderr=2 bytes, exit_code=3 int32
ExecRequest: container_id=1 string, cmd=2 string*, tty=3 bool, stdin=4 bool, stdout=5 bool, \
stderr=6 bool
ExecResponse: url=1 string
AttachRequest: container_id=1 string, stdin=2 bool, tty=3 bool, stdout=4 bool, stderr=5 bool
AttachResponse: url=1 string
CpuUsage: usage_core_nano_seconds=2 UInt64Value
MemoryUsage: working_set_bytes=2 UInt64Value, usage_bytes=4 UInt64Value, \
rss_bytes=5 UInt64Value, page_faults=6 UInt64Value, major_page_faults=7 UInt64Value
FilesystemIdentifier: mountpoint=1 string
FilesystemUsage: fs_id=2 FilesystemIdentifier, used_bytes=3 UInt64Value, inodes_used=4 UInt64Value
ContainerAttributes: id=1 string, labels=3 map
ContainerStats: attributes=1 ContainerAttributes, cpu=2 CpuUsage, memory=3 MemoryUsage, \
writable_layer=4 FilesystemUsage
ContainerStatsFilter: label_selector=3 map
ListContainerStatsRequest: filter=1 ContainerStatsFilter
ListContainerStatsResponse: stats=1 ContainerStats*
Image: id=1 string, repo_tags=2 string*, repo_digests=3 string*, size=4 uint64, \
uid=5 Int64Value, username=6 string, pinned=8 bool
ListImagesRequest:
ListImagesResponse: images=1 Image*
ImageStatusRequest: image=1 ImageSpec
ImageStatusResponse: image=1 Image
AuthConfig: username=1 string, password=2 string, server_address=4 string, \
identity_token=5 string, registry_token=6 string
PullImageRequest: image=1 ImageSpec, auth=2 AuthConfig, sandbox_config=3 PodSandboxConfig
PullImageResponse: image_ref=1 string
RemoveImageRequest: image=1 ImageSpec
RemoveImageResponse:
ImageFsInfoRequest:
ImageFsInfoResponse: image_filesystems=1 FilesystemUsage*
"""
RUNTIME: Final = "RuntimeService"
IMAGES: Final = "ImageService"
IMAGE_METHODS: Final = frozenset(
    {"ListImages", "ImageStatus", "PullImage", "RemoveImage", "ImageFsInfo"}
)

MESSAGES: Final[dict[str, Any]] = load_messages("runtime.v1", TABLE)
"""Message classes by name."""


def method(name: str) -> Method:
    """Return a method by its name, such as `RunPodSandbox`."""
    service = IMAGES if name in IMAGE_METHODS else RUNTIME
    return Method(f"/runtime.v1.{service}/{name}", MESSAGES[f"{name}Response"])
