"""The messages and methods of the plugin registration API. Pure.

https://github.com/kubernetes/kubelet/tree/master/pkg/apis/pluginregistration
"""

from __future__ import annotations

from typing import Final

from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages

PACKAGE: Final = "pluginregistration"
MESSAGES: Final = load_messages(
    PACKAGE,
    """
InfoRequest:
PluginInfo: type=1 string, name=2 string, endpoint=3 string, supported_versions=4 string*
RegistrationStatus: plugin_registered=1 bool, error=2 string
RegistrationStatusResponse:
""",
)
"""Message classes by name."""

GET_INFO: Final = Method(f"/{PACKAGE}.Registration/GetInfo", MESSAGES["PluginInfo"])
NOTIFY: Final = Method(
    f"/{PACKAGE}.Registration/NotifyRegistrationStatus", MESSAGES["RegistrationStatusResponse"]
)
