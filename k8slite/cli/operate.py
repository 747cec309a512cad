"""`k8slite scale | restart | repair`: change a running cluster."""

from __future__ import annotations

import argparse
import contextlib
import sys
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.cli.common import add_command, add_name, add_output, existing, note_if_stopped, running
from k8slite.cli.output import CommandFailed, UsageError, error_message, pluralize, print_json
from k8slite.cluster import lock
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.layout import Layout
from k8slite.cluster.spec import ClusterSpec
from raftkv.base.cli.colour import colour
from raftkv.base.cli.parser import seconds

if TYPE_CHECKING:
    from k8slite.cluster.changes.actions import LiveCluster
    from k8slite.cluster.changes.runner import Runner
    from k8slite.cluster.store.recovery import Survey

__all__ = ["Report", "add_commands", "operate"]

SCALE: Final = """\
Add or remove control planes and nodes while the cluster keeps working. Those with the highest
numbers are removed. Nodes are drained first, within their pods' disruption budgets.

If the command is interrupted, run it again to finish, or with the old numbers to go back.

examples:
  k8slite scale --control-planes 5 --nodes 3
  k8slite scale --nodes 1 --timeout 30s --force
"""
RESTART: Final = """\
Restart components gracefully, one at a time. A leader transfers leadership first, and each restart
waits until the previous component is back. Pods keep running.

targets:
  raftkv-2, apiserver-1, kubelet-1, ...       one component
  raft-leader, scheduler-leader, controller-manager-leader
  raftkv, apiserver, scheduler, kubelet, ...  all components of a role
  control-plane-2, control-plane              one control plane, or all of them
  node-1                                      the kubelet and the proxy of a node
"""
REPAIR: Final = """\
Replace store members whose data is lost or damaged. This needs a running cluster with a working
majority of members, and loses no writes.

Without a majority, --force-new-quorum continues from the most up-to-date surviving member, whether
the cluster is running or stopped. Writes that only the other members had are lost, and all watches
restart.
"""


def add_commands(commands: Any) -> None:
    scale = add_command(commands, "scale", "add or remove control planes and nodes", _scale, SCALE)
    scale.add_argument(
        "--control-planes", type=int, metavar="N", help="the number of control planes, from 1 to 9"
    )
    scale.add_argument("--nodes", type=int, metavar="N", help="the number of nodes")
    scale.add_argument(
        "--force", action="store_true", help="remove nodes even if their drain times out"
    )
    restart = add_command(commands, "restart", "restart components gracefully", _restart, RESTART)
    restart.add_argument("targets", nargs="+", metavar="TARGET", help="see above")
    repair = add_command(
        commands, "repair", "replace store members that lost their data", _repair, REPAIR
    )
    repair.add_argument(
        "--force-new-quorum",
        action="store_true",
        help="without a majority, continue from the most up-to-date member; may lose writes",
    )
    for parser in (scale, restart, repair):
        parser.add_argument(
            "--timeout",
            type=_seconds,
            default="2m",
            metavar="TIME",
            help="give up after this long without progress (default: %(default)s)",
        )
        add_output(add_name(parser))


def _seconds(text: str) -> float:
    if not (value := seconds(text, endless=True)):
        raise argparse.ArgumentTypeError("must be above 0; for no limit use inf")
    return value


