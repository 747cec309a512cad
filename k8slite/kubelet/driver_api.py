"""The API of drivers: the gRPC messages that they exchange with the kubelet, by name.

A driver in Python needs no generated code: `CSI["NodeGetInfoResponse"](node_id="a")`.
"""

from k8slite.kubelet.devices import claim_messages
from k8slite.kubelet.devices import messages as device_messages
from k8slite.kubelet.plugins import messages as registration_messages
from k8slite.kubelet.volumes.csi import messages as csi_messages
from raftkv.base.linux.mounts import mount_points

__all__ = [
    "CSI", "DEVICE_PLUGIN", "DEVICE_PLUGIN_REGISTER", "DEVICE_PLUGIN_VERSION", "DRA",
    "REGISTRATION", "mount_points",
]  # fmt: skip

CSI = csi_messages.MESSAGES
"""The classes of the messages of the Container Storage Interface, by name."""
DRA = claim_messages.MESSAGES
"""The classes of the messages of Dynamic Resource Allocation, by name."""
REGISTRATION = registration_messages.MESSAGES
"""The classes of the messages by which CSI and DRA drivers register, by name."""
DEVICE_PLUGIN = device_messages.MESSAGES
"""The classes of the messages of device plugins, by name."""
DEVICE_PLUGIN_REGISTER = device_messages.REGISTER.path
"""The path of the method by which a device plugin registers."""
DEVICE_PLUGIN_VERSION = device_messages.VERSION
"""The version of the API that a device plugin names when it registers."""
