"""Fault operations that run in separate processes, so that they can enter node namespaces."""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import socket
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.cluster.components.context import Context, Jobs
from k8slite.cluster.control_socket.control import short_address
from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.settings.spec import Component
from k8slite.lab.injection.processes.inspection.requests import RunPodInspector
from k8slite.lab.injection.processes.pods.channel import RunPodInjector, stopped_processes
from k8slite.network.cuts import Cut, count_lookups, set_cuts, set_unlearned_ports
from raftkv.base.linux.netns import enter

log = logging.getLogger(__name__)


@attrs.frozen
class SetSwitchRules(Request[str]):
    """Replaces the rules of the nodes' switch, unless `rules` is None, and then its `cuts` too.

    With `count`, the answer has the former rules that drop packets, with their counters, as
    iptables saves them. The counters of the cuts follow in the same notation.
    """

    op = "switch"
    rules: str | None = None
    count: bool = False
    cuts: tuple[Cut, ...] = ()
    unlearned: tuple[str, ...] = ()
    """The ports whose MAC addresses the switch ignores during these cuts."""


@attrs.frozen
class SignalNodePods(Request[None]):
    """A job that applies the `kill`, `pause` or `resume` of nodes to their pods."""

    op = "node-pods"
    nodes: tuple[str, ...]
    action: str


@attrs.frozen
class SendSockets(Request[None]):
    """Creates a TCP socket in each upstream program's network, and sends them to a Unix socket."""

    op = "send-sockets"
    components: tuple[str, ...]
    path: str


def _send_sockets(context: Context, job: SendSockets) -> None:
    from k8slite.network import namespaces
    from k8slite.network.control_planes import component_namespace

    cluster = context.layout.network(context.spec.name)
    descriptors = []
    for component in job.components:
        enter(namespaces.path_of(component_namespace(cluster, component)))
        descriptors.append(socket.socket().detach())
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as outbox:
        with short_address(Path(job.path)) as address:
            outbox.connect(address)
        socket.send_fds(outbox, [b"."], descriptors)


def _set_switch_rules(context: Context, job: SetSwitchRules) -> str:
    from k8slite.network.topology import saved_switch_rules, set_switch_rules

    cluster = context.layout.network(context.spec.name)
    saved = saved_switch_rules(cluster) if job.count else ""
    if job.rules is not None:
        set_switch_rules(cluster, job.rules)
        set_unlearned_ports(cluster, job.unlearned)
    try:
        lookups = count_lookups(cluster).items() if job.count else ()
        saved += "".join(f"[{count}:0] -A fault-{fault} -j DROP\n" for fault, count in lookups)
        if job.rules is not None:
            set_cuts(cluster, job.cuts)
    except OSError as error:
        log.warning("ARP crosses partitions, since nftables cannot filter bridges: %s", error)
    return "".join(line for line in saved.splitlines(True) if "-j DROP" in line)


def _signal_node_pods(context: Context, job: SignalNodePods) -> None:
    from k8slite.cluster.nodes.reboot import power_off
    from k8slite.kubelet.cleanup import processes_of

    if job.action == "kill":
        for node in job.nodes:
            power_off(context, node)
        return
    # List all before signalling any. A node that ran on meanwhile could sync its last writes.
    pids = [pid for node in job.nodes for pid in processes_of(context.layout.node(node))]
    number = signal.SIGSTOP if job.action == "pause" else signal.SIGCONT
    still_paused = stopped_processes(context.layout)  # by faults of their own
    for pid in (each for each in pids if each not in still_paused):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _run_pod_injector(context: Context, job: RunPodInjector) -> None:
    from k8slite.lab.injection.processes.pods.injector import run_injector

    if context.spec.bridged:  # in a user namespace, jobs reach the API servers as nodes do
        context = attrs.evolve(context, component=Component("kubelet", 1))
    trio.run(run_injector, context)


def _run_pod_inspector(context: Context, job: RunPodInspector) -> None:
    from k8slite.lab.injection.processes.inspection.inspector import run_inspector

    trio.run(run_inspector, context)


JOBS: Final[Jobs] = {
    SendSockets: _send_sockets,
    SetSwitchRules: _set_switch_rules,
    SignalNodePods: _signal_node_pods,
    RunPodInjector: _run_pod_injector,
    RunPodInspector: _run_pod_inspector,
}
