"""The result type of host checks, and the names under which `k8slite doctor` reports them."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple


class Problem(NamedTuple):
    """A host problem and the command or step that fixes it. Both fields are for display only."""

    what: str
    fix: str = ""

    def __str__(self) -> str:
        return f"{self.what} (fix: {self.fix})" if self.fix else self.what


class AppArmorProblem(Problem):
    """AppArmor denies user namespaces, so an AppArmor profile is an alternative to the `fix`."""


class HostCheck(StrEnum):
    """The name of a `k8slite doctor` check. The values are part of its JSON output."""

    DIRECTORY = "directory"
    LOOPBACK = "loopback"
    ADDRESSES = "addresses"
    OCI_RUNTIME = "oci-runtime"
    IPTABLES = "iptables"
    CONTAINERS = "containers"
    FIREWALL = "firewall"
    CONTAINER_USERS = "container-users"
    RESOURCE_LIMITS = "resource-limits"
    OUTBOUND = "outbound"
    NFTABLES = "nftables"
    NETWORK_POLICIES = "network-policies"
    IPVS = "ipvs"
    NODE_FAULTS = "node-faults"
    ISOLATED_NODES = "isolated-nodes"
    CNI_PLUGINS = "cni-plugins"
    BUSYBOX = "busybox"
    KUBECTL = "kubectl"
    DISKS = "disks"
    POINTS = "points"
    SKEW = "skew"
    USERSPACE = "userspace"
    PROCESS_FAULTS = "process-faults"
    NETWORK_FAULTS = "network-faults"
    RESETS = "resets"
    DNS_FAULTS = "dns-faults"
    COMPONENT_FAULTS = "component-faults"
    STRESS = "stress"
