"""The pod inspector finds the container and the text that a leader rule names."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from k8slite.lab.base.sighting import OUTPUT_MAX, excerpt
from k8slite.lab.injection.processes.inspection import inspector
from k8slite.lab.injection.processes.inspection.pod_request import InspectPod


@pytest.mark.parametrize(("before", "after"), [(0, 0), (0, 3), (3, 3), (3, 0)])
def test_a_leaders_text_is_found_anywhere_in_a_long_output(before, after):
    filler = b"x" * OUTPUT_MAX
    shortened = excerpt(before * filler + b"is_leader 1" + after * filler, "is_leader 1")
    assert "is_leader 1" in shortened
    assert len(shortened) <= OUTPUT_MAX


async def test_a_sidecar_is_found_when_it_restarts_beside_a_running_container(monkeypatch, nursery):
    def containers_of(pod):
        return [SimpleNamespace(name=name, id=name, pids=[os.getpid()]) for name in running]

    table = SimpleNamespace(containers_of=containers_of)
    monkeypatch.setattr(inspector, "ProcessTable", lambda *_: table)
    context = SimpleNamespace(
        layout=SimpleNamespace(node=Path, nodes=None),
        spec=SimpleNamespace(runtime="oci", bridged=False),
    )
    pod = {
        "metadata": {"namespace": "default", "name": "app", "uid": "1"},
        "spec": {"nodeName": "node-1", "containers": [{"name": "main"}]},
        "status": {},
    }
    inspect = inspector._Inspector(context, nursery).inspect
    running = ["main"]
    assert (await inspect(InspectPod(pod, "elector"))).state == "stopped"
    running.append("elector")
    assert (await inspect(InspectPod(pod, "elector"))).state == "running"
