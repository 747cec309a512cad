"""Measure the latency, CPU time and memory of real pods, and of streams to and from them.

Each round starts a fresh cluster with one control plane and one node, and drives it with kubectl.
CPU time and memory (PSS) cover all of the cluster's processes, including its pods but not kubectl.
Every transfer is verified, outside the measured time.

--compare kubernetes repeats each round on Kubernetes, in private network, mount and PID namespaces.
That needs root, the CNI plugins, and these programs on the PATH: kube-apiserver, kube-scheduler,
kube-controller-manager, kubelet, etcd, containerd, containerd-shim-runc-v2, ctr and runc.
Without --compare, the benchmark also runs rootless.

examples:
  k8slite bench pods --only start,scale --pods 50
  sudo env "PATH=$PATH" k8slite bench pods --compare kubernetes --only exec,port-forward
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import attrs
import trio

from k8slite.bench.clusters import REALISTIC, kind_line
from k8slite.bench.pods import report
from k8slite.bench.pods.options import PARTS, PODS_MAX, PROTOCOLS, Options
from k8slite.bench.pods.requirements import check_requirements, versions
from k8slite.bench.rounds import K8SLITE, KUBERNETES
from raftkv.base.cli.parser import whole_units
from raftkv.base.python import module_command
from raftkv.bench.command import conclude, names_among
from raftkv.bench.processes import BenchFailed, environment


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--compare", choices=(KUBERNETES,), help="also measure Kubernetes with containerd")
    for flag, names, purpose in (
        ("--only", PARTS, "parts to run"),
        ("--protocols", PROTOCOLS, "protocols of exec, cp and port-forward"),
    ):
        text = f"{purpose}, from {','.join(names)} (default: all)"
        add(flag, type=names_among(names), default=list(names), metavar="LIST", help=text)
    for flag, default, most, purpose in (
        ("--rounds", 3, 100, "fresh clusters of each kind"),
        ("--pods", 30, PODS_MAX, "replicas of the Deployment in `scale`"),
        ("--repeats", 5, 100, "pod starts, log reads and exec calls to average"),
        ("--megabytes", 100, 4000, "size of each transfer"),
    ):
        text = f"{purpose} (default: {default})"
        add(flag, type=_up_to(most), default=default, metavar="N", help=text)
    text = "duration of each idle measurement (default: 10s)"
    add("--idle-seconds", type=whole_units("s"), default=10, metavar="TIME", help=text)
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def _up_to(most: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not (text.isdecimal() and 1 <= int(text) <= most):
            raise argparse.ArgumentTypeError(f"{text!r} is not a whole number from 1 to {most}")
        return int(text)

    return parse


def run(arguments: argparse.Namespace) -> int:
    """Run the command, and return its exit code."""
    options = Options(**{name: getattr(arguments, name) for name in attrs.fields_dict(Options)})
    sides = [K8SLITE, KUBERNETES] if arguments.compare else [K8SLITE]
    rounds: list[report.Round] = []
    setup: dict[str, Any] = {**REALISTIC, "options": attrs.asdict(options)}

    def so_far() -> dict[str, Any]:
        return setup | {"results": report.combine(rounds)}

    async def measure() -> dict[str, Any]:
        check_requirements(compare=KUBERNETES in sides)
        setup["versions"] = versions(compare=KUBERNETES in sides)
        for number in range(1, arguments.rounds + 1):
            label = f"round {number} of {arguments.rounds}"
            # Taking turns at going first cancels out a machine that gets slower or faster.
            order = sides if number % 2 else sides[::-1]
            rounds.append({side: await _measure_side(side, options, label) for side in order})
        return so_far()

    def show(found: dict[str, Any]) -> str:
        return report.show(found) + kind_line(found)

    return conclude("pods", measure, show, arguments.output, so_far=so_far)


async def _measure_side(side: str, options: Options, label: str) -> list[report.Figure]:
    """Measure one fresh cluster, and wait until it has been removed. Raises BenchFailed."""
    process = await trio.lowlevel.open_process(
        module_command("k8slite.bench.pods.runner", side, json.dumps(attrs.asdict(options))),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=environment(),
        start_new_session=True,  # so that Ctrl-C cannot interrupt its cleanup
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        unread = b""
        async for data in process.stdout:
            *lines, unread = (unread + data).split(b"\n")
            for message in map(json.loads, lines):
                if "figures" in message:
                    return [report.Figure(*each) for each in message["figures"]]
                if "failed" in message:
                    raise BenchFailed(f"{side}: {message['failed']}")
                sys.stderr.write(f"{label}, {side}: {message['progress']}\n")
        raise BenchFailed(f"{side}: the measuring process ended without a result")
    finally:
        with trio.CancelScope(shield=True):
            await process.stdin.aclose()
            await process.wait()
            await process.stdout.aclose()
