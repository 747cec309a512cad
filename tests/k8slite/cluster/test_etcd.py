"""A cluster that stores its objects in a real etcd of three members, over mutual TLS."""

from __future__ import annotations

import base64
import contextlib
import json
from functools import partial
from pathlib import Path

import pytest

from tests.certificates import Authority
from tests.k8slite.cluster.real import Cluster, cluster
from tests.raftkv.etcd.processes import etcd_members, etcdctl
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.campaign,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.tool("etcd"),
    pytest.mark.tool("etcdctl"),
]

SMALL = ("--fast", "--runtime", "process", "--control-planes", "2", "--nodes", "1", "--detach")
SECRET = "/registry/secrets/default/s"
ENCRYPTION = f"""
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aesgcm: {{keys: [{{name: one, secret: {base64.b64encode(bytes(32)).decode()}}}]}}
"""


def written(made: Cluster, name: str) -> bool:
    """Whether it exists, after another attempt: a dying leader loses pending writes (504)."""
    with contextlib.suppress(OSError):
        made.write(name)
    with contextlib.suppress(OSError):
        return made.has(name)
    return False


def test_a_cluster_on_etcd(tmp_path: Path) -> None:
    """The cluster works with one member down and after a restart, and never deletes etcd's data."""
    authority = Authority(tmp_path)
    ca, certificate, key = authority.files("apiserver")
    encryption = tmp_path / "encryption.yaml"
    encryption.write_text(ENCRYPTION)
    with (
        etcd_members(tmp_path / "etcd", 3, authority.files("etcd")) as members,
        cluster(tmp_path / "home", "outer") as made,
    ):
        store = ("--store", f"etcd={','.join(members.urls)}")
        files = ("--etcd-cafile", ca, "--etcd-certfile", certificate, "--etcd-keyfile", key)
        made.must("up", *SMALL, *store, *files, "--encryption-provider-config", str(encryption))
        assert not [name for name in made.status()["components"] if name.startswith("raftkv")]
        code, words = made.run("chaos", "kill", "raft-leader")
        assert code == 1
        assert "this cluster has no raftkv" in words

        made.write("first")
        secret = {"metadata": {"name": "s"}, "stringData": {"password": "open sesame"}}
        made.get("/api/v1/namespaces/default/secrets", secret)
        flags = ("--cacert", ca, "--cert", certificate, "--key", key)
        found = etcdctl(members.urls, "get", SECRET, "-w", "json", flags=flags)
        value = base64.b64decode(json.loads(found)["kvs"][0]["value"])
        assert value.startswith(b"k8s:enc:aesgcm:v1:one:")

        for victim in range(3):
            members.kill(victim)
            assert eventually(partial(written, made, f"without-{victim}"))
            members.start(victim)

        made.must("stop")
        code, words = made.run("up", "--detach", "--store", "etcd=http://127.0.0.1:1")
        assert code == 2
        assert "are for https:// URLs" in words
        made.must("up", "--detach", "--store", f"etcd={members.urls[1]}")
        assert all(made.has(name) for name in ("first", "without-0", "without-1", "without-2"))

        assert "Its objects are still in etcd" in made.must("down")
        code, words = made.run("up", *SMALL, *store, *files)
        assert code == 1
        assert "it holds the objects of another cluster, 'outer', below /registry" in words
        made.must("up", *SMALL, *store, *files, "--etcd-prefix", "/second")
        assert not made.has("first")
        made.must("down", "--delete-etcd-data")
        keys = etcdctl(members.urls[:1], "get", "/", "--prefix", "--keys-only", flags=flags)
        assert "/registry/" in keys
        assert "/second/" not in keys
