"""Faults of pods' volumes, and stress, on a real cluster. The pods run a static busybox."""

from __future__ import annotations

import contextlib
import glob
import os
import signal
import tarfile
import time
from pathlib import Path

import pytest
import yaml

from k8slite.cloud import disks
from k8slite.cluster.control_socket import control
from k8slite.cluster.state import lock
from k8slite.cluster.trash import Trash
from k8slite.lab.faults.vocabulary import parse_step
from tests.k8slite.cluster.test_pod_faults import PODS, open_lab
from tests.needs import is_privileged
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.skipif(
        is_privileged() and bool(disks.missing()), reason="needs FUSE and loop devices"
    ),
]

CLAIMS = "/api/v1/namespaces/default/persistentvolumeclaims"
WRITE = "echo 1 >{0}/synced; sync {0}/synced {0}; echo 2 >>{0}/synced; echo 3 >{0}/unsynced"


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    flags = "--runtime", "oci", "--nodes", "1", "--fast", "--mount", tmp_path_factory.getbasetemp()
    with open_lab(*map(str, flags), as_root=True) as made:
        yield made


@pytest.fixture
def lab(shared):
    yield shared
    shared.faults.heal()


def claim(lab, name):
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    lab.cluster.get(CLAIMS, {"metadata": {"name": name}, "spec": spec})
    return {"persistentVolumeClaim": {"claimName": name}}


def start(lab, name, *, init="", limits=None, **volumes):
    """A pod with each volume at /NAME."""
    mounts = [{"name": each, "mountPath": f"/{each}"} for each in volumes]
    base = {"image": "busybox", "volumeMounts": mounts, "resources": {"limits": limits}}
    spec = {
        "containers": [{**base, "name": "main", "command": ["sleep", "600"]}],
        "initContainers": [{**base, "name": "init", "command": ["sh", "-c", init]}] if init else [],
        "volumes": [{"name": each, **source} for each, source in volumes.items()],
        "terminationGracePeriodSeconds": 0,
    }
    lab.cluster.get(PODS, {"metadata": {"name": name}, "spec": spec})
    eventually(lambda: running(lab, name), explain=lab.cluster.logs)


def running(lab, pod):
    status = lab.container(pod)
    return "running" in status.get("state", {}) and status["containerID"]


def inject(lab, kind, target, **options):
    return lab.faults.inject(parse_step({kind: {"target": target, **options}}))


def strike(lab, kind, pod, target=""):
    """Inject a fault that kills a pod, and wait until that runs again. Returns the evidence."""
    before = running(lab, pod)
    fault = inject(lab, kind, target or f"pod:default/{pod}", **{"for": "0s"})
    eventually(lambda: running(lab, pod) not in (False, before), explain=lab.cluster.logs)
    return fault.evidence


def mounts_and_devices(lab):
    """What the disks of this cluster have on the machine. A server ends with its loop device."""
    root = str(lab.cluster.layout.root)
    lines = Path("/proc/self/mounts").read_text().splitlines()
    files = []
    for descriptor in glob.glob("/proc/[0-9]*/fd/*"):
        with contextlib.suppress(OSError):  # even root may not look into every process
            files.append(os.readlink(descriptor))
    return [each for each in lines if root in each and each.startswith("/dev/loop")] + [
        each for each in files if each.startswith(f"{root}/volumes/.disks")
    ]


def test_a_running_pod_is_refused_until_its_volumes_are_prepared(lab):
    start(lab, "early", data=claim(lab, "early"))
    lab.run("early", "echo old >/data/old; chown 7:8 /data/old")
    for kind, target in ("slow-disk", "pod:default/early"), ("power-loss", "node-1"):
        with pytest.raises(control.Refused, match="chaos prepare-disks pod:default/early"):
            inject(lab, kind, target)
    assert lab.container("early")["restartCount"] == 0
    assert lab.cluster.all_run()

    evidence = strike(lab, "prepare-disks", "early")

    assert evidence.counters["volumes on disks"] == 1
    assert lab.run("early", "ls -A /data; stat -c %u:%g /data/old; cat /data/old") == (
        "old\n7:8\nold\n"
    )