class Report:
    """Prints progress to stderr, and the result to stdout."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self._arguments = arguments
        self._began = time.monotonic()
        self._steps: list[dict[str, Any]] = []
        self.warnings: list[str] = []

    def step(self, words: str) -> None:
        seconds = time.monotonic() - self._began
        self._steps.append({"seconds": round(seconds, 2), "step": words})
        self.tell(f"  {colour(f'{seconds:5.2f} s', 'dim', sys.stderr)}  {words}")

    def warn(self, words: str) -> None:
        self.warnings.append(words)
        self.tell(f"{colour('warning', 'yellow', sys.stderr)}: {words}")

    @staticmethod
    def tell(words: str) -> None:
        with contextlib.suppress(BrokenPipeError):  # the change is wanted even if nobody reads
            sys.stderr.write(f"{words}\n")

    def result(self, sentence: str, **fields: Any) -> int:
        if self._arguments.output != "json":
            print(sentence)
            return 0
        seconds = round(time.monotonic() - self._began, 2)
        common = {"seconds": seconds, "steps": self._steps, "warnings": self.warnings}
        print_json({"name": self._arguments.name, **fields, **common})
        return 0


def operate(
    arguments: argparse.Namespace,
    report: Report,
    operation: Callable[[Runner, LiveCluster], Awaitable[None]],
    damage: Mapping[int, str] | None = None,
) -> tuple[Runner, LiveCluster]:
    """Run an operation as the only one on the cluster. Raises CommandFailed."""
    import trio

    from k8slite.cluster.changes.actions import open_cluster
    from k8slite.cluster.changes.runner import NotChanged, Runner

    layout = running(arguments.name)

    async def run() -> tuple[Runner, LiveCluster]:
        async with open_cluster(layout, damage or {}) as cluster:
            runner = Runner(cluster, arguments.timeout, report.step)
            try:
                await operation(runner, cluster)
            finally:
                if cluster.forced:  # the user must learn of the loss even if the rest fails
                    report.warn(_loss(cluster.forced))
            return runner, cluster

    try:
        with lock.take(layout.operation_lock):
            return trio.run(run)
    except lock.Held as error:
        raise CommandFailed(
            f"another command is changing cluster {arguments.name!r} (process {error.pid}): wait "
            "for it to finish"
        ) from error
    except NotChanged as error:
        raise CommandFailed(str(error)) from error
    except (KeyboardInterrupt, BaseExceptionGroup) as error:
        if isinstance(error, BaseExceptionGroup) and not error.subgroup(KeyboardInterrupt):
            raise
        report.tell("interrupted; run the command again to finish")
        raise KeyboardInterrupt from None


def require_own_control_plane(spec: ClusterSpec, feature: str) -> None:
    """Raise CommandFailed unless the cluster runs k8slite's own control plane."""
    if reason := distribution_of(spec).why_not(feature):
        raise CommandFailed(reason)


def _scale(arguments: argparse.Namespace) -> int:
    given = {"control_planes": arguments.control_planes, "nodes": arguments.nodes}
    wanted = {field: number for field, number in given.items() if number is not None}
    if not wanted:
        raise UsageError("say what to scale: --control-planes N, --nodes N, or both")
    before, place = running(arguments.name).read()
    require_own_control_plane(before, "scaling")
    after = attrs.evolve(before, **wanted)  # checks the numbers
    report = Report(arguments)

    async def scale(runner: Runner, _: LiveCluster) -> None:
        if arguments.control_planes is not None:
            await runner.scale_control_planes(after.control_planes)
        if arguments.nodes is not None:
            await runner.scale_nodes(after.nodes, force=arguments.force)

    _, cluster = operate(arguments, report, scale)
    for pod in cluster.evicted:
        if not pod.managed:
            report.warn(f"pod {pod} had no controller, so nothing replaces it")
    if "control_planes" in wanted and after.raft_members and after.raft_members % 2 == 0:
        count = after.raft_members
        report.warn(f"a store of {count} members survives no more failures than one of {count - 1}")
    if "nodes" in wanted and after.relayed and not place.relayed:
        report.warn(
            "cluster IPs of Services do not work: the cluster was created without nodes, so they "
            "are not loopback addresses"
        )
    size = (
        f"{pluralize(after.control_planes, 'control plane')} and {pluralize(after.nodes, 'node')}"
    )
    return report.result(
        f"Cluster {arguments.name!r} has {size}.",
        control_planes=after.control_planes,
        nodes=after.nodes,
        evicted=[str(pod) for pod in cluster.evicted],
    )


