"""Runs a scenario on a cluster of real processes."""

from __future__ import annotations

import os
import platform
import resource
from collections.abc import Callable, Sequence
from typing import IO, Any, Final

import trio

from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.host.capabilities import what_containers_lack
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import find
from k8slite.cluster.state.lock import holder
from k8slite.lab.base.termination import ending_signals
from k8slite.lab.checkers.control_plane.programs import PROGRAMS
from k8slite.lab.checkers.verdicts import MACHINE_LIMIT
from k8slite.lab.journal import JournalWriter, Note, Record
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.runner.observers.starvation import observe_starvation
from k8slite.lab.runner.run import run
from k8slite.lab.scenario.origin import is_shipped_only
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.worlds.processes.series import Series
from k8slite.lab.worlds.processes.without_containers import refuse_first_pod
from k8slite.lab.worlds.processes.world import ProcessWorld
from raftkv.base.nursery import open_background

Listener = Callable[[Record], None]

PLAIN_PROCESSES: Final = "pods are plain processes, without image files or mounts"


def run_on_processes(
    scenario: Scenario,
    spec: ClusterSpec,
    series: Series,
    file: IO[bytes],
    listeners: Sequence[Listener],
    *,
    seed: int,
    command: str,
    is_new: bool,
    keep: bool,
    announces_runtime: bool,
    passwords: Passwords,
) -> None:
    """Run a scenario and write its journal to `file`. The keywords are an `Experiment`'s fields."""

    def tell(text: str) -> None:
        for listener in listeners:
            listener(Note(0.0, text))

    async def main(world: ProcessWorld) -> None:
        journal = JournalWriter(file, trio.current_time)
        journal.passwords = passwords
        journal.listeners += listeners
        async with open_background() as nursery:
            if ending_signals():
                await nursery.start(_cancel_at_signal, nursery.cancel_scope)
            lacks_pods = spec.runtime == "none" and spec.nodes and is_new
            if lacks_pods and not is_shipped_only(scenario):
                nursery.start_soon(refuse_first_pod, world, spec)
            supervisor = holder(world.layout.lock)
            is_spared = scenario.spares_control_plane
            nursery.start_soon(observe_starvation, journal, supervisor, is_spared)
            options: dict[str, Any] = {"command": command, "about": about}
            options["timings"] = world.spec.timings
            # The series removes the run's objects, or the whole cluster.
            await run(scenario, world, journal, seed=seed, keep=True, **options)

    about = _about(spec)
    if scenario.crash_back_off is False:
        about["crash back-off"] = "skipped"
    if programs := distribution_of(spec).programs():
        about[PROGRAMS] = programs
    if spec.runtime == "process" and (scenario.setup or scenario.apps):
        lack = what_containers_lack(spec.runtime, find(spec.name).root)
        if announces_runtime:
            tell(f"note: {PLAIN_PROCESSES}{lack or '. Use the oci runtime to get containers'}")
        if lack:
            about[MACHINE_LIMIT] = f"{PLAIN_PROCESSES}{lack}; see `k8slite doctor`"
    _allow_many_sockets()
    with series.open_world(scenario, spec, is_new=is_new, keep=keep, tell=tell) as world:
        trio.run(main, world)


async def _cancel_at_signal(
    scope: trio.CancelScope, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Cancel the scope at the first signal. A second one ends the process, and so its faults."""
    with trio.open_signal_receiver(*ending_signals()) as received:
        task_status.started()
        await anext(received)
    scope.cancel()


def _allow_many_sockets() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 8192)), hard))


def _about(spec: ClusterSpec) -> dict[str, Any]:
    size = f"{spec.control_planes} control planes, {spec.nodes} nodes"
    return {
        "python": platform.python_version(),
        "kernel": platform.release(),
        "user": "root" if os.geteuid() == 0 else "ordinary",
        "cluster": f"{size}, {spec.runtime}, {spec.kind}",
        "processors": len(os.sched_getaffinity(0)),
        "load average": round(os.getloadavg()[0], 2),
    }
