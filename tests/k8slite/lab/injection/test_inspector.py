"""The pod inspector finds the container and the text that a leader rule names."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from k8slite.lab.base.sighting import OUTPUT_MAX, excerpt
from k8slite.lab.injection.processes.inspection import inspector
from k8slite.lab.injection.processes.inspection.pod_request import InspectPod


@pytest.mark.parametrize(("before", "after"), [(0, 0), (0, 3), (3, 3), (3, 0)])
@pytest.mark.parametrize("size", [1000, OUTPUT_MAX + 1, 9 * OUTPUT_MAX])
@pytest.mark.parametrize("leads", [0, 1])
def test_a_leaders_text_is_found_anywhere_in_a_long_output(before, after, size, leads):
    filler = b"x" * OUTPUT_MAX
    output = before * filler + b"is_leader %d" % leads + after * filler + b"end"
    kept = b""
    for start in range(0, len(output), size):
        kept = excerpt(kept + output[start : start + size], "is_leader 1")
        assert len(kept) < OUTPUT_MAX + 100
    assert (b"is_leader 1" in kept) == leads
    assert kept.endswith(b"end")


POD = {
    "metadata": {"namespace": "default", "name": "app", "uid": "1"},
    "spec": {"nodeName": "node-1", "containers": [{"name": "main"}]},
    "status": {},
}


@pytest.fixture
def running():
    """The processes of each container, by the container's name."""
    return {"main": [os.getpid()]}


@pytest.fixture
def inspect(running, monkeypatch, tmp_path):
    def containers_of(pod):
        return [SimpleNamespace(name=name, id=name, pids=pids) for name, pids in running.items()]

    table = SimpleNamespace(containers_of=containers_of)
    monkeypatch.setattr(inspector, "ProcessTable", lambda *_: table)
    context = SimpleNamespace(
        layout=SimpleNamespace(node=tmp_path.joinpath, nodes=None),
        spec=SimpleNamespace(runtime="oci", bridged=False),
    )
    return inspector._Inspector(context, None).inspect


async def test_a_sidecar_is_found_when_it_restarts_beside_a_running_container(inspect, running):
    assert (await inspect(InspectPod(POD, "elector"))).state == "stopped"
    running["elector"] = [os.getpid()]
    assert (await inspect(InspectPod(POD, "elector"))).state == "running"


@pytest.mark.parametrize(("is_wanted", "count"), [(True, 3), (False, 0)])
async def test_send_queues_are_counted_only_on_request(is_wanted, count, inspect, monkeypatch):
    monkeypatch.setattr(inspector, "_unacknowledged", lambda pid: 3)
    inspect.__self__._spec.bridged = True
    assert (await inspect(InspectPod(POD, counts_connections=is_wanted))).unacknowledged == count


def test_send_queues_are_counted_again_after_traffic_and_until_they_are_empty(monkeypatch):
    files = {"sockstat6": "TCP6: inuse 1\n", "tcp": ""}
    monkeypatch.setattr(inspector, "read_host_file", lambda path: files[Path(path).name])
    subject = inspector._Inspector(SimpleNamespace(layout=None, spec=None), None)
    counts = []
    for segments, queued in [(1, 0), (1, 9), (2, 9), (2, 9), (2, 0)]:
        files["snmp"] = f"Tcp: OutSegs\nTcp: {segments}\n"
        files["tcp6"] = f"heading\n0: local remote 01 {queued:08}:00000000\n"
        counts.append(subject._unacknowledged(inspector._Container("c", Path(), 1, 1)))
    assert counts == [0, 0, 1, 1, 0]
