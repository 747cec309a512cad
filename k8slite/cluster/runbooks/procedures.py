"""The steps of each procedure, in their order (pure)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from k8slite.cluster.runbooks.steps import (
    DATABASE,
    CheckHealth,
    CheckSnapshot,
    DirectoryStep,
    Join,
    KeepDown,
    MemberStep,
    MoveIntoPlace,
    NotRehearsed,
    ProcessStep,
    RaiseRevision,
    RemoveMember,
    RestoreData,
    RestoreStep,
    SaveSnapshot,
    SetDataAside,
    Start,
    StartEtcd,
    Stop,
    WaitForApiserver,
    WaitForEtcd,
    machine_of,
)
from k8slite.cluster.settings.spec import CONTROL_ROLES, Component

BY_KUBEADM: Final = ("apiserver", "scheduler", "controller-manager")
"""The roles whose new version calls for `kubeadm upgrade`. etcd alone only needs another image."""


def snapshot(
    leader: int, tool: str, *, has_alarm: bool
) -> list[CheckHealth | SaveSnapshot | CheckSnapshot]:
    """Save and check a snapshot. Without the health check, a deposed leader could supply it."""
    return [
        CheckHealth(leader, has_alarm),
        SaveSnapshot(leader),
        CheckSnapshot(leader, tool, "snapshot.db"),
    ]


def removal(leader: int, name: str, peer_url: str, *, has_alarm: bool) -> list[MemberStep]:
    return [RemoveMember(leader, name, peer_url), CheckHealth(leader, has_alarm)]


def restore(
    tool: str, file: str, flags: Mapping[int, Sequence[str]], *, can_bump: bool
) -> list[RestoreStep]:
    """Create the directories of a new cluster. `flags` has those of each member, by number."""
    first = min(flags)
    machines = ", ".join(map(machine_of, flags))
    copy = NotRehearsed(machines, f"copy {file}, from `etcdctl snapshot save`, to this machine")
    return [
        *([] if file == DATABASE else [copy]),
        CheckSnapshot(first, tool, file),
        *([] if can_bump else [RaiseRevision(first)]),
        *(RestoreData(number, tool, file, tuple(own)) for number, own in flags.items()),
    ]


def exchange(numbers: Iterable[int]) -> list[DirectoryStep]:
    """Give these members the restored directories, and keep their former ones."""
    return [step for number in numbers for step in (SetDataAside(number), MoveIntoPlace(number))]


def shutdown(running: Collection[Component], dead: Collection[Component]) -> list[ProcessStep]:
    """Stop everything that must not outlive a store, which is about to be rebuilt."""
    members = tuple(component for component in running if component.role == "raftkv")
    clients = tuple(component for component in running if component not in members)
    return [
        KeepDown(tuple(dead)),
        Stop(clients, is_graceful=False),
        Stop(members, is_graceful=False),
    ]


def retirement(components: Sequence[Component]) -> list[ProcessStep]:
    """Stop components for good. Their members have left the store."""
    steps: list[ProcessStep] = [Stop(tuple(components), is_graceful=True)]
    for machine in map(machine_of, _planes(components)):
        steps.append(NotRehearsed(machine, "run `kubeadm reset`"))
        steps.append(NotRehearsed("any machine", f"run `kubectl delete node {machine}`"))
    return steps


def new_machines(components: Sequence[Component]) -> list[ProcessStep]:
    words = (
        "run `kubeadm join --control-plane`. It creates the certificates and manifests, and makes "
        "the following steps for this machine itself. DATA_DIR must be empty, even of lost+found"
    )
    return [NotRehearsed(machine_of(number), words) for number in _planes(components)]


def upgrade_by_kubeadm(number: int, *, is_first: bool) -> list[ProcessStep]:
    """Precede the first stop on a machine: kubeadm refuses if a static pod's manifest is gone."""
    command = "kubeadm upgrade apply VERSION" if is_first else "kubeadm upgrade node"
    words = (
        f"with kubeadm, install its new version, and run `{command}` while all components run. It "
        "replaces and restarts them itself, so skip this machine's steps that do so. Then drain "
        "the machine, upgrade its kubelet, and uncordon it"
    )
    return [NotRehearsed(machine_of(number), words)]


def upgrade(component: Component) -> list[ProcessStep]:
    program = "etcd" if component.role == "raftkv" else component.program
    words = f"install the other {program}; in a static pod's manifest, change the image"
    return [NotRehearsed(machine_of(component.number), words)]


def startup(
    components: Sequence[Component],
    with_data: Mapping[int, StartEtcd],
    unavailable: Collection[int] = (),
    *,
    has_alarm: bool = False,
) -> list[ProcessStep]:
    """Start stopped components, each after what it depends on.

    Members other than those `with_data` are new. Their control planes come last, and one at a time,
    because etcd accepts only one learner. Nothing waits for the `unavailable` control planes.
    """
    members = [component.number for component in components if component.role == "raftkv"]
    new = [number for number in members if number not in with_data]

    def start(group: Sequence[Component]) -> Iterator[ProcessStep]:
        store = [component.number for component in group if component.role == "raftkv"]
        servers = tuple(component for component in group if component.role == "apiserver")
        yield from (with_data.get(number) or Join(number) for number in store)
        yield from (WaitForEtcd(number, has_alarm) for number in store if number not in unavailable)
        yield Start(servers)
        yield from (WaitForApiserver(s.number) for s in servers if s.number not in unavailable)
        yield Start(tuple(c for c in group if c.role not in ("raftkv", "apiserver")))

    def turn_of(component: Component) -> int:
        is_joining = component.role in CONTROL_ROLES and component.number in new
        return component.number if is_joining else 0

    groups = [[c for c in components if turn_of(c) == turn] for turn in (0, *new)]
    return [step for group in groups if group for step in start(group)]


def _planes(components: Iterable[Component]) -> list[int]:
    return sorted({c.number for c in components if c.role in CONTROL_ROLES})
