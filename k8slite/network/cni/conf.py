"""Parses CNI configurations, and creates the input of each plugin. Pure.

Follows the specification 1.1 (https://www.cni.dev/docs/spec/). All nodes share one file, in which
`{{.PodCIDR}}` is replaced by the node's range. The plugin host-local stores its addresses in the
node's directory, unless configured otherwise.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

VERSIONS: Final = ("0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0")
CHECKED_FROM: Final = "0.4.0"
"""Since this version, plugins support CHECK and get the previous result on DEL."""
STATUS_FROM: Final = "1.1.0"
POD_CIDR: Final = re.compile(r"\{\{\s*\.PodCIDR\s*\}\}")
_NAME: Final = re.compile(r"[a-zA-Z0-9][-a-zA-Z0-9_.]*")


class InvalidConf(ValueError):
    """Raised when the configuration is invalid. The message is shown to users."""


@attrs.frozen
class NetworkConf:
    """A CNI network configuration, with its plugins in call order."""

    name: str
    version: str
    plugins: tuple[Mapping[str, Any], ...]
    checks: bool = True

    def is_at_least(self, version: str) -> bool:
        return VERSIONS.index(self.version) >= VERSIONS.index(version)


def parse(text: str, *, pod_cidr: str, data_directory: str) -> NetworkConf:
    """Parse a plugin list (`.conflist`) or a single plugin (`.conf`). Raises InvalidConf."""
    try:
        document = json.loads(POD_CIDR.sub(pod_cidr, text))
    except ValueError as error:
        raise InvalidConf(f"it is not JSON: {error}") from None
    if not isinstance(document, dict):
        raise InvalidConf("it is not a JSON object")
    name = document.get("name")
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise InvalidConf(f"name {name!r}: letters, digits, dots, dashes and underscores")
    version = _version(document)
    plugins = document.get("plugins", [document])
    if not isinstance(plugins, list) or not plugins:
        raise InvalidConf("plugins must be a list, and not empty")
    for plugin in plugins:
        kind = plugin.get("type") if isinstance(plugin, dict) else None
        if not isinstance(kind, str) or not _NAME.fullmatch(kind):
            raise InvalidConf(f"a plugin's type must be the name of a program, not {kind!r}")
    return NetworkConf(
        name,
        version,
        tuple(_with_data_directory(plugin, data_directory) for plugin in plugins),
        VERSIONS.index(version) >= VERSIONS.index(CHECKED_FROM)
        and not document.get("disableCheck", False),
    )


def _version(document: Mapping[str, Any]) -> str:
    """Choose the highest version that both sides know. Only a plugin list has `cniVersions`."""
    single = document.get("cniVersion")
    others = document.get("cniVersions", []) if "plugins" in document else []
    if not isinstance(others, list) or not all(isinstance(each, str) for each in others):
        raise InvalidConf(f"cniVersions {others!r} must be a list of strings")
    for version in reversed(VERSIONS):
        if version == single or version in others:
            return version
    offered = f"cniVersions {others!r}" if others else f"cniVersion {single!r}"
    raise InvalidConf(f"{offered}: there are {', '.join(VERSIONS)}")


def _with_data_directory(plugin: Mapping[str, Any], directory: str) -> Mapping[str, Any]:
    ipam = plugin.get("ipam")
    if not isinstance(ipam, dict) or ipam.get("type") != "host-local" or "dataDir" in ipam:
        return plugin
    return {**plugin, "ipam": {**ipam, "dataDir": directory}}


def programs(conf: NetworkConf) -> list[str]:
    """Return all programs that must be installed."""
    ipams = [(plugin.get("ipam") or {}).get("type") for plugin in conf.plugins]
    return list(dict.fromkeys([*(p["type"] for p in conf.plugins), *filter(None, ipams)]))


def plugin_input(
    conf: NetworkConf,
    plugin: Mapping[str, Any],
    capabilities: Mapping[str, Any],
    previous: Mapping[str, Any] | None,
) -> bytes:
    """Return a plugin's input: its configuration, supported runtime arguments, and
    previous result.
    """
    able = plugin.get("capabilities") or {}
    wanted = {name: value for name, value in capabilities.items() if able.get(name)}
    given = {**plugin, "name": conf.name, "cniVersion": conf.version}
    if wanted:
        given["runtimeConfig"] = wanted
    if previous is not None:
        given["prevResult"] = previous
    return json.dumps(given).encode()


def address_of(result: Mapping[str, Any], interface: str) -> str:
    """Return the pod's IPv4 address in the last result. Raises InvalidConf if there is none."""
    interfaces: Sequence[Mapping[str, Any]] = result.get("interfaces") or ()
    for each in result.get("ips") or ():
        index = each.get("interface")
        inside = index is None or (
            0 <= index < len(interfaces)
            and interfaces[index].get("sandbox")
            and interfaces[index].get("name") == interface
        )
        address = str(each.get("address") or "").partition("/")[0]
        if inside and address and ":" not in address:
            return address
    raise InvalidConf("the plugins have given the pod no IPv4 address: is there an `ipam`?")
