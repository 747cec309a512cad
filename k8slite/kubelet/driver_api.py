"""The API of drivers: the gRPC messages that they exchange with the kubelet, by name.

A driver in Python needs no generated code: `CSI["NodeGetInfoResponse"](node_id="a")`.
"""

from k8slite.kubelet.devices import claim_messages
from k8slite.kubelet.devices import messages as device_messages
from k8slite.kubelet.plugins import messages as registration_messages
from k8slite.kubelet.volumes.csi import messages as csi_messages
from k8slite.kubelet.volumes.volume_files import mount_points

__all__ = [
    "CSI", "DEVICE_PLUGIN", "DEVICE_PLUGIN_REGISTER", "DEVICE_PLUGIN_VERSION", "DRA",
    "REGISTRATION", "mount_points",
]  # fmt: skip

CSI = csi_messages.MESSAGES
DRA = claim_messages.MESSAGES
REGISTRATION = registration_messages.MESSAGES
"""How CSI and DRA drivers register."""
DEVICE_PLUGIN = device_messages.MESSAGES
DEVICE_PLUGIN_REGISTER = device_messages.REGISTER.path
"""The path of the method by which a device plugin registers."""
DEVICE_PLUGIN_VERSION = device_messages.VERSION