@pytest.fixture
def prepared(lab):
    lab.faults.close()
    lab.faults.connect(disks=True)
    return lab


@pytest.mark.parametrize("target", ["", "node-1"])
def test_a_power_loss_takes_what_was_not_synced(prepared, target):
    lab, pod = prepared, f"power{len(target)}"
    memory = {"emptyDir": {"medium": "Memory"}}
    volumes = {"data": claim(lab, pod), "scratch": {"emptyDir": {}}, "shm": memory}
    start(lab, pod, init="echo made >/scratch/init", **volumes)
    lab.run(pod, ";".join(map(WRITE.format, ("/data", "/scratch", "/shm"))))

    evidence = strike(lab, "power-loss", pod, target)

    assert evidence.took_effect
    assert evidence.counters["bytes cut off files"] >= 8
    found = lab.run(pod, "cat /data/* /scratch/*synced /scratch/init; ls /shm")
    assert found == "1\n1\nmade\n"


def test_syncs_are_slow_or_hang_and_a_full_volume_refuses_writes(prepared):
    lab, target = prepared, "pod:default/slow"
    start(lab, "slow", data=claim(lab, "slow"))
    write = "dd if=/dev/zero of=/data/file bs=4k count=1 conv=fsync 2>&1"

    with inject(lab, "slow-disk", target, by="700ms") as slow:
        assert not slow.evidence.took_effect
        began = time.monotonic()
        lab.run("slow", write)
        assert time.monotonic() - began >= 0.7
    assert slow.evidence.counters == {"syncs delayed": 1}

    with inject(lab, "hang-disk", target) as hang:
        lab.run("slow", f"({write}; touch /done) >/dev/null 2>&1 </dev/null &  true")
        assert eventually(lambda: hang.evidence.counters) == {"syncs held": 1}
        os.kill(lab.injector(), signal.SIGKILL)  # its successor goes on
        assert hang.evidence.counters == {"syncs held": 1}
        assert "No such file" in lab.run("slow", "ls /done")
    assert eventually(lambda: lab.run("slow", "ls /done") == "/done\n")

    with inject(lab, "fill", target) as full:
        assert "No space left" in lab.run("slow", write)
        assert full.evidence.took_effect
    assert "1+0 records out" in lab.run("slow", write)

    assert strike(lab, "lose-disk", "slow").counters["volumes erased"] == 1
    assert lab.run("slow", "ls -A /data") == ""


def test_volumes_on_the_nodes_disk_are_erased_into_the_trash_but_lose_no_power_alone(prepared):
    lab, size = prepared, {"storage": "1Gi"}
    common = {"accessModes": ["ReadWriteOnce"], "storageClassName": "by-hand"}
    spec = {**common, "capacity": size, "hostPath": {"path": "/mnt/disk-1"}}
    lab.cluster.get("/api/v1/persistentvolumes", {"metadata": {"name": "disk-1"}, "spec": spec})
    spec = {**common, "resources": {"requests": size}}
    lab.cluster.get(CLAIMS, {"metadata": {"name": "local"}, "spec": spec})
    local = {"persistentVolumeClaim": {"claimName": "local"}}
    paths = {"plain": {"hostPath": {"path": "/srv/plain"}}, "conf": {"hostPath": {"path": "/etc"}}}
    start(lab, "local", data=local, **paths)
    lab.run("local", "echo rows >/data/table; touch /plain/file")

    with pytest.raises(control.Refused, match="node-1, which loses power only as a whole"):
        inject(lab, "power-loss", "pod:default/local")
    assert strike(lab, "lose-disk", "local").counters["volumes erased"] == 2
    assert lab.run("local", "find /data /plain -type f; cat /conf/hostname") == "node-1\n"

    entry = Trash(lab.cluster.layout).entries()[0][-1]
    assert entry.contents == "claim default/local on node-1, disk node-1-plain"
    before = running(lab, "local")
    lab.cluster.must("trash", "restore", entry.id)
    eventually(lambda: running(lab, "local") not in (False, before), explain=lab.cluster.logs)
    assert lab.run("local", "cat /data/table") == "rows\n"
    lab.cluster.get(f"{PODS}/local", method="DELETE")


