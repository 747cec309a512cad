"""The messages and methods of DRA drivers, DRAPlugin v1 and v1beta1. Pure.

https://github.com/kubernetes/kubelet/tree/master/pkg/apis/dra
"""

from __future__ import annotations

from typing import Final

from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages

MESSAGES: Final = load_messages(
    "k8s.io.kubelet.pkg.apis.dra.v1",
    """
Claim: namespace=1 string, uid=2 string, name=3 string
Claims: claims=1 Claim*
Device: request_names=1 string*, pool_name=2 string, device_name=3 string, \
cdi_device_ids=4 string*, share_id=5 string
Prepared: devices=1 Device*, error=2 string
PreparedEntry: key=1 string, value=2 Prepared
PreparedClaims: claims=1 PreparedEntry*
Unprepared: error=1 string
UnpreparedEntry: key=1 string, value=2 Unprepared
UnpreparedClaims: claims=1 UnpreparedEntry*
DeviceName: pool_name=1 string, device_name=2 string
DeviceHealth: device=1 DeviceName, health=2 int32, last_updated_time=3 int64, \
health_check_timeout_seconds=4 int64, message=5 string
DeviceHealths: devices=1 DeviceHealth*
""",
)
"""Message classes by name. Maps are declared as repeated entries, with the same encoding."""

VERSIONS: Final = ("v1.DRAPlugin", "v1beta1.DRAPlugin")
"""The service names that drivers register. Both versions have the same messages."""
ANSWERS: Final = {
    "NodePrepareResources": MESSAGES["PreparedClaims"],
    "NodeUnprepareResources": MESSAGES["UnpreparedClaims"],
}


def method(version: str, name: str) -> Method:
    return Method(f"/k8s.io.kubelet.pkg.apis.dra.{version}/{name}", ANSWERS[name])
