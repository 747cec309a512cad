"""Whatever a run removes from a user's cluster can be brought back with `k8slite trash`."""

import contextlib
import json
import os
import random
import signal
import subprocess
import time
from pathlib import Path

import pytest

from k8slite.api import meta
from k8slite.cli.main import main
from k8slite.cluster.state.layout import find
from k8slite.cluster.trash import Keeper, Origin, Trash
from k8slite.testing import open_light, open_processes
from raftkv.base.python import module_command
from tests.k8slite.lab.experiments.test_users_cluster import (
    STORAGE,
    claim,
    manifest,
    owned_by,
    pod_spec,
    workload,
)
from tests.k8slite.lab.experiments.test_users_data import apply_as, names, tracked, write_scenario
from tests.waiting import eventually

pytestmark = pytest.mark.slow

SNAPSHOT_DEFINITIONS = Path(__file__).parents[4] / "examples/snapshots/definitions.yaml"


@pytest.fixture(scope="module")
def light():
    with open_light() as cluster:
        cluster.apply(manifest("sc", "delete", provisioner="k8slite.io/local"))
        yield cluster


def directory_of(cluster, name, namespace="default"):
    target = f"pvc/{name}"
    bound = cluster.wait_for(target, fields={"status.phase": "Bound"}, namespace=namespace)
    return Path(cluster.get(f"pv/{bound['spec']['volumeName']}")["spec"]["hostPath"]["path"])


def restore(cluster, capsys, entry_id, *flags, code=0):
    """Restore an entry, and return the result and the detail for each name."""
    capsys.readouterr()
    words = ["trash", "restore", entry_id, "--name", cluster.name, "-o", "json", *flags]
    exit_code = main(words)
    out, err = capsys.readouterr()
    assert exit_code == code, out + err
    return {row["name"]: (row["result"], row["detail"]) for row in json.loads(out)}


def test_a_cleanup_is_undone_without_repeating_a_task_or_overwriting_an_object(light, capsys):
    near = {"namespace": "shop"}
    service = manifest("svc", "web", near, spec={"ports": [{"port": 80}]})
    with tracked(light, []) as run:
        apply_as(run, light, manifest("ns", "shop"), service, workload("deploy", "undone"))
        apply_as(run, light, manifest("pvc", "backup", near, spec=claim("")["spec"]))
        apply_as(run, light, manifest("pod", "dump", spec=pod_spec()), manifest("cm", "taken"))
        owner = light.get("svc/web", namespace="shop")
        apply_as(run, light, manifest("secret", "a", near | owned_by(owner), data={"k": "aGk="}))
        (directory := directory_of(light, "backup", "shop")).joinpath("dump").write_text("rows")
        assert run.clean() == ""
    assert ("shop" in names(light, "ns"), directory.exists()) == (False, False)
    light.apply(manifest("cm", "taken", data={"k": "newer"}))

    for _ in range(2):
        results = restore(light, capsys, run.keeper.id)
        assert results["claim shop/backup"] == ("restored", "as claim shop/backup")
        assert (directory_of(light, "backup", "shop") / "dump").read_text() == "rows"
        assert len(light.list("pvc", namespace="shop")) == 1
    secret = light.get("secret/a", namespace="shop")
    [reference] = secret["metadata"]["ownerReferences"]
    assert secret["data"] == {"k": "aGk="}
    assert reference["uid"] == meta.uid(light.get("svc/web", namespace="shop"))
    assert light.get("cm/taken")["data"] == {"k": "newer"}
    assert "dump" not in names(light, "pod")
    for target in ("secret/a", "pvc/backup"):
        managers = light.get(target, namespace="shop")["metadata"]["managedFields"]
        operations = {(entry["manager"], entry["operation"]) for entry in managers}
        assert ("k8slite-chaos", "Apply") in operations
        assert ("k8slite-restore", "Update") not in operations
    light.wait_for("deploy/undone", "Available")

    restored = directory_of(light, "backup", "shop")
    light.delete("pvc/backup", namespace="shop")
    eventually(lambda: not restored.exists())  # it has its original reclaim policy


@pytest.mark.long
def test_newer_files_are_never_overwritten(light, capsys):
    light.apply(claim("rows"))
    directory = directory_of(light, "rows")
    (directory / "file").write_text("older")
    trash = Trash(find(light.name))
    keeper = Keeper(trash, "lose-disk")
    keeper.empty_volume(Origin(directory, "default", "rows"))
    assert restore(light, capsys, keeper.id) == {"claim default/rows": ("restored", "in place")}
    assert (directory / "file").read_text() == "older"

    (directory / "file").write_text("newer")
    restore(light, capsys, keeper.id)
    assert (directory_of(light, f"rows-{keeper.id}") / "file").read_text() == "older"
    spec = pod_spec("rows") | {"restartPolicy": "Never"}
    [reader] = light.apply(manifest("pod", "reader", spec=spec))
    light.wait_for(reader, "PodScheduled")
    [(_, refusal)] = restore(light, capsys, keeper.id, "--replace", code=1).values()
    assert "reader uses it, and would not restart" in refusal
    assert (directory / "file").read_text() == "newer"

    light.delete(reader)
    light.wait_for(reader, deleted=True)
    [(_, detail)] = restore(light, capsys, keeper.id, "--replace").values()
    assert (directory / "file").read_text() == "older"
    assert (trash.read(detail.split()[-1]).volumes[0].files / "file").read_text() == "newer"


