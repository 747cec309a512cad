"""`k8slite restore --in-place`: put an existing cluster back to a snapshot of etcd."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any, Final

from k8slite.cli.common import DEFAULT_NAME, existing, start_command
from k8slite.cli.operate import Report, loss_warning, operate
from k8slite.cli.output import CommandFailed, error_message
from k8slite.cluster.changes.actions import LiveCluster
from k8slite.cluster.changes.runner import Runner
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.health.reasons import name_flag
from k8slite.cluster.launcher import cleanup
from k8slite.cluster.options.flags import flag_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store.snapshots import check_origin, restore_snapshot
from raftkv.base.cli.parser import UsageError
from raftkv.errors import KvError
from raftkv.recovery import is_etcd

PATIENCE_SECONDS: Final = 120.0
FOR_NEW_CLUSTERS: Final = (
    "dir", "port", "runtime", "proxy", "node_cidr", "pod_cidr", "service_cidr",
)  # fmt: skip
RESTORING: Final = "stopping the control plane, and restoring the members from the snapshot"


def restore_in_place(given: argparse.Namespace) -> int:
    """Carry out the command, and return its exit code. Raises CommandFailed, UsageError."""
    for option in FOR_NEW_CLUSTERS:
        if getattr(given, option) is not None:
            raise UsageError(f"{flag_of(option)} applies only to a new cluster, not to --in-place")
    name = given.name or DEFAULT_NAME
    arguments = argparse.Namespace(name=name, timeout=PATIENCE_SECONDS, output="table")
    layout = existing(name)
    spec, _ = layout.read()
    snapshot = given.file.absolute()
    _check(layout, spec, given.file)
    report = Report(arguments)
    if not layout.is_running():
        restored = _restore_stopped(layout, spec, snapshot, report)
        report.warn(loss_warning(restored))
        return report.result(f"{_outcome(name, restored)} Start it with {start_command(name)}.")

    async def restore(runner: Runner, cluster: LiveCluster) -> None:
        report.step(RESTORING)
        await cluster.restore_snapshot(snapshot)
        assert cluster.forced is not None
        _warn_of_partition(name, cluster.forced, report)
        await runner.repair(force=False)
        if alarm := (await cluster.observe(nodes=False)).alarm:
            report.warn(alarm)

    _, cluster = operate(arguments, report, restore)
    assert cluster.forced is not None
    for member in cluster.forced["down"]:
        report.warn(f"a fault keeps {member} down, so it joins as a new member when it is back")
    return report.result(_outcome(name, cluster.forced))


def _warn_of_partition(name: str, restored: dict[str, Any], report: Report) -> None:
    for member in restored["cut_off"]:
        plane = member.replace("raftkv", "control-plane")
        report.warn(
            f"a partition cuts {plane} off, so it was not restored, and {member} keeps running "
            f"with the old data: run `k8slite replace {plane}{name_flag(name)}`"
        )
    for node in restored["cut_off_nodes"]:
        report.warn(f"a partition cuts {node} off, so its kubelet was not restarted")


def _check(layout: Layout, spec: ClusterSpec, snapshot: Path) -> None:
    """Refuse a restore that would fail, before anything stops. Raises CommandFailed, OSError."""
    if not spec.raft_members:
        raise CommandFailed(f"with --store {spec.store}, the cluster has no members to restore")
    data = snapshot.read_bytes()
    if not is_etcd(data):
        raise CommandFailed(
            f"{snapshot} is not a snapshot of etcd: give a file from `etcdctl snapshot save`, or "
            "leave out --in-place to create a cluster from a backup"
        )
    try:
        check_origin(layout, data)
    except (KvError, ValueError) as error:
        reason = error_message(error)
        raise CommandFailed(
            f"{snapshot} cannot be restored into {spec.name!r}: {reason}"
        ) from error
    if reason := distribution_of(spec).store_data(layout).why_no_recovery():
        raise CommandFailed(reason)


def _restore_stopped(
    layout: Layout, spec: ClusterSpec, snapshot: Path, report: Report
) -> dict[str, Any]:
    try:
        layout.claim(spec.name)
        with lock.take(layout.lock), report.showing_runbook(layout):
            cleanup.end_strays(layout)  # members may outlive a killed supervisor for a moment
            report.step("restoring the members from the snapshot")
            store = distribution_of(spec).store_data(layout)
            with distribution_of(spec).recovering_stopped(layout):
                return restore_snapshot(layout, spec, store, snapshot)
    except lock.Held as error:
        busy = f"cluster {spec.name!r} is being started or repaired: try again"
        raise CommandFailed(busy) from error
    except (KvError, ValueError) as error:
        raise CommandFailed(error_message(error)) from error


def _outcome(name: str, restored: dict[str, Any]) -> str:
    return f"Cluster {name!r} has the objects of revision {restored['last_revision']} again."
