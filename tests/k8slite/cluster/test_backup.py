"""Health, logs, backup and restore, on one cluster of real processes and its copy."""

from __future__ import annotations

import base64
import gzip
import io
import json
import shutil
import stat
import subprocess
import tarfile

import pytest

from k8slite.cli import main as program
from k8slite.cluster.backup import archive
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine]

DEFAULT = "/api/v1/namespaces/default"
PASSWORD, TOKEN = "correct-horse-battery", "static-token-4711"


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    home = tmp_path_factory.mktemp("backup")
    (home / "tokens.csv").write_text(f"{TOKEN},jane,1\n")
    with cluster(home / "home", "original") as made:
        flags = ("--fast", "--runtime", "process", "--nodes", "1")
        made.must("up", "--detach", *flags, "--token-auth-file", str(home / "tokens.csv"))
        secret = {"metadata": {"name": "db"}, "stringData": {"password": PASSWORD}}
        made.get(f"{DEFAULT}/secrets", secret)
        service = {"selector": {"app": "web"}, "ports": [{"port": 8080}]}
        made.get(f"{DEFAULT}/services", {"metadata": {"name": "web"}, "spec": service})
        size = {"requests": {"storage": "1Mi"}}
        claim = {"accessModes": ["ReadWriteOnce"], "resources": size}
        made.get(f"{DEFAULT}/persistentvolumeclaims", {"metadata": {"name": "d"}, "spec": claim})
        container = {"name": "c", "image": "busybox", "command": ["sleep", "1000"]}
        container["env"] = [{"name": "KEY", "value": "value-of-a-variable"}]
        volume = {"name": "d", "persistentVolumeClaim": {"claimName": "d"}}
        metadata = {"name": "web", "labels": {"app": "web"}}
        spec = {"containers": [container], "volumes": [volume]}
        made.get(f"{DEFAULT}/pods", {"metadata": metadata, "spec": spec})
        # It fails once, and finishes in its second run.
        script = (
            f"if [ -e {home}/ran ]; then echo second; else echo first | tee {home}/ran; false; fi"
        )
        job = {"name": "c", "image": "busybox", "command": ["sh", "-c", script]}
        spec = {"containers": [job], "restartPolicy": "OnFailure"}
        made.get(f"{DEFAULT}/pods", {"metadata": {"name": "job"}, "spec": spec})
        eventually(lambda: status_of(made, "job")["phase"] == "Succeeded", explain=made.logs)
        eventually(lambda: endpoints_of(made), explain=made.logs)
        yield made


@pytest.fixture(scope="module")
def backup(original):
    (volume,) = original.layout.volumes.iterdir()
    (volume / "file").write_text("kept")
    (volume / "link").symlink_to("/nowhere")
    path = original.home.parent / "original.backup"
    partial = path.with_name(".original.backup.partial")
    with original.popen("backup", str(path), "--volumes") as process:
        eventually(lambda: partial.exists() or process.poll() is not None)
        process.kill()
    original.must("backup", str(path), "--volumes", "--images")
    assert not partial.exists()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    return path


def status_of(made, pod):
    return made.get(f"{DEFAULT}/pods/{pod}")["status"]


def restarts_of(made, pod):
    return status_of(made, pod)["containerStatuses"][0]["restartCount"]


def log_of(made, *words):
    command = ["kubectl", "--kubeconfig", made.layout.kubeconfig, "logs", *words]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    return ran.stdout + ran.stderr


def endpoints_of(made):
    subsets = made.get(f"{DEFAULT}/endpoints/web").get("subsets") or ()
    return [each["ip"] for subset in subsets for each in subset.get("addresses", ())]


def test_a_killed_restore_is_completed_and_works_beside_the_original(original, backup):
    with cluster(original.home, "copy") as copy:
        for moment in (copy.layout.restoring, copy.layout.log("apiserver-1")):
            with copy.popen("restore", str(backup)) as process:
                assert eventually(moment.exists)
                process.kill()
            code, words = copy.run("up", "--detach")
            assert code == 1, words
        copy.must("restore", str(backup))
        copy.must("wait")
        assert "exists already" in copy.run("restore", str(backup))[1]

        secret = copy.get(f"{DEFAULT}/secrets/db")
        assert base64.b64decode(secret["data"]["password"]).decode() == PASSWORD
        spec, place = copy.layout.read()
        assert spec.token_auth_file.startswith(str(copy.layout.root))
        own = f"127.{16 + place.slot}."
        assert copy.get(f"{DEFAULT}/services/web")["spec"]["clusterIP"].startswith(own)
        assert eventually(lambda: endpoints_of(copy))[0].startswith(own)
        assert copy.get("/api/v1/nodes/node-1")["spec"]["podCIDR"] == place.pod_cidr(1)
        (volume,) = copy.get("/api/v1/persistentvolumes")["items"]
        directory = copy.layout.volumes / volume["metadata"]["name"]
        assert volume["spec"]["hostPath"]["path"] == str(directory)
        assert (directory / "file").read_text() == "kept"
        assert str((directory / "link").readlink()) == "/nowhere"

        assert eventually(lambda: restarts_of(copy, "web") == 1)
        assert restarts_of(copy, "job") == 1
        if shutil.which("kubectl"):
            assert "is gone" in log_of(copy, "job")

        request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
        issued = original.get(f"{DEFAULT}/serviceaccounts/default/token", request)
        for token in (issued["status"]["token"], TOKEN):
            review = {"spec": {"token": token}}
            found = copy.get("/apis/authentication.k8s.io/v1/tokenreviews", review)
            assert found["status"]["authenticated"]
        versions = [m.get("/api/v1/nodes")["metadata"]["resourceVersion"] for m in (original, copy)]
        assert int(versions[1]) > int(versions[0]) + 10**6