@pytest.mark.long
def test_a_cleanup_that_ends_before_it_moves_a_volume_is_undone_too(light, capsys, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    with tracked(light, []) as run:
        apply_as(run, light, claim("halfway"))
        (directory_of(light, "halfway") / "file").write_text("rows")
        monkeypatch.setattr(Keeper, "move_unused_volume", interrupt)
        with pytest.raises(KeyboardInterrupt):
            run.clean()
    assert "halfway" not in names(light, "pvc")
    light.apply(claim("halfway"))
    restore(light, capsys, run.keeper.id, "--volumes-only")
    assert (directory_of(light, f"halfway-{run.keeper.id}") / "file").read_text() == "rows"
    assert list(directory_of(light, "halfway").iterdir()) == []


@pytest.mark.long
def test_a_restored_snapshot_has_the_data_of_its_own_time(light, capsys):
    light.apply(SNAPSHOT_DEFINITIONS, claim("source"))
    file = directory_of(light, "source") / "file"
    file.write_text("older")
    group = "snapshot.storage.k8s.io"
    snapshot = {"apiVersion": f"{group}/v1", "kind": "VolumeSnapshot", "metadata": {"name": "a"}}
    settings = {"driver": "k8slite.io/local", "deletionPolicy": "Delete"}
    light.apply(snapshot | {"kind": "VolumeSnapshotClass"} | settings)
    source = {"persistentVolumeClaimName": "source"}
    snapshot["spec"] = {"source": source, "volumeSnapshotClassName": "a"}
    with tracked(light, []) as run:
        apply_as(run, light, snapshot)
        light.wait_for(snapshot, fields={"status.readyToUse": True})
        assert run.clean() == ""
    assert list(find(light.name).volumes.glob("snapshot-*")) == []
    file.write_text("newer")
    restore(light, capsys, run.keeper.id)
    light.wait_for(snapshot, fields={"status.readyToUse": True})
    light.apply(
        claim("clone", dataSource={"apiGroup": group, "kind": "VolumeSnapshot", "name": "a"})
    )
    assert (directory_of(light, "clone") / "file").read_text() == "older"


def marking(name, replicas):
    """A StatefulSet whose pods have a claim and an emptyDir, and write nothing themselves."""
    spec = pod_spec() | {"volumes": [{"name": "cache", "emptyDir": {}}]}
    mounts = [{"name": volume, "mountPath": f"/{volume}"} for volume in ("data", "cache")]
    spec["containers"][0]["volumeMounts"] = mounts
    claims = [manifest("pvc", "data", spec=STORAGE)]
    stateful_set = workload("sts", name, replicas=replicas, volumeClaimTemplates=claims)
    stateful_set["spec"]["template"]["spec"] = spec
    return stateful_set


@pytest.mark.long
def test_a_restored_token_secret_gets_a_token_of_its_restored_account(light, capsys):
    annotations = {"annotations": {"kubernetes.io/service-account.name": "robot"}}
    secret = manifest("secret", "a-token", annotations, type="kubernetes.io/service-account-token")

    def token():
        return eventually(lambda: light.get("secret/a-token").get("data", {}).get("token"))

    with tracked(light, []) as run:
        apply_as(run, light, manifest("sa", "robot"), secret)
        former = token()
        assert run.clean() == ""
    assert restore(light, capsys, run.keeper.id)["secret/a-token"] == ("restored", "")
    assert token() != former
    uid = meta.annotations(light.get("secret/a-token"))["kubernetes.io/service-account.uid"]
    assert uid == meta.uid(light.get("sa/robot"))


@pytest.mark.machine
@pytest.mark.long
@pytest.mark.tool("kubectl")
def test_replace_restarts_the_containers_on_the_restored_files_and_keeps_the_pods(capsys):
    with open_processes(control_planes=1, nodes=1, fast=True) as cluster:
        stateful_set = marking("db", 2)
        stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete"}
        cluster.apply(stateful_set)
        marks = Marks(cluster)
        for pod in ("db-0", "db-1"):
            eventually(lambda pod=pod: can_exec(cluster, pod), seconds=300)
            marks.write(pod)
        cluster.lose_disk("pod:default/db-0")
        eventually(lambda: can_exec(cluster, "db-0"), seconds=300)
        marks.write("db-0")
        uids = list(map(meta.uid, cluster.list("pod")))
        [entry_id] = Trash(find(cluster.name)).ids()

        results = restore(cluster, capsys, entry_id, "--replace")
        assert [detail.partition(";")[0] for _, detail in results.values()] == ["in place"] * 2
        eventually(lambda: can_exec(cluster, "db-0"), seconds=300)
        seen = cluster.kubectl("exec", "db-0", "--", "sh", "-c", "cat /data/* /cache/*")
        assert seen.split() == ["mark-0-data", "mark-0-cache"]
        assert list(map(meta.uid, cluster.list("pod"))) == uids
        assert marks.missing() == {"mark-4-data", "mark-4-cache"}
        assert cluster.get("pod/db-1")["status"]["containerStatuses"][0]["restartCount"] == 0


class Marks:
    """Writes files with unique contents, and finds them again."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.written = set()

    def write(self, pod):
        """Write without a sync, as the pod's own user."""
        marks = {volume: f"mark-{len(self.written)}-{volume}" for volume in ("data", "cache")}
        script = " && ".join(f"echo {mark} > /{volume}/{mark}" for volume, mark in marks.items())
        self.cluster.kubectl("exec", pod, "--", "sh", "-c", script)
        self.written.update(marks.values())

    def missing(self):
        directories = [directory_of(self.cluster, name) for name in names(self.cluster, "pvc")]
        directories += find(self.cluster.name).nodes.glob("*/pods/*/volumes/*empty-dir/cache")
        files = (file for directory in directories for file in directory.glob("mark-*"))
        return self.written - {file.read_text(errors="replace").strip() for file in files}


ENDINGS = ["pass", "fail", "interrupt", "kill", "kill in cleanup", "interrupt in cleanup"]


def run_with_ending(cluster, marks, rng, number, ending, directory):
    """Run a random scenario in its own process, and return its output."""
    own = f"run{number}"
    targets = ["pod:default/db-0", "pod:default/db-1", f"pod:default/{own}-0"]
    steps = [{"run": "touch began; until [ -e marked ]; do sleep 0.05; done"}]
    for target in rng.sample(targets, 2):
        steps.append({rng.choice(["lose-disk", "corrupt"]): target})
    if rng.random() < 0.5 and os.geteuid() == 0:  # new volumes then get virtual disks
        steps.append({"slow-disk": {"target": targets[-1], "for": "100ms"}})
    steps.append({"run": f"touch ended; {'false' if ending == 'fail' else 'true'}"})
    file = write_scenario(directory, setup=[marking(own, 1)], steps=steps, backgroundLoad=False)
    trash = Trash(find(cluster.name))
    command = module_command("k8slite.cli.main", "chaos", "run", file, "--name", cluster.name)

    def wait_for_entry(*causes):
        def is_there():
            entries = [entry for entry in trash.entries()[0] if entry.id not in earlier]
            return any(entry.cause in causes for entry in entries)

        while not is_there():
            assert process.poll() is None, log.read_text()
            time.sleep(0.01)

    earlier = trash.ids()
    log = directory / "log"
    with (
        log.open("w") as out,
        subprocess.Popen(command, cwd=directory, stdout=out, stderr=out) as process,
    ):
        try:
            eventually(
                lambda: (directory / "began").exists() or process.poll() is not None, seconds=300
            )
            assert process.poll() is None, log.read_text()
            for pod in ("db-0", "db-1", f"{own}-0"):
                marks.write(pod)
            (directory / "marked").touch()
            if ending not in ("pass", "fail"):
                wait_for_entry(*(["cleanup"] if "cleanup" in ending else ["lose-disk", "corrupt"]))
                time.sleep(rng.uniform(0, 0.5))
                process.send_signal(signal.SIGKILL if "kill" in ending else signal.SIGINT)
            process.wait(300)
        finally:
            process.kill()
    return log.read_text()


@pytest.mark.machine
@pytest.mark.campaign
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize("seed", range(3))
def test_every_mark_survives_random_scenarios_and_interruptions(seed, tmp_path, capsys):
    rng = random.Random(seed)
    with open_processes(control_planes=1, nodes=1, fast=True) as cluster:
        cluster.apply(marking("db", 2))
        marks = Marks(cluster)
        trash = Trash(find(cluster.name))
        for number, ending in enumerate(rng.sample(ENDINGS, len(ENDINGS))):
            for pod in ("db-0", "db-1"):
                eventually(lambda pod=pod: can_exec(cluster, pod), seconds=300)
            (tmp_path / str(number)).mkdir()
            earlier = trash.ids()
            said = run_with_ending(cluster, marks, rng, number, ending, tmp_path / str(number))
            assert "Traceback" not in said
            if ending in ("pass", "fail"):
                new = [entry_id for entry_id in trash.ids() if entry_id not in earlier]
                assert len(new) == 3, said
                assert all(f"k8slite trash restore {entry_id}" in said for entry_id in new), said
        cluster.heal()
        eventually(lambda: not any(map(meta.deleting, cluster.list("pvc"))), seconds=300)
        removed = marks.missing()
        assert len(removed) >= len(ENDINGS)
        for entry_id in trash.ids():
            restore(cluster, capsys, entry_id, "--volumes-only")
        assert marks.missing() == set()
        with capsys.disabled():
            print(f"\n{len(marks.written)} marks, {len(removed)} restored from the trash, 0 lost")


def can_exec(cluster, pod):
    with contextlib.suppress(subprocess.CalledProcessError):
        cluster.kubectl("exec", pod, "--", "true")
        return True
    return False
