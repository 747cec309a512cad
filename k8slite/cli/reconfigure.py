"""Applies `k8slite up --config` and `--publish` to an existing cluster."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Iterator
from typing import Final

import attrs

from k8slite.cli.common import ask, start_command
from k8slite.cli.operate import Report, operate
from k8slite.cli.output import CommandFailed
from k8slite.cluster.changes.actions import LiveCluster
from k8slite.cluster.changes.configuring import unchangeable, with_rolling_of
from k8slite.cluster.changes.runner import Runner
from k8slite.cluster.forwarding.publishing import PortTaken, held, published
from k8slite.cluster.health.crashes import failed_upgrade
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.options.description import KEYS
from k8slite.cluster.options.reading import new_spec
from k8slite.cluster.settings.node_numbers import resized
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.upstream import programs

PATIENCE_SECONDS: Final = 120.0
WHILE_STOPPED: Final = tuple(
    (option, False, True) for option in ("metrics", "isolated_nodes", "ipvs_strict_arp")
)
"""The changes that are possible only while a cluster is stopped."""


def wanted_spec(
    arguments: argparse.Namespace, layout: Layout, spec: ClusterSpec, place: Place
) -> ClusterSpec:
    """Compute a cluster's desired spec from a file. Raises InvalidSpec or UnsupportedOption.

    What the file leaves out has its default, except for the sizes, the kind of cluster and what the
    machine has decided.
    """
    decided = {
        "control_planes": spec.control_planes,
        "nodes": spec.nodes,
        "runtime": spec.runtime_flag,
        "node_cidr": spec.node_cidr,
        "metrics": spec.metrics,
        "ipvs_strict_arp": spec.ipvs_strict_arp,
        "upstream": spec.upstream,
        "upstream_dir": spec.upstream_dir,
    }
    given = {option: value for option, value in vars(arguments).items() if value != "auto"}
    if given.get("runtime") in (None, spec.runtime_flag):
        decided["proxy"] = spec.proxy
    options = vars(arguments) | {o: v for o, v in decided.items() if given.get(o) is None}
    wanted, _ = new_spec(argparse.Namespace(**options), layout.root, spec)
    if not (wanted.allow_egress and (wanted.blocks_egress or spec.blocks_egress)):
        wanted = attrs.evolve(wanted, allow_egress=spec.allow_egress)  # left out, or all in both
    if not wanted.skip_control_planes:
        wanted = wanted.with_planes(resized(spec.plane_numbers, wanted.control_planes))
    return attrs.evolve(wanted, port=spec.port if wanted.port in (0, place.port) else wanted.port)


def refuse_unchangeable(spec: ClusterSpec, wanted: ClusterSpec, outcome: str) -> None:
    """Reject changes that need a new cluster, with a CommandFailed that lists all of them."""

    def shown(value: object) -> str:
        return str(value).lower() if isinstance(value, bool) else str(value or "the default")

    if differences := unchangeable(spec, wanted):
        lines = [
            f"  {KEYS.get(o, o)} is {shown(old)}, not {shown(new)}" for o, old, new in differences
        ]
        head = f"{outcome}, since these settings cannot change in cluster {spec.name!r}:"
        advice = (
            "To change them, choose another --name, or first delete the cluster with "
            f"`k8slite down --name {spec.name}`, which also deletes its volumes and its trash."
        )
        if [option for option, _, _ in differences] == ["fast"]:
            advice = (
                f"The cluster is {spec.kind}. To keep it, leave out `fast` and `realistic`. For "
                "the other kind, choose another --name."
            )
        if all(each in WHILE_STOPPED for each in differences):
            head = f"{outcome}, since this setting cannot change while the cluster is running:"
            advice = f"Run `k8slite stop --name {spec.name}`, and then this command again."
        raise CommandFailed("\n".join([head, *lines, advice]))


def check_whole(spec: ClusterSpec, wanted: ClusterSpec, *, is_running: bool) -> None:
    """Refuse a change before any part of it is made. Raises CommandFailed."""
    outcome = "nothing was changed" if is_running else "it was not started"
    refuse_unchangeable(spec, wanted, outcome)
    ours = published(spec) if is_running else []
    in_use = {(each.host, each.protocol) for port in ours for each in port.each()}
    single = (each for port in published(wanted) for each in port.each())
    try:
        with held(each for each in single if (each.host, each.protocol) not in in_use):
            return
    except PortTaken as error:
        raise CommandFailed(f"{error}; {outcome}") from error


def check_programs(layout: Layout, spec: ClusterSpec, wanted: ClusterSpec) -> None:
    """Refuse an upgrade that cannot work, or warn if it is unsupported. Raises CommandFailed."""
    if wanted.upstream_dir == spec.upstream_dir:
        return
    running = []
    directories = {spec.upstream_dir}
    if layout.is_running():
        rows = ask(spec.name, {"op": "status"})["components"].values()
        running = [row["status"].get("program", "") for row in rows]
        # A component that does not survive its upgrade still counts with its former version.
        failed = (row for row in rows if failed_upgrade("", row, ""))
        directories = {row["upgraded_from"] for row in failed}
    for directory in directories:
        with contextlib.suppress(programs.UnusableProgram):  # the old ones may be gone
            running += programs.as_reported(directory)
    try:
        programs.check_upgrade(wanted.upstream_dir, running)
    except programs.UnusableProgram as error:
        raise CommandFailed(str(error)) from error
    if warning := programs.upgrade_warning(wanted.upstream_dir, running):
        Report(argparse.Namespace()).warn(warning)


@contextlib.contextmanager
def starting_changed(layout: Layout, old: ClusterSpec) -> Iterator[None]:
    """Enclose the start of a cluster that was stopped with the spec `old`. Raises CommandFailed.

    This prints the runbook of new store settings or programs. If the new programs do not start,
    the cluster keeps the old ones, since going back later would be refused as a downgrade.
    """
    new, _ = layout.read()
    if new.upstream and with_rolling_of(old, new) != old:
        from k8slite.cluster.upstream.while_stopped import print_change

        with Report(argparse.Namespace()).showing_runbook(layout):
            print_change(layout, old, new)
    try:
        yield
    except CommandFailed as error:
        if new.upstream_dir == old.upstream_dir or not isinstance(error.__cause__, CannotStart):
            raise
        new, place = layout.read()
        layout.write(attrs.evolve(new, upstream_dir=old.upstream_dir), place)
        raise CommandFailed(
            f"{error}\nThe upgrade failed, so the cluster keeps its former programs. If a newer "
            "minor version of etcd has run, the former one refuses its data: then repair the new "
            f"programs, and repeat this command. Otherwise, run {start_command(old.name)}"
        ) from error


def apply(layout: Layout, wanted: ClusterSpec, *, restart: bool = True) -> bool:
    """Change a running cluster, and return whether anything differed. Raises CommandFailed."""
    spec, _ = layout.read()
    check_whole(spec, wanted, is_running=True)
    arguments = argparse.Namespace(name=spec.name, timeout=PATIENCE_SECONDS)
    report = Report(arguments)

    async def change(runner: Runner, cluster: LiveCluster) -> None:
        if layout.read()[0] != spec:
            raise CommandFailed("another command has just changed the cluster: try again")
        await runner.follow(spec, wanted, cluster.configure, restart=restart)
        view = await cluster.observe(nodes=False)
        if view.alarm:
            report.warn(view.alarm)
        if outdated := [process.name for process in view.processes if process.is_outdated]:
            report.tell(
                f"note: these components change when you restart them: {', '.join(outdated)}. "
                "Use `k8slite restart NAME`, or repeat this command without --no-restart"
            )

    runner, cluster = operate(arguments, report, change)
    for pod in cluster.evicted:
        if not pod.managed:
            report.warn(f"pod {pod} had no controller, so nothing replaces it")
    return layout.read()[0] != spec or bool(runner.restarted)