def test_what_is_not_the_clusters_own_or_belongs_to_others_is_refused(prepared, tmp_path):
    lab, both = prepared, claim(prepared, "both")
    (tmp_path / "mine").write_text("kept")
    start(lab, "host", data={"hostPath": {"path": str(tmp_path)}})
    start(lab, "one", data=both)
    start(lab, "two", data=both)

    for kind in "power-loss", "lose-disk", "slow-disk", "hang-disk", "fill":
        with pytest.raises(control.Refused, match="class standard"):
            inject(lab, kind, "pod:default/host")
    for kind in "power-loss", "lose-disk":
        with pytest.raises(control.Refused, match="also used by default/two"):
            inject(lab, kind, "pod:default/one")
        with pytest.raises(control.Refused, match="no running pod matches"):
            inject(lab, kind, "pod:default/nobody")
    assert (tmp_path / "mine").read_text() == "kept"

    volume = lab.cluster.layout.volumes / lab.cluster.get(f"{CLAIMS}/both")["spec"]["volumeName"]
    assert os.path.ismount(volume)
    for path in f"{PODS}/host", f"{PODS}/one", f"{PODS}/two", f"{CLAIMS}/both":
        lab.cluster.get(path, method="DELETE")
    assert eventually(lambda: not volume.exists())


def test_stress_is_charged_to_the_container_and_ends_with_the_fault(lab):
    start(lab, "busy", limits={"memory": "128Mi", "cpu": "200m"})
    usage = "cat /sys/fs/cgroup/memory.current /sys/fs/cgroup/memory/memory.usage_in_bytes 2>&-"
    manifest = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": "StressChaos"}
    spec = "{mode: one, selector: {pods: {default: [busy]}}, stressors: {memory: %s}}"
    too_much = yaml.safe_load(spec % "{workers: 1, size: 200MB, oomScoreAdj: 1000}")

    with inject(lab, "stress", "pod:default/busy", cpu=1, memory="50%") as fault:
        assert eventually(lambda: fault.evidence.counters.get("MiB of memory taken") == 64)
        assert eventually(lambda: fault.evidence.counters.get("processor milliseconds taken"))
        assert int(lab.run("busy", usage)) >= 64 << 20
    assert eventually(lambda: int(lab.run("busy", usage)) < 32 << 20)

    with lab.faults.inject(parse_step({"chaosMesh": {**manifest, "spec": too_much}})) as fault:
        assert eventually(lambda: fault.evidence.counters.get("stressors killed", 0) >= 3)


def test_data_outlives_a_killed_supervisor_and_the_disks_do_not(prepared, tmp_path):
    lab, made = prepared, prepared.cluster
    start(lab, "kept", data=claim(lab, "kept"))
    lab.run("kept", "echo unsynced >/data/file")
    name = made.get(f"{CLAIMS}/kept")["spec"]["volumeName"]
    made.must("backup", "--volumes", str(tmp_path / "backup"))
    with tarfile.open(tmp_path / "backup") as archive:
        assert archive.extractfile(f"volumes/{name}/file").read() == b"unsynced\n"
    hang = inject(lab, "hang-disk", "pod:default/kept")
    lab.run("kept", "(echo >/data/other; sync /data/other) >/dev/null 2>&1 </dev/null &  true")
    assert eventually(lambda: hang.evidence.took_effect)
    assert mounts_and_devices(lab)

    os.kill(lock.holder(made.layout.lock), signal.SIGKILL)

    assert eventually(lambda: not disks.home_of(made.layout.volumes).exists())
    assert eventually(lambda: not mounts_and_devices(lab))
    assert (made.layout.volumes / name / "file").read_text() == "unsynced\n"
    made.must("start")
    assert eventually(lambda: running(lab, "kept"))
