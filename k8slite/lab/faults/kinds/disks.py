"""Disk faults: slow, hanging, full and lost disks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Final

import attrs

from k8slite.grammar.fields import TEXT, Invalid, list_of, option
from k8slite.lab.faults.effects import DiskLoss, DiskPreparation, DiskState
from k8slite.lab.faults.options import DELAY
from k8slite.lab.faults.search_profile import SearchProfile, draw_delay
from k8slite.lab.faults.values import EvidenceWords, Platform, Resolved, TargetedFault
from k8slite.lab.journal.traits import KILLS, RESTARTS, Trait
from k8slite.lab.targets.notation import Host, Named, Role, is_node
from k8slite.lab.targets.resolution import Hit, NoTarget, Resolver

NO_VOLUMES: Final = "simulated pods run no programs and have no volumes"


@attrs.frozen(kw_only=True)
class DiskFault(TargetedFault):
    """The base class of disk faults, which skip any part of the target that has no disk."""

    roles: ClassVar[tuple[str, ...]] = ("raftkv", "control-plane")
    on_pods = True

    def why_not(self, platform: Platform) -> str:
        return NO_VOLUMES if self.aims_at_pods and platform.world == "simulation" else ""

    def resolve(self, resolver: Resolver) -> Resolved:
        hit = resolver.find(self.target)
        on_nodes = "node" in self.roles
        nodes = hit.nodes if on_nodes else ()
        processes = [p for p in hit.processes if p.role in ("raftkv", "host") or p.node in nodes]
        if not (processes or hit.pods):
            also = ", or a node (not with --runtime fake)" if on_nodes else ""
            raise NoTarget(
                f"{hit.names[0]} has no disk of its own: use raft-leader, a store member such as "
                f"raftkv-1, pods{also}"
            )
        return Resolved(self, Hit(tuple(processes), nodes, hit.pods))


@attrs.frozen(kw_only=True)
class SlowDisk(DiskFault):
    """Add latency to every fsync on a store member's disk or on pod volumes."""

    kind = "slow-disk"
    traits = Trait.ONLY_SLOWS | Trait.DISTORTS_TIMERS
    evidence = EvidenceWords("syncs delayed", "delayed", "nothing was synced")
    search_profile = SearchProfile(
        order=7,
        family="slowness",
        phrase="get{s} a slow disk",
        weight=0.7,
        needs_disks=True,
        draw_options=draw_delay,
    )
    limits_throughput = True

    by: float = option(DELAY, "latency added to each sync", 0.1)

    @property
    def effect(self) -> DiskState:
        return DiskState(delay=self.by)

    def status_words(self, name: str) -> str:
        return f"each sync of {name} takes {self.by * 1000:g} ms longer"


@attrs.frozen(kw_only=True)
class HangDisk(DiskFault):
    """Block every fsync on a store member's disk or on pod volumes."""

    kind = "hang-disk"
    traits = Trait.DISTORTS_TIMERS
    effect = DiskState(hangs=True)
    evidence = EvidenceWords("syncs held", "blocked", "nothing was synced")

    def status_words(self, name: str) -> str:
        return f"the disk of {name} hangs"


@attrs.frozen(kw_only=True)
class Fill(DiskFault):
    """Fill up a store member's disk, a node's disk, or pod volumes."""

    kind = "fill"
    traits = Trait.NONE
    aliases = ("full-disk", "fill-disk")
    effect = DiskState(full=True)
    roles = (*DiskFault.roles, "node")
    evidence = EvidenceWords("times found full", "refused", "the disk was not used")

    def why_not(self, platform: Platform) -> str:
        on_node = any(isinstance(t, Named | Role) and t.role == "node" for t in self.targets())
        if on_node and platform.world == "simulation":
            return "simulated nodes have no disk"
        return super().why_not(platform)

    def status_words(self, name: str) -> str:
        return f"{name} has no space left on its disk"


@attrs.frozen(kw_only=True)
class LoseDisk(DiskFault):
    """Kill a store member or pods, and erase their data.

    When the fault ends, by default immediately, a store member is replaced by a new, empty member,
    and pods restart with empty volumes. In your own cluster, the pods' files go to the trash.
    """

    kind = "lose-disk"
    traits = KILLS
    in_menu = False  # healing does not bring the data back
    ends_leaders = True
    for_help = "replace the disk after this time (default: immediately)"
    evidence = EvidenceWords("disks lost", "erased", "the disk was empty")
    search_profile = SearchProfile(
        order=10, family="damage", phrase="lose{s} a disk", is_fair=False
    )
    flags: ClassVar[Mapping[str, str]] = {"volumes": "volume"}

    volumes: tuple[str, ...] = option(
        list_of(TEXT), "erase only the pod volumes with these names (default: all)", ()
    )

    def __attrs_post_init__(self) -> None:
        if self.volumes and not self.aims_at_pods:
            raise Invalid(f"applies only to pods, not to {self.target}", "volumes")

    @property
    def effect(self) -> DiskLoss:
        return DiskLoss(self.volumes)

    def why_not(self, platform: Platform) -> str:
        on_programs = all(isinstance(each, Host) for each in self.targets())
        if on_programs or self.aims_at_pods or platform.store_members >= 3:
            return super().why_not(platform)
        return "lose-disk needs a store of at least three members, or its data would be lost"

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0

    def status_words(self, name: str) -> str:
        return f"{name} has lost its disk"


@attrs.frozen(kw_only=True)
class PrepareDisks(TargetedFault):
    """Move the volumes of running pods onto virtual disks, which pod disk faults require.

    This kills their containers once. Pods that start later get virtual disks automatically, until
    the cluster stops. A scenario needs this step only for pods that were already running.

    An isolated node as the target reboots, and then has its own files on a virtual disk.
    """

    kind = "prepare-disks"
    traits = RESTARTS
    effect = DiskPreparation()
    on_pods, in_menu = True, False
    unavailable: ClassVar[Mapping[str, str]] = {"simulation": NO_VOLUMES}
    for_help = "start the containers again after this time (default: immediately)"

    def why_not(self, platform: Platform) -> str:
        is_right = self.aims_at_pods or all(map(is_node, self.targets()))
        wrong = "" if is_right else f"{self.kind} hits only pods and nodes, not {self.target}"
        return super().why_not(platform) or wrong

    def default_seconds(self, takeover_seconds: float) -> float:
        return 0.0
