"""`k8slite repair`: replace store members that have lost their data, or force a new quorum."""

from __future__ import annotations

import argparse
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final

from k8slite.cli.common import add_command, existing, note_if_stopped
from k8slite.cli.operate import (
    Report,
    add_common_flags,
    loss_warning,
    operate,
    plane_names,
)
from k8slite.cli.output import CommandFailed, error_message
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout
from raftkv.base.cli.parser import UsageError
from raftkv.base.words import pluralize

if TYPE_CHECKING:
    from k8slite.cluster.changes.actions import LiveCluster
    from k8slite.cluster.changes.runner import Runner
    from k8slite.cluster.changes.view import Process
    from k8slite.cluster.store.recovery import Survey

REPAIR: Final = """\
Replace store members whose data is lost or damaged. This needs a running cluster with a working
majority of members, and loses no writes.

Without a majority, --force-new-quorum continues from the most up-to-date surviving member, whether
the cluster is running or stopped. Writes that only the other members had are lost, and all watches
restart.

A repair ends no fault. It does not read the disk of a member that is killed, paused or cut off, or
whose disk hangs or is full: see `k8slite replace`. If a partition leaves no side with a majority,
choose the member to continue from with --survivor.

examples:
  k8slite repair
  k8slite repair --force-new-quorum --survivor control-plane-2
"""


def add_commands(commands: Any) -> None:
    repair = add_command(
        commands, "repair", "replace store members that lost their data", _repair, REPAIR
    )
    repair.add_argument(
        "--force-new-quorum",
        action="store_true",
        help="without a majority, continue from the most up-to-date member; may lose writes",
    )
    repair.add_argument(
        "--survivor",
        metavar="TARGET",
        help="with --force-new-quorum, continue from this member: raftkv-2 or control-plane-2",
    )
    add_common_flags(repair)


def _repair(arguments: argparse.Namespace) -> int:
    layout = existing(arguments.name)
    spec, _ = layout.read()
    report = Report(arguments)
    if not spec.raft_members:
        raise CommandFailed(f"with --store {spec.store}, the cluster has no members to repair")
    survivor = _survivor(arguments, spec)
    if not layout.is_running():
        return _repair_stopped(arguments, layout, spec, report, survivor)
    from k8slite.cluster.changes.steps import ReplaceMember
    from k8slite.cluster.changes.survivors import within_reach

    down: list[Process] = []

    async def repair(runner: Runner, cluster: LiveCluster) -> None:
        view = await cluster.observe(nodes=False)
        reached = within_reach(view, survivor)
        down.extend(member for member in view.members if member not in reached)
        # In a split store, the data of every side is intact, however different it is.
        if reached and not view.split:
            cluster.damage = _survey(layout, spec, report, [m.number for m in down]).damage
        await runner.repair(force=arguments.force_new_quorum, survivor=survivor)

    runner, cluster = operate(arguments, report, repair)
    for member in down:
        plane = f"control-plane-{member.number}"
        report.warn(
            f"a fault keeps {member.name} out of reach, so its disk was not read: run "
            f"`k8slite replace {plane}`, `k8slite remove {plane}` or `k8slite chaos heal`"
        )
    replaced = [step.component for step in runner.done if isinstance(step, ReplaceMember)]
    if cluster.forced:
        replaced += cluster.forced["replaced"]
    elif arguments.force_new_quorum:
        report.tell("note: the store has a majority, so no new quorum was forced")
    sentence = f"No {'other ' if down else ''}member has lost or damaged its data."
    if replaced:
        sentence = f"Replaced {', '.join(replaced)}."
    if cluster.forced:
        sentence = f"The store has a new quorum, with the data of {cluster.forced['survivor']}."
    return report.result(sentence, replaced=replaced, forced=cluster.forced)


def _survivor(arguments: argparse.Namespace, spec: ClusterSpec) -> int:
    """The number of the member that --survivor names, or 0. Raises UsageError, CommandFailed."""
    if arguments.survivor is None:
        return 0
    if not arguments.force_new_quorum:
        raise UsageError("--survivor needs --force-new-quorum")
    for number in spec.member_numbers:
        if arguments.survivor in (f"raftkv-{number}", f"control-plane-{number}"):
            return number
    planes = ", ".join(plane_names(spec.member_numbers))
    raise CommandFailed(f"there is no control plane {arguments.survivor!r}; there are {planes}")


def _survey(
    layout: Layout, spec: ClusterSpec, report: Report, down: Collection[int] = ()
) -> Survey:
    from k8slite.cluster.store.recovery import survey
    from raftkv.errors import KvError

    report.step(f"checking the data of {pluralize(spec.raft_members - len(down), 'member')}")
    try:
        return survey(layout, spec, down, distribution_of(spec).store_data(layout))
    except (KvError, ValueError) as error:
        raise CommandFailed(error_message(error)) from error


def _repair_stopped(
    arguments: argparse.Namespace, layout: Layout, spec: ClusterSpec, report: Report, survivor: int
) -> int:
    from k8slite.cluster.launcher import cleanup
    from k8slite.cluster.store.members import number_of
    from raftkv.errors import KvError

    name = arguments.name
    start = "`k8slite start" + ("`" if name == "local" else f" --name {name}`")
    try:
        layout.claim(name)
        with lock.take(layout.lock), report.showing_runbook(layout):
            cleanup.end_strays(layout)  # members may outlive a killed supervisor for a moment
            found = _survey(layout, spec, report)
            if found.outage and not (arguments.force_new_quorum and found.best):
                raise CommandFailed(found.outage)
            forced = _force_stopped(layout, spec, report, found, survivor) if found.outage else None
    except lock.Held as error:
        raise CommandFailed(f"cluster {name!r} is being started or repaired: try again") from error
    except (KvError, ValueError) as error:
        raise CommandFailed(error_message(error)) from error
    if forced:
        report.warn(loss_warning(forced))
        return report.result(
            f"The store has a new quorum, with the data of {forced['survivor']}. The other members "
            f"join it at {start}.",
            replaced=forced["replaced"],
            forced=forced,
        )
    if found.damage:
        names = ", ".join(f"raftkv-{number_of(id_)}" for id_ in found.damage)
        raise CommandFailed(
            f"{names} must be replaced. The store still has a majority, so there is no need to "
            f"force a new quorum: run {start}, then `k8slite repair`"
        )
    note_if_stopped(name)
    return report.result("No member has lost or damaged its data.", replaced=[], forced=None)


def _force_stopped(
    layout: Layout, spec: ClusterSpec, report: Report, found: Survey, survivor: int
) -> dict[str, Any]:
    from k8slite.cluster.store.members import number_of
    from k8slite.cluster.store.recovery import force_quorum

    if survivor in map(number_of, found.damage):
        raise CommandFailed(f"raftkv-{survivor} has no usable data: choose another survivor")
    report.step("forcing a new quorum")
    others = [number for number in spec.member_numbers if survivor not in (0, number)]
    with distribution_of(spec).recovering_stopped(layout):
        forced = force_quorum(layout, spec, others, distribution_of(spec).store_data(layout))
    return forced | {"replaced": forced["replaced"] + forced["down"], "down": []}
