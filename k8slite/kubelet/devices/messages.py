"""The messages and methods of the kubelet's device plugin API, v1beta1. Pure.

https://kubernetes.io/docs/concepts/extend-kubernetes/compute-storage-net/device-plugins/
"""

from __future__ import annotations

from typing import Final

from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages

VERSION: Final = "v1beta1"

MESSAGES: Final = load_messages(
    VERSION,
    """
Empty:
DevicePluginOptions: pre_start_required=1 bool, get_preferred_allocation_available=2 bool
RegisterRequest: version=1 string, endpoint=2 string, resource_name=3 string, \
options=4 DevicePluginOptions
Device: ID=1 string, health=2 string
ListAndWatchResponse: devices=1 Device*
ContainerAllocateRequest: devicesIDs=1 string*
AllocateRequest: container_requests=1 ContainerAllocateRequest*
Mount: container_path=1 string, host_path=2 string, read_only=3 bool
CDIDevice: name=1 string
DeviceSpec: container_path=1 string, host_path=2 string, permissions=3 string
ContainerAllocateResponse: envs=1 map, mounts=2 Mount*, devices=3 DeviceSpec*, annotations=4 map, \
cdi_devices=5 CDIDevice*
AllocateResponse: container_responses=1 ContainerAllocateResponse*
PreStartContainerRequest: devicesIDs=1 string*
ContainerPreferredAllocationRequest: available_deviceIDs=1 string*, \
must_include_deviceIDs=2 string*, allocation_size=3 int32
PreferredAllocationRequest: container_requests=1 ContainerPreferredAllocationRequest*
ContainerPreferredAllocationResponse: deviceIDs=1 string*
PreferredAllocationResponse: container_responses=1 ContainerPreferredAllocationResponse*
""",
)
"""Message classes by name."""

REGISTER: Final = Method("/v1beta1.Registration/Register", MESSAGES["Empty"])
LIST_AND_WATCH: Final = Method(
    "/v1beta1.DevicePlugin/ListAndWatch", MESSAGES["ListAndWatchResponse"]
)
ALLOCATE: Final = Method("/v1beta1.DevicePlugin/Allocate", MESSAGES["AllocateResponse"])
PREFER: Final = Method(
    "/v1beta1.DevicePlugin/GetPreferredAllocation", MESSAGES["PreferredAllocationResponse"]
)
PRE_START: Final = Method("/v1beta1.DevicePlugin/PreStartContainer", MESSAGES["Empty"])
