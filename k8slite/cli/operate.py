"""`k8slite scale | remove | replace | restart`: change a running cluster."""

from __future__ import annotations

import argparse
import contextlib
import shlex
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.cli.common import (
    DEFAULT_NAME,
    add_command,
    add_name,
    add_output,
    running,
)
from k8slite.cli.output import CommandFailed, print_json
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import runbook
from raftkv.base.cli.colour import colour
from raftkv.base.cli.parser import UsageError, seconds
from raftkv.base.words import pluralize

if TYPE_CHECKING:
    from k8slite.cluster.changes.actions import LiveCluster
    from k8slite.cluster.changes.runner import Runner

POLL_SECONDS: Final = 0.2
PROGRESS_SECONDS: Final = 5.0
"""The longest time for which a command that waits stays silent."""

SCALE: Final = """\
Add or remove control planes and nodes while the cluster keeps working. Those with the highest
numbers are removed, but dead control planes go first. Nodes are drained before they are removed,
within their pods' disruption budgets. The data on their disks goes to `k8slite trash`.

If the command is interrupted, run it again to finish, or with the old numbers to go back.

examples:
  k8slite scale --control-planes 5 --nodes 3
  k8slite scale --nodes 1 --timeout 30s --force
"""
REMOVE: Final = """\
Remove control planes by name, dead or alive, and delete their data. The others keep their names.

This needs a working majority of the store's members, and is refused if the remaining members would
have no quorum. If the command is interrupted, it prints the command that finishes the removal.

examples:
  k8slite remove control-plane-1
  k8slite remove control-plane-4,control-plane-5
  k8slite remove raft-leader      the control plane whose member leads the store
"""
REPLACE: Final = """\
Replace control planes by name, dead or alive, with new machines. The old member is removed from the
store, and an empty member with the same name and a new ID joins. Faults no longer apply to the
replaced machine, but continue on all others.

This needs a working majority of the store's members, and is refused if the other members would have
no quorum.

examples:
  k8slite replace control-plane-1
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


def add_commands(commands: Any) -> None:
    scale = add_command(commands, "scale", "add or remove control planes and nodes", _scale, SCALE)
    scale.add_argument(
        "--control-planes", type=int, metavar="N", help="the number of control planes, from 1 to 9"
    )
    scale.add_argument("--nodes", type=int, metavar="N", help="the number of nodes")
    scale.add_argument(
        "--force", action="store_true", help="remove nodes even if their drain times out"
    )
    remove = add_command(commands, "remove", "remove a control plane by name", _remove, REMOVE)
    replace = add_command(
        commands, "replace", "replace a control plane with a new, empty one", _replace, REPLACE
    )
    for parser in (remove, replace):
        parser.add_argument(
            "targets",
            nargs="+",
            metavar="TARGET",
            help="a control plane or its store member: control-plane-2, raftkv-2 or raft-leader",
        )
    restart = add_command(commands, "restart", "restart components gracefully", _restart, RESTART)
    restart.add_argument("targets", nargs="+", metavar="TARGET", help="see above")
    for parser in (scale, remove, replace, restart):
        add_common_flags(parser)


def add_common_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that `operate` and `Report` read."""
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
        self._runbook: runbook.Reader | None = None
        self._commands: list[str] = []
        self._printing = threading.Lock()
        self._printed_at = self._began

    @contextlib.contextmanager
    def showing_runbook(self, layout: Layout) -> Iterator[None]:
        """Print the runbook of etcd between the steps of this block, and the progress of waits."""
        self._runbook = runbook.Reader(layout)
        ended = threading.Event()
        watcher = threading.Thread(target=self._watch, args=(self._runbook, ended), daemon=True)
        watcher.start()
        try:
            yield
        finally:
            ended.set()
            watcher.join()
            self._show_commands()

    def _watch(self, reader: runbook.Reader, ended: threading.Event) -> None:
        while not ended.wait(POLL_SECONDS):
            self._show_commands()
            if time.monotonic() - self._printed_at >= PROGRESS_SECONDS:
                last = self._steps[-1]["step"] if self._steps else "waiting for the cluster"
                self._show_timed(f"in progress: {reader.current_step() or last}")

    def _show_commands(self) -> None:
        with self._printing:
            for line in self._runbook.new_lines() if self._runbook else ():
                self._commands.append(line)
                self.tell(runbook.indented(line))
                self._printed_at = time.monotonic()

    def _show_timed(self, words: str) -> float:
        with self._printing:
            self._printed_at = time.monotonic()
            seconds = self._printed_at - self._began
            self.tell(f"  {colour(f'{seconds:5.2f} s', 'dim', sys.stderr)}  {words}")
        return seconds

    def step(self, words: str) -> None:
        self._show_commands()
        self._steps.append({"seconds": round(self._show_timed(words), 2), "step": words})

    def warn(self, words: str) -> None:
        self._show_commands()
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
        commands = {"commands": self._commands} if self._commands else {}
        print_json({"name": self._arguments.name, **fields, **common, **commands})
        return 0


