"""Runs the demo scenario, then checks that its cluster left nothing behind on the host."""

from __future__ import annotations

import os
import shlex
import sys
import tempfile
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.host.environment import own_script
from k8slite.cluster.host.problem import Problem
from k8slite.cluster.host.requirements import install_command
from k8slite.cluster.launcher.cleanup import leftovers
from k8slite.cluster.options.reading import parse_flags
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.cluster.state.layout import find
from k8slite.demo.rules import rules_of_ours
from k8slite.grammar.fields import Invalid
from k8slite.kubelet.images.builtin import find_busybox
from k8slite.lab.experiments.batch_runs import run_and_show
from k8slite.lab.experiments.experiment import Experiment, plan
from k8slite.lab.experiments.on_processes import PLAIN_PROCESSES
from k8slite.lab.journal.verdict import Verdict
from k8slite.lab.kits.service.checks import PODS_UNKNOWN
from k8slite.lab.report.results.summary import show_verdict
from k8slite.lab.scenario.files import read_scenario, shipped
from k8slite.lab.scenario.values import WantedCluster
from k8slite.lab.world import WorldError

NAME: Final = "demo"
SURVIVED: Final = (
    "the cluster lost no write and its web app stayed up while its leaders were killed"
)


def run_demo(up: list[str], report: Path | None = None) -> int:
    """Run the demo, and return its exit code.

    `up` is a list of `k8slite up` flags. Raises InvalidSpec.
    """
    os.environ["K8SLITE_OFFLINE"] = "1"  # the built-in busybox is enough, and the same everywhere
    experiment = _plan(up)
    assert experiment.spec is not None
    rules_before = rules_of_ours()
    try:
        outcome = run_and_show(
            experiment, report or Path(tempfile.mkdtemp(prefix="k8slite-demo-")), show=_show
        )
    except WorldError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    layout = find(experiment.spec.name)
    left = leftovers(experiment.spec.name, layout)
    left += [rule for rule in rules_of_ours() if rule not in rules_before]
    left += [f"directory {layout.root}"] if layout.root.exists() else []
    if left:
        print(f"The cluster left behind: {'; '.join(left)}")
    elif outcome:
        print("All checks succeeded. The cluster was deleted and left nothing behind.")
    print(f"Report: {outcome.report}")
    if outcome.is_interrupted:
        return 130
    if left or not outcome:
        print(f"\nNext, check what this machine supports:\n  {_own_command()} doctor")
        return 1
    print(f"\nNext, start your own cluster:\n  {_own_command()} up --detach")
    return 0


def _own_command() -> str:
    """Return a shell command that runs this installation of k8slite from any directory.

    Our PATH says nothing about the user's: `make demo` adds .venv/bin only for the demo.
    """
    script = own_script()
    words = [str(script)] if script.is_file() else [sys.executable, "-m", "k8slite.cli.main"]
    return shlex.join(words)


def _show(verdict: Verdict) -> str:
    # The demo has already mentioned plain processes when it started.
    notes = [note for note in verdict.caveats if not note.startswith(PLAIN_PROCESSES)]
    if verdict.decisive:
        return show_verdict(attrs.evolve(verdict, caveats=notes))
    # Its load opens new connections to a Service without affinity, so it reaches every replica.
    notes = [note for note in notes if note != PODS_UNKNOWN]
    headline = f"{SURVIVED}; {verdict.reason}"
    return show_verdict(attrs.evolve(verdict, caveats=notes), headline=headline)


def _runtime_without_busybox(runtime: str | None, proxy: str | None) -> str:
    """Choose a runtime that needs no image, because the demo is offline. Raises InvalidSpec."""
    if runtime in ("process", "fake"):
        return runtime
    problem = Problem(
        "the demo pulls no image, and busybox is not installed", install_command("busybox")
    )
    if runtime not in (None, "auto") or proxy not in (None, "auto"):
        raise InvalidSpec(f"containers cannot run: {problem}")
    print(f"note: pods run as processes, since {problem}", file=sys.stderr)
    return "process"


def _plan(up: list[str]) -> Experiment:
    flags = vars(parse_flags(up))
    given = {
        name: flags[name] for name in attrs.fields_dict(WantedCluster) if flags[name] is not None
    }
    if flags["proxy"] == "userspace" and flags["runtime"] in (None, "auto"):
        given["runtime"] = "process"  # the pods are our own
    elif find_busybox() is None:
        given["runtime"] = _runtime_without_busybox(flags["runtime"], flags["proxy"])
    cluster = WantedCluster(**given)
    try:
        experiment = plan(attrs.evolve(read_scenario(shipped()[NAME]), cluster=cluster))
    except Invalid as error:
        raise InvalidSpec(error.message) from None
    command = shlex.join(["k8slite", "demo", *up])
    has_fallen_back = given.get("runtime") != flags["runtime"]
    return attrs.evolve(experiment, command=command, announces_runtime=not has_fallen_back)
