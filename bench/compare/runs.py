"""Benchmarks that time whole commands: the first tutorial's runs and an image build."""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Final

import trio

from bench.compare.ratios import Figure
from bench.compare.trees import ROOT, Tree
from k8slite.bench.clusters import open_cluster
from raftkv.bench.processes import BenchFailed, last_line

LESSON: Final = ROOT / "docs/scenarios/lost-writes.md"
FILE: Final = re.compile(r"^```\w+\n# (\S+)\n(.*?)^```", re.MULTILINE | re.DOTALL)
REPEATS: Final = 5
SCRIPT: Final = "import http.server\n\nhttp.server.test(http.server.SimpleHTTPRequestHandler)\n"


def write_lesson(directory: Path) -> None:
    """Save the files that the lesson begins with, whose service loses its data."""
    for name, text in FILE.findall(LESSON.read_text()):
        (directory / name).write_text(text)


async def lesson_runs(tree: Tree, seconds: float) -> dict[Figure, float]:
    """Time the tutorial's scenario, including the teardown of its cluster."""
    with tempfile.TemporaryDirectory(prefix="k8slite-bench-") as name:
        directory = Path(name)
        write_lesson(directory)
        once, repeated = (_time_of_runs(tree, directory, count) for count in (1, REPEATS))
    return {
        Figure("the lesson's crash.yaml, s"): once,
        Figure(f"the same with --repeat {REPEATS}, s"): repeated,
    }


def _time_of_runs(tree: Tree, directory: Path, count: int) -> float:
    """Time the runs. Raises BenchFailed unless each finds the loss: a broken run can be fast."""
    words = ["chaos", "run", "crash.yaml", "--seed", "1", "-o", "json"]
    words += ["--repeat", str(count)] if count > 1 else []
    environment = {**os.environ, "K8SLITE_HOME": str(directory / "home"), "K8SLITE_OFFLINE": "1"}
    began = time.monotonic()
    done = subprocess.run(
        [*tree.k8slite, *words], cwd=directory, env=environment, capture_output=True, check=False
    )
    spent = time.monotonic() - began
    if done.returncode != 1 or not done.stdout:
        raise BenchFailed(f"the lesson ends with {done.returncode}: {last_line(done.stderr)}")
    result = json.loads(done.stdout)
    for run in result["configurations"][0]["runs"] if count > 1 else [result]:
        if run["result"] != "fail" or not run["reason"].startswith("set: "):
            raise BenchFailed(f"a run of the lesson has not found the loss: {run['reason']}")
    return spent


async def image_build(tree: Tree, seconds: float) -> dict[Figure, float]:
    """The first build of a script that imports only the standard library, with an empty cache."""
    with tempfile.TemporaryDirectory(prefix="k8slite-bench-") as name:
        script = trio.Path(name, "source", "server.py")
        await script.parent.mkdir()
        await script.write_text(SCRIPT)
        command = ["env", f"K8SLITE_CACHE={name}/cache", *tree.k8slite]
        with open_cluster("bench-compare", command=command) as cluster:
            assert cluster.k8slite is not None
            began = time.monotonic()
            cluster.k8slite("image", "build-python", "notes:1", str(script))
            spent = time.monotonic() - began
            (image,) = json.loads(cluster.k8slite("image", "list", "-o", "json"))
    return {
        Figure("build-python, s"): spent,
        Figure("build-python: image, MB"): image["size_bytes"] / 1e6,
    }
