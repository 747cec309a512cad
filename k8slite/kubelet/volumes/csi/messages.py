"""The messages and methods of the CSI v1 node service. Pure.

https://github.com/container-storage-interface/spec/blob/master/spec.md
"""

from __future__ import annotations

from typing import Final

from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages

MESSAGES: Final = load_messages(
    "csi.v1",
    """
Empty:
Topology: segments=1 map
NodeGetInfoResponse: node_id=1 string, max_volumes_per_node=2 int64, accessible_topology=3 Topology
Rpc: type=1 int32
Capability: rpc=1 Rpc
NodeGetCapabilitiesResponse: capabilities=1 Capability*
MountVolume: fs_type=1 string, mount_flags=2 string*, volume_mount_group=3 string
AccessMode: mode=1 int32
VolumeCapability: block=1 Empty, mount=2 MountVolume, access_mode=3 AccessMode
NodeStageVolumeRequest: volume_id=1 string, publish_context=2 map, staging_target_path=3 string, \
volume_capability=4 VolumeCapability, secrets=5 map, volume_context=6 map
NodeUnstageVolumeRequest: volume_id=1 string, staging_target_path=2 string
NodePublishVolumeRequest: volume_id=1 string, publish_context=2 map, \
staging_target_path=3 string, target_path=4 string, volume_capability=5 VolumeCapability, \
readonly=6 bool, secrets=7 map, volume_context=8 map
NodeUnpublishVolumeRequest: volume_id=1 string, target_path=2 string
CapacityRange: required_bytes=1 int64, limit_bytes=2 int64
NodeExpandVolumeRequest: volume_id=1 string, volume_path=2 string, \
capacity_range=3 CapacityRange, staging_target_path=4 string, \
volume_capability=5 VolumeCapability, secrets=6 map
""",
)
"""Classes by name."""


def method(name: str) -> Method:
    answer = MESSAGES.get(f"{name}Response", MESSAGES["Empty"])
    return Method(f"/csi.v1.Node/{name}", answer)