def _restart(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.changes.targets import NoTarget, components_of

    spec, _ = running(arguments.name).read()
    report = Report(arguments)

    async def restart(runner: Runner, cluster: LiveCluster) -> None:
        view = await cluster.observe(nodes=False)
        try:
            names = [name for target in arguments.targets for name in components_of(view, target)]
        except NoTarget as error:
            raise CommandFailed(str(error)) from error
        if spec.store == "memory" and "apiserver-1" in names:
            raise CommandFailed(
                "with --store memory, restarting apiserver-1 would lose all objects; to start "
                "empty, use `k8slite stop` and `k8slite start`"
            )
        await runner.restart(names)

    runner, _ = operate(arguments, report, restart)
    names = runner.restarted
    what = ", ".join(names) if len(names) <= 4 else pluralize(len(names), "component")
    return report.result(f"Restarted {what}.", restarted=names)


def _repair(arguments: argparse.Namespace) -> int:
    layout = existing(arguments.name)
    spec, _ = layout.read()
    report = Report(arguments)
    require_own_control_plane(spec, "a repair")
    if not spec.raft_members:
        raise CommandFailed(f"with --store {spec.store}, the cluster has no members to repair")
    if not layout.is_running():
        return _repair_stopped(arguments, layout, spec, report)
    from k8slite.cluster.changes.steps import ReplaceMember

    async def repair(runner: Runner, _: LiveCluster) -> None:
        await runner.repair(force=arguments.force_new_quorum)

    runner, cluster = operate(arguments, report, repair, _survey(layout, spec, report).damage)
    replaced = [step.component for step in runner.done if isinstance(step, ReplaceMember)]
    if cluster.forced:
        replaced += cluster.forced["replaced"]
    elif arguments.force_new_quorum:
        report.tell("note: the store has a majority, so no new quorum was forced")
    sentence = "No member has lost or damaged its data."
    if replaced:
        sentence = f"Replaced {', '.join(replaced)}."
    if cluster.forced:
        sentence = f"The store has a new quorum, with the data of {cluster.forced['survivor']}."
    return report.result(sentence, replaced=replaced, forced=cluster.forced)


def _survey(layout: Layout, spec: ClusterSpec, report: Report) -> Survey:
    from k8slite.cluster.store.recovery import survey
    from raftkv.errors import KvError

    report.step(f"checking the data of {pluralize(spec.raft_members, 'member')}")
    try:
        return survey(layout, spec)
    except (KvError, ValueError) as error:
        raise CommandFailed(error_message(error)) from error


def _repair_stopped(
    arguments: argparse.Namespace, layout: Layout, spec: ClusterSpec, report: Report
) -> int:
    from k8slite.cluster.launcher import cleanup
    from k8slite.cluster.store.members import number_of
    from k8slite.cluster.store.recovery import force_quorum
    from raftkv.errors import KvError

    name = arguments.name
    start = "`k8slite start" + ("`" if name == "local" else f" --name {name}`")
    try:
        layout.claim(name)
        with lock.take(layout.lock):
            cleanup.end_strays(layout)  # members may outlive a killed supervisor for a moment
            found = _survey(layout, spec, report)
            if found.outage and not (arguments.force_new_quorum and found.best):
                raise CommandFailed(found.outage)
            if found.outage:
                report.step("forcing a new quorum")
            forced = force_quorum(layout, spec) if found.outage else None
    except lock.Held as error:
        raise CommandFailed(f"cluster {name!r} is being started or repaired: try again") from error
    except (KvError, ValueError) as error:
        raise CommandFailed(error_message(error)) from error
    if forced:
        report.warn(_loss(forced))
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


def _loss(forced: Mapping[str, Any]) -> str:
    return (
        f"{forced['loss']} Revisions continue from {forced['new_revision']}, so watchers get 410 "
        "Gone and list again."
    )
