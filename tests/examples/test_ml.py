"""Machine learning workloads on a cluster (examples/ml), as kubectl shows them.

One cluster with a single node and four simulated GPUs runs the transcripts `ml/*.txt`.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clients.transcript import matches, parse, run
from tests.k8slite.cluster.real import Cluster, cluster

pytestmark = [
    pytest.mark.long,
    pytest.mark.campaign,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.tool("kubectl"),
]

STORIES = Path(__file__).parent / "ml"
EXAMPLES = Path(__file__).parents[2] / "examples"
ORDER = ("gpus", "serving", "training", "notebook", "pytorchjob", "priorities", "team", "load")
"""The load is looked at last: an autoscaler takes its time, which the others fill."""


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The cluster, with a device plugin and the operator of PyTorchJobs."""
    with cluster(tmp_path_factory.mktemp("home"), "ml") as made:
        made.must(
            "up",
            "--detach",
            "--fast",
            "--runtime",
            "process",
            "--control-planes",
            "1",
            "--nodes",
            "1",
        )
        environment = {**made.environment, "KUBECONFIG": str(made.layout.kubeconfig)}
        definition = ["kubectl", "apply", "-f", str(EXAMPLES / "ml/pytorchjob/definition.yaml")]
        subprocess.run(definition, env=environment, check=True, capture_output=True)
        waiting = ["kubectl", "wait", "--for=condition=established", "crd", "--all"]
        subprocess.run(waiting, env=environment, check=True, capture_output=True)
        directory = made.layout.root / "nodes/node-1/device-plugins"
        plugin = [EXAMPLES / "device-plugin/plugin.py", "--directory", directory]
        plugin += ["--resource", "nvidia.com/gpu", "--count", "4"]
        programs = [
            subprocess.Popen([sys.executable, *map(str, words)], env=environment)
            for words in (plugin, [EXAMPLES / "ml/pytorchjob/pytorch_operator.py"])
        ]
        try:
            yield made
        finally:
            for program in programs:
                program.kill()
                program.wait()


@pytest.mark.parametrize("story", ORDER)
def test_kubectl_tells_the_story(story: str, running: Cluster) -> None:
    path = STORIES / f"{story}.txt"
    environment = {"KUBECONFIG": str(running.layout.kubeconfig)}
    for step in parse(path.read_text()):
        said = run(step, environment, EXAMPLES / "ml")
        where = f"{path.name}:{step.line}: {step.command}\n"
        assert matches(step.wanted, said), where + "\n".join(said)


def test_every_story_is_told() -> None:
    assert sorted(ORDER) == sorted(path.stem for path in STORIES.glob("*.txt"))
