"""Runs the same faults on fast, realistic and upstream clusters, and compares them.

Each experiment is a scenario whose clients run in pods. It passes if they see no error. The outage
lasts from the first to the last request that fails or takes over 2 s. One control plane takes about
ten minutes. The exit code is 1 if a realistic verdict differs from the upstream one.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any, Final

import attrs
import trio
import yaml

from k8slite.bench.clusters import COMMAND, temporary_home
from k8slite.bench.realism.experiments import CHECK, EXPERIMENTS, scenario_of
from k8slite.bench.realism.results import disagreements, show, summarize
from k8slite.cluster.upstream.programs import UnusableProgram, describe
from k8slite.grammar.fields import unknown
from raftkv.bench.command import conclude
from raftkv.bench.processes import BenchFailed

PLANES: Final = {"fast": ["--fast"], "realistic": ["--realistic"], "upstream": ["--upstream"]}


def _some_of(what: str, known: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        for name in text.split(","):
            if name not in known:
                raise argparse.ArgumentTypeError(unknown(what, name, known))
        return [name for name in known if name in text.split(",")]

    return parse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    for flag, what, known in (
        ("--only", "experiment", EXPERIMENTS),
        ("--planes", "control plane", PLANES),
    ):
        words = f"the {what}s to run (default: {', '.join(known)})"
        add(flag, type=_some_of(what, known), default=list(known), metavar="LIST", help=words)
    add("--upstream-dir", default="", metavar="DIR", help="the upstream programs (default: PATH)")
    add("--parallel", action="store_true", help="run the control planes at the same time")
    add(
        "--report",
        type=Path,
        metavar="DIR",
        help="keep scenarios and reports in this new directory",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    results: dict[str, Any] = {"upstream": "", "results": {}}

    async def measure() -> dict[str, Any]:
        try:
            if "upstream" in arguments.planes:
                results["upstream"] = describe(arguments.upstream_dir)
        except UnusableProgram as error:
            raise BenchFailed(f"{error}; or pass --planes fast,realistic") from None
        if arguments.report and arguments.report.exists():
            raise BenchFailed(f"--report {arguments.report} exists already: name a new directory")
        async with trio.open_nursery() as nursery:
            for plane in arguments.planes:
                found = results["results"].setdefault(plane, {})
                if arguments.parallel:
                    await nursery.start(_run_plane, plane, arguments, found)
                else:
                    await _run_plane(plane, arguments, found)
        return results

    def verdict(found: dict[str, Any]) -> int:
        return int(bool(disagreements(found["results"])))

    return conclude("realism", measure, show, arguments.output, verdict, lambda: results)


@attrs.frozen
class _Cluster:
    _name: str
    _home: Path

    async def k8slite(self, *words: str, codes: Collection[int] = (0,)) -> bytes:
        done = await trio.run_process(
            [*COMMAND, *words, "--name", self._name],
            env={**os.environ, "K8SLITE_HOME": str(self._home)},
            capture_stdout=True,
            capture_stderr=True,
            check=False,
        )
        if done.returncode not in codes:
            error = done.stderr.decode(errors="replace").strip().rpartition("error: ")[2]
            raise BenchFailed(f"k8slite {' '.join(words)}: {error}")
        return done.stdout


async def _run_plane(
    plane: str,
    arguments: argparse.Namespace,
    results: dict[str, Any],
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run the experiments on one new cluster. The task has started when the cluster has."""
    name, flags = f"bench-{plane}", PLANES[plane]
    if plane == "upstream" and arguments.upstream_dir:
        flags = ["--upstream-dir", arguments.upstream_dir]
    with temporary_home(name) as home:
        cluster = _Cluster(name, home)
        directory = (arguments.report or home.parent) / plane
        directory.mkdir(parents=True)
        try:
            sys.stderr.write(f"{plane}: starting a cluster\n")
            await cluster.k8slite("up", "--detach", "--runtime", "oci", *flags)
            task_status.started()
            for experiment in arguments.only:
                sys.stderr.write(f"{plane}: {EXPERIMENTS[experiment].title}\n")
                results[experiment] = await _run_experiment(cluster, directory / experiment)
        finally:
            with trio.CancelScope(shield=True):
                await cluster.k8slite("down", codes=(0, 1))


async def _run_experiment(cluster: _Cluster, report: Path) -> dict[str, Any]:
    file = report.with_suffix(".yaml")
    file.write_text(yaml.safe_dump(scenario_of(report.name, sys.executable), sort_keys=False))
    words = "chaos", "run", str(file), "--report", str(report), "-o", "json"
    verdict = json.loads(await cluster.k8slite(*words, codes=(0, 1, 3)))
    try:
        seen = summarize(report.with_suffix(".seen").read_text())
    except (OSError, ValueError):
        raise BenchFailed(f"{report.name} did not complete: {verdict['reason']}") from None
    for check in verdict["checks"]:
        if check["result"] == "fail" and check["name"] != CHECK:
            raise BenchFailed(f"{report.name}: {check['name']} failed: {check['text']}")
    return {"verdict": verdict["result"], **seen}