@attrs.define
class _Targets:
    """The targets of `remove`, `replace` or `restart`, once they are resolved.

    Such a command must not be repeated as typed: it moves roles such as `raft-leader` to other
    machines, and it may have finished a part of its list.
    """

    arguments: argparse.Namespace
    verb: str
    finished: Callable[[Runner], Collection[str]]
    names: Sequence[str] = ()

    def advice(self, runner: Runner | None) -> str:
        """Say how to finish the operation after it ended early."""
        if runner is None or not self.names:
            return "nothing was changed"
        finished = self.finished(runner)
        remaining = [name for name in dict.fromkeys(self.names) if name not in finished]
        if not remaining:
            return "nothing is left to do, and `k8slite status` shows when the cluster is ready"
        cluster = [] if self.arguments.name == DEFAULT_NAME else ["--name", self.arguments.name]
        return f"to finish, run `{shlex.join(['k8slite', self.verb, *remaining, *cluster])}`"


def _repeat(runner: Runner | None) -> str:
    return "run the command again to finish"


def operate(
    arguments: argparse.Namespace,
    report: Report,
    operation: Callable[[Runner, LiveCluster], Awaitable[None]],
    damage: Mapping[int, str] | None = None,
    *,
    advice: Callable[[Runner | None], str] = _repeat,
) -> tuple[Runner, LiveCluster]:
    """Run an operation as the only one on the cluster. Raises CommandFailed.

    `advice` says how to finish an operation that ends early.
    """
    import trio

    from k8slite.cluster.changes.actions import open_cluster
    from k8slite.cluster.changes.runner import NotChanged, Runner, Unfinished

    layout = running(arguments.name)
    runner: Runner | None = None

    async def run() -> tuple[Runner, LiveCluster]:
        nonlocal runner
        async with open_cluster(layout, damage or {}) as cluster:
            runner = Runner(cluster, arguments.timeout, report.step)
            try:
                await operation(runner, cluster)
            finally:
                for warning in cluster.warnings:
                    report.warn(warning)
                if cluster.forced:  # the user must learn of the loss even if the rest fails
                    report.warn(loss_warning(cluster.forced))
            return runner, cluster

    try:
        with (
            lock.take(layout.operation_lock),
            _naming_trashed_data(layout, arguments.name, report),
            report.showing_runbook(layout),
        ):
            return trio.run(run)
    except lock.Held as error:
        raise CommandFailed(
            f"another command is changing cluster {arguments.name!r} (process {error.pid}): wait "
            "for it to finish"
        ) from error
    except NotChanged as error:
        if isinstance(error, Unfinished) or (runner and runner.done and advice is not _repeat):
            raise CommandFailed(f"{error}; {advice(runner)}") from error
        raise CommandFailed(str(error)) from error
    except (KeyboardInterrupt, BaseExceptionGroup) as error:
        if isinstance(error, BaseExceptionGroup) and not error.subgroup(KeyboardInterrupt):
            raise
        report.tell(f"interrupted; {advice(runner)}")
        raise KeyboardInterrupt from None


@contextlib.contextmanager
def _naming_trashed_data(layout: Layout, cluster: str, report: Report) -> Iterator[None]:
    """Tell the user where the data of the nodes that the block removes has gone."""
    from k8slite.cluster.trash import NODE_REMOVAL, Trash

    trash = Trash(layout)
    older = trash.ids()
    try:
        yield
    finally:
        for entry in trash.entries()[0]:
            if entry.cause == NODE_REMOVAL and entry.id not in older:
                command = f"k8slite trash restore {entry.id} --name {cluster}"
                if any(volume.origin.kind == "disk" for volume in entry.volumes):
                    command += f" --to trash-{entry.id}"  # those files belong to no claim
                report.warn(f"moved {entry.contents} to the trash: restore it with `{command}`")