def entry(name, kind=tarfile.REGTYPE, target=""):
    made = tarfile.TarInfo(name)
    made.type, made.linkname, made.devmajor = kind, target, 8
    return made


def rewritten(backup, *more, change=lambda name, data: data):
    """The backup with other contents, and a checksum that fits them."""
    made = io.BytesIO()
    with open(backup, "rb") as file, archive.open_writer(made) as writer:
        for old, content in archive.entries(file):
            data = change(old.name, b"".join(content.chunks()))
            old.size = len(data)
            writer.add(old, io.BytesIO(data))
        for each in more:
            writer.add(each)
    return made.getvalue()


def test_damaged_and_hostile_archives_are_refused_before_anything_is_written(
    backup, tmp_path, monkeypatch, capsys
):
    def with_manifest(old, new):
        return rewritten(backup, change=lambda name, data: data.replace(old, new, 1))

    good, outside = backup.read_bytes(), str(tmp_path / "outside")
    volume = entry("volumes/v", tarfile.DIRTYPE)
    link = entry("volumes/v/l", tarfile.SYMTYPE, str(tmp_path))
    cases = [
        (b"", "not a backup"),
        (good[:-4], "damaged"),
        (good[: len(good) // 2], "damaged"),
        (gzip.compress(gzip.decompress(good).replace(b"jane", b"mary")), "checksum"),
        (rewritten(backup, entry("../outside")), "leads out"),
        (rewritten(backup, entry(outside)), "leads out"),
        (rewritten(backup, entry("cluster.json")), "not part of"),
        (rewritten(backup, entry("pki/ca.key")), "twice"),
        (rewritten(backup, entry("volumes/v", tarfile.SYMTYPE, outside)), "neither"),
        (rewritten(backup, volume, link, entry("volumes/v/l/outside")), "not in a directory"),
        (rewritten(backup, volume, entry("volumes/v/l", tarfile.LNKTYPE, outside)), "foreign"),
        (rewritten(backup, volume, entry("volumes/v/d", tarfile.BLKTYPE)), "device"),
        (with_manifest(b'"format": 7', b'"format": 8'), "newer"),
        (with_manifest(b'"name": "original"', b'"name": "../outside"'), "invalid"),
        (with_manifest(b"1-tokens.csv", outside.encode()), "lacks"),
    ]
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setattr("signal.signal", lambda number, handler: None)
    path = tmp_path / "bad"
    for data, words in cases:
        path.write_bytes(data)
        assert program.main(["restore", str(path)]) == 1
        assert words in capsys.readouterr().err
        assert list(tmp_path.iterdir()) == [path]


@pytest.mark.campaign
def test_logs_are_merged_by_time(original):
    lines = original.must("logs", "raftkv", "node-1", "scheduler-leader", "-o", "json")
    records = [json.loads(line) for line in lines.splitlines()]
    assert [r["time"] for r in records] == sorted(r["time"] for r in records)
    names = {record["component"] for record in records}
    assert len(names) == 6
    assert {"raftkv-3", "kubelet-1", "proxy-1"} < names


def test_an_export_has_no_secrets(original, tmp_path):
    with original.layout.log("zygote").open("a") as log:
        log.write(f"{PASSWORD} {TOKEN}\n{(original.layout.pki / 'ca.key').read_text()}")
    original.must("logs", "--export", str(tmp_path))
    text = "".join(path.read_text() for path in tmp_path.rglob("*") if path.is_file())
    for secret in (PASSWORD, TOKEN, "PRIVATE KEY", "value-of-a-variable"):
        assert secret not in text
    pods = json.loads((tmp_path / "objects" / "pods.json").read_text())
    assert "web" in [pod["metadata"]["name"] for pod in pods]


@pytest.mark.campaign
def test_health_follows_faults(original, tmp_path):
    original.must("wait")
    for member in ("raftkv-1", "raftkv-2"):
        original.must("chaos", "partition", member)
    assert json.loads(original.must("status", "-o", "json"))["health"] == "unavailable"
    code, words = original.run("wait", "--timeout", "0")
    assert (code, "no quorum" in words) == (1, True)
    assert "not included" in original.must("logs", "--export", str(tmp_path))
    original.must("chaos", "heal")
    original.must("wait")
    original.must("chaos", "kill", "raftkv-3", "--for", "inf")
    shutil.rmtree(original.layout.data("raftkv-3"))
    assert original.status()["members_to_repair"] == ["raftkv-3"]


@pytest.mark.tool("kubectl")
@pytest.mark.campaign
def test_stop_and_start_keep_logs_and_restart_counts(original):
    original.must("stop")
    original.must("start")
    assert eventually(lambda: log_of(original, "job") == "second\n")
    assert log_of(original, "job", "--previous") == "first\n"
    assert eventually(lambda: restarts_of(original, "web") == 1)
    assert restarts_of(original, "job") == 1