def _scale(arguments: argparse.Namespace) -> int:
    given = {"control_planes": arguments.control_planes, "nodes": arguments.nodes}
    wanted = {field: number for field, number in given.items() if number is not None}
    if not wanted:
        raise UsageError("say what to scale: --control-planes N, --nodes N, or both")
    before, place = running(arguments.name).read()
    after = before.with_plane_count(wanted.get("control_planes", before.control_planes))
    after = attrs.evolve(after, nodes=wanted.get("nodes", before.nodes))  # checks the numbers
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
    if "control_planes" in wanted:
        _warn_of_even_size(after, report)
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


def _warn_of_even_size(spec: ClusterSpec, report: Report) -> None:
    count = spec.raft_members
    if count and count % 2 == 0:
        report.warn(f"a store of {count} members survives no more failures than one of {count - 1}")


async def _control_planes(arguments: argparse.Namespace, cluster: LiveCluster) -> list[int]:
    """The numbers of the control planes that a command names. Raises CommandFailed."""
    from k8slite.cluster.changes.targets import NoTarget, control_plane_of, split_targets

    view = await cluster.observe(nodes=False)
    names = split_targets(arguments.targets)
    try:
        return list(dict.fromkeys(control_plane_of(view, name) for name in names))
    except NoTarget as error:
        raise CommandFailed(str(error)) from error


def plane_names(numbers: Iterable[int]) -> list[str]:
    return [f"control-plane-{number}" for number in numbers]


def _remove(arguments: argparse.Namespace) -> int:
    layout = running(arguments.name)
    report = Report(arguments)

    def gone(_: Runner) -> set[str]:
        return set(targets.names) - set(plane_names(layout.read()[0].plane_numbers))

    targets = _Targets(arguments, "remove", gone)

    async def remove(runner: Runner, cluster: LiveCluster) -> None:
        numbers = await _control_planes(arguments, cluster)
        targets.names = plane_names(numbers)
        if numbers and len(numbers) == layout.read()[0].control_planes:
            raise CommandFailed(
                "cannot remove the last control plane: add another with `k8slite scale "
                "--control-planes N`, or delete the cluster and its data with `k8slite down`"
            )
        await runner.remove_control_planes(numbers)

    operate(arguments, report, remove, advice=targets.advice)
    after, _ = layout.read()
    _warn_of_even_size(after, report)
    removed = targets.names
    left = plane_names(after.plane_numbers)
    return report.result(
        f"Removed {', '.join(removed)}. Cluster {arguments.name!r} has {', '.join(left)}.",
        removed=removed,
        control_planes=after.control_planes,
    )


def _replace(arguments: argparse.Namespace) -> int:
    spec, _ = running(arguments.name).read()
    if not spec.backend.is_shared:
        raise CommandFailed(f"with --store {spec.store}, a new control plane would have no objects")
    report = Report(arguments)
    targets = _Targets(arguments, "replace", lambda runner: plane_names(runner.replaced))

    async def replace(runner: Runner, cluster: LiveCluster) -> None:
        numbers = await _control_planes(arguments, cluster)
        targets.names = plane_names(numbers)
        for number in numbers:
            await runner.replace_control_plane(number)

    operate(arguments, report, replace, advice=targets.advice)
    return report.result(f"Replaced {', '.join(targets.names)}.", replaced=targets.names)


def _restart(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.changes.targets import NoTarget, components_of, split_targets

    spec, _ = running(arguments.name).read()
    report = Report(arguments)
    targets = _Targets(arguments, "restart", lambda runner: runner.restarted)

    async def restart(runner: Runner, cluster: LiveCluster) -> None:
        view = await cluster.observe(nodes=False)
        given = split_targets(arguments.targets)
        try:
            names = [name for target in given for name in components_of(view, target)]
        except NoTarget as error:
            raise CommandFailed(str(error)) from error
        if not spec.backend.is_durable and "apiserver-1" in names:
            raise CommandFailed(
                f"with --store {spec.store}, restarting apiserver-1 would lose all objects; to "
                "start empty, use `k8slite stop` and `k8slite start`"
            )
        targets.names = names
        await runner.restart(names)

    runner, _ = operate(arguments, report, restart, advice=targets.advice)
    names = runner.restarted
    what = ", ".join(names) if len(names) <= 4 else pluralize(len(names), "component")
    return report.result(f"Restarted {what}.", restarted=names)


def loss_warning(forced: Mapping[str, Any]) -> str:
    return (
        f"{forced['loss']} Revisions continue from {forced['new_revision']}, so watchers get 410 "
        "Gone and list again."
    )
