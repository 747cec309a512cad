"""A cluster's backup has one revision, and neither saving nor restoring it destroys anything."""

import datetime
import fcntl
import io
import json
import os
import shutil
import time
from functools import cache
from types import SimpleNamespace

import attrs
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from k8slite.apiserver.objects import encode
from k8slite.apiserver.store.base import ANY, Item, Write
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.cluster.backup import archive, objects, restoring, saving, sparse
from k8slite.cluster.backup.archive import BadBackup
from k8slite.cluster.backup.contents import encryption_in, read_contents
from k8slite.cluster.backup.manifest import FORMAT, Manifest
from k8slite.cluster.nodes import machines
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, Component
from k8slite.cluster.state import config_files, lock
from k8slite.cluster.state.layout import Layout, known
from raftkv.storage import backup
from tests.k8slite.cluster.test_backup_configuration import encryption
from tests.safety.test_backup_archive import entry

PLACE = Place(port=6443, slot=1, first_port=20000)
SECRET, VOLUME = b"/registry/secrets/n/x", b"/registry/persistentvolumes/x"
A, B, C = (b"/registry/pods/n/" + name for name in (b"a", b"a-", b"c"))


async def test_writes_between_the_pages_are_not_in_the_backup(monkeypatch):
    class BusyStore(MemoryStore):
        async def page(self, *arguments):
            page = await super().page(*arguments)
            await self.commit([Write(B, None, ANY), Write(C, b"late", ANY)])
            return page

    monkeypatch.setattr(objects, "PAGE_KEYS", 1)
    store = BusyStore()
    await store.commit([Write(key, b"v", ANY) for key in (A, B, C, b"/registry/k8slite/faults/x")])
    assert await objects.read_all(store) == (2, [Item(key, b"v", 2) for key in (A, B, C)])


def test_objects_that_no_store_could_have_held_are_refused():
    good = [(A, b"", 1), (C, b"", 5)]
    assert objects.decode(objects.encode(good), 5) == good
    bad = [[], [*good, good[1]], [*good, (B, b"", 1)], [(A, b"", 0)], [(A, b"", 6)], [(A, "", 1)]]
    bad += [[(b"/other", b"", 1)], [(A + b"\xff", b"", 1)], [(A,)]]
    for data in (*map(objects.encode, bad), objects.encode(good)[:-1], b"\xc1"):
        with pytest.raises(BadBackup):
            objects.decode(data, 5)


def test_a_manifest_of_an_older_format_is_read_and_an_invalid_one_is_refused():
    manifest = Manifest(
        version="1", created="", directory="/d", spec=ClusterSpec(), place=PLACE, revision=1
    )
    stored = json.loads(manifest.to_bytes())
    del stored["volumes"], stored["images"]
    for version in (1, 2, 3):
        found = Manifest.from_bytes(json.dumps(stored | {"format": version}))
        assert found == attrs.evolve(manifest, volumes=False, images=False)
    for field, value in [
        ("format", FORMAT + 1),
        ("revision", 0),
        ("revision", -1),
        ("revision", 2**63),
        ("directory", "d"),
        ("deleted_machines", [1]),
        ("volumes", "no"),
        ("spec", stored["spec"] | {"fast": "no"}),
        ("place", stored["place"] | {"service_slot": 999}),
    ]:
        with pytest.raises(BadBackup):
            Manifest.from_bytes(json.dumps(stored | {field: value}))
    with pytest.raises(BadBackup):
        Manifest.from_bytes(b"{}")


@cache
def pki():
    key = Ed25519PrivateKey.generate()
    day = datetime.datetime.fromisoformat("2020-01-01")
    name = x509.Name.from_rfc4514_string("CN=ca")
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day).sign(key, None)
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return {
        "ca.crt": certificate.public_bytes(pem),
        "ca.key": secret,
        "service-accounts.key": secret,
    }


class Clusters:
    """The directories of a cluster and its copy. Neither has processes, ports or a network."""

    def __init__(self, directory):
        self.old, self.new = Layout(directory / "old"), Layout(directory / "new")
        self.path, self.keys = directory / "backup", directory / "keys"
        self.spec = ClusterSpec(encryption_provider_config=str(self.keys))
        self.keys.write_text(encryption(b"a"))
        self.old.claim(self.spec.name)
        self.old.write(self.spec, PLACE)
        for name, data in pki().items():
            (self.old.pki / name).write_bytes(data)
        machines.write(self.old, self.spec, PLACE, {"node-2"})
        named = {"metadata": {"name": "x"}}
        volume = named | {"spec": {"hostPath": {"path": f"{self.old.volumes}/v"}}}
        keys = encryption_in(self.keys.read_bytes()).of("", "secrets")
        self.items = [
            Item(b"/registry/coordination.k8s.io/leases/n/x", encode(named), 2),
            Item(b"/registry/endpoints/default/kubernetes", encode(named), 3),
            Item(VOLUME, encode(volume), 4),
            Item(SECRET, keys.seal(encode(named), SECRET), 5),
        ]
        self.logs = {}
        self.synced = []

    def save(self, **options):
        return saving.save(self.old, self.path, "test", **options)

    def restore(self, layout=None):
        file = io.BytesIO(self.path.read_bytes())
        contents = read_contents(file, 10**9)
        return restoring.restored(file, contents, contents.manifest.spec, layout or self.new, str)

    async def begin_log(self, disk, identity, snapshot, term):
        self.logs[identity.member] = snapshot


@pytest.fixture
def clusters(tmp_path, monkeypatch):
    def make_place(layout, spec):
        place = Place(port=spec.port or 7443, slot=2, first_port=21000)
        layout.write(spec, place)
        return SimpleNamespace(place=place, close=lambda: None)

    synced = []
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append(os.readlink(f"/proc/self/fd/{fd}")))
    monkeypatch.setattr(restoring, "libc", SimpleNamespace(syncfs=lambda _: synced.append("all")))
    monkeypatch.setattr(restoring.allocate, "make_place", make_place)
    monkeypatch.setattr(restoring.stop, "end", lambda _, layout: (lock.take(layout.lock), False))
    monkeypatch.setattr(saving.user_namespace, "as_root", lambda work: work())
    monkeypatch.setattr(saving.disks, "release_all", lambda _: synced.append("disks"))
    made = Clusters(tmp_path)
    made.synced = synced
    monkeypatch.setattr(saving, "read_objects", lambda *_: (5, made.items))
    monkeypatch.setattr(backup, "begin_log", made.begin_log)
    return made


@pytest.mark.parametrize("tree", [None, "volumes", "images"])
def test_a_restored_cluster_has_the_files_that_were_asked_for(clusters, tree):
    manifest = str(clusters.old.node("node-1").relative_to(clusters.old.root) / "manifests/pod")
    files = {manifest: True, "volumes/v/f": tree == "volumes", "images/a/f": tree == "images"}
    files |= dict.fromkeys(
        ["volumes/.partial/f", "images/locks/f", "images/temporary/f", "images/used/f"], False
    )
    for name in files:
        (clusters.old.root / name).parent.mkdir(parents=True)
        (clusters.old.root / name).write_text(name)
    clusters.save(**{tree: True} if tree else {})
    assert [*map(os.path.basename, clusters.synced[-2:])] == [
        ".backup.partial",
        clusters.path.parent.name,
    ]
    new = clusters.new
    with clusters.restore() as place:
        assert (place.port, new.restoring.exists(), len(known())) == (PLACE.port, True, 1)
    assert {name: (new.root / name).exists() for name in files} == files
    assert ("all" in clusters.synced, "disks" in clusters.synced) == (bool(tree), tree == "volumes")
    assert {path.name: path.read_bytes() for path in new.pki.iterdir()} == pki()
    (keys,) = new.data("config").iterdir()
    assert (new.read()[0].encryption_provider_config, keys.read_text()) == (
        str(keys),
        encryption(b"a"),
    )
    assert {p.stat().st_mode & 0o777 for p in (keys, new.pki / "ca.key", clusters.path)} == {0o600}
    assert tree == "volumes" or (new.volumes / "v").stat().st_mode & 0o777 == 0o777
    assert machines.deleted(new) == {"node-2"}


def test_a_restore_whose_volumes_cannot_be_synced_leaves_no_cluster(clusters):
    clusters.save(volumes=True)
    restoring.libc.syncfs = lambda _: -1
    with pytest.raises(OSError, match=str(clusters.new.root)), clusters.restore():
        pass
    assert not clusters.new.exists()


def test_a_refused_restore_leaves_the_existing_cluster_unlocked(clusters):
    clusters.save()
    with pytest.raises(restoring.CannotRestore), clusters.restore(clusters.old):
        pass
    lock.take(clusters.old.lock).close()


def test_all_members_start_equal_and_beyond_any_revision_of_the_original(clusters):
    clusters.save()
    microseconds = int(time.time()) * 10**6
    with clusters.restore():
        assert clusters.logs == dict.fromkeys([1, 2, 3], clusters.logs[1])
    machine = backup.machine_of(clusters.logs[1].data)
    lease, volume, secret = ((p[0], p[1], p[3]) for p in machine.range(b"\0", b"\0").kvs)
    assert [lease, secret] == clusters.items[::3]
    assert json.loads(volume[1])["spec"]["hostPath"]["path"] == f"{clusters.new.volumes}/v"
    assert machine.compact_revision > volume[2] >= microseconds


def test_a_restore_never_overwrites_a_cluster_but_replaces_an_unfinished_restore(clusters):
    clusters.save()
    with pytest.raises(restoring.CannotRestore), clusters.restore(clusters.old):
        pass
    assert clusters.old.read() == (clusters.spec, PLACE)
    new = clusters.new
    restoring.check_vacant("local", new)
    names = ("pki/node-9.key", "nodes/node-9", "volumes/pvc-1", "images/locks", "data/raftkv-9")
    left = [new.members, new.kubeconfig, *(new.root / name for name in names)]
    with clusters.restore():
        for path in left:
            path.touch()
        with pytest.raises(restoring.CannotRestore), clusters.restore():
            pass
    restoring.check_vacant("local", new)
    with clusters.restore() as place:
        assert (place.port, [path for path in left if path.exists()]) == (PLACE.port, [])


@pytest.mark.parametrize("stage", ["written", "started", "ready"])
def test_a_failed_restore_is_undone_unless_the_cluster_was_ready(clusters, stage):
    def start():
        with clusters.restore():
            if stage != "written":
                clusters.new.log("x").touch()
            if stage == "ready":
                clusters.new.restoring.unlink()
            raise KeyboardInterrupt

    clusters.save()
    with pytest.raises(KeyboardInterrupt):
        start()
    assert clusters.new.exists() == clusters.new.pki.exists() == (stage == "ready")
    link = clusters.path.parent / "home/local"
    assert clusters.new.log("x").exists() == link.is_symlink() == (stage != "written")


def test_a_backup_that_could_not_be_restored_leaves_the_previous_one(clusters, monkeypatch):
    def refused():
        with pytest.raises(saving.CannotSave):
            clusters.save()
        assert (clusters.path.read_bytes(), [*clusters.path.parent.glob(".*")]) == (before, [])

    clusters.save()
    before = clusters.path.read_bytes()
    with lock.take(clusters.old.operation_lock):
        refused()
    for name, data in pki().items():
        (clusters.old.pki / name).write_text("damaged")
        refused()
        (clusters.old.pki / name).write_bytes(data)
    with monkeypatch.context() as patch:
        patch.setattr(objects, "encode", lambda items, real=objects.encode: real(items[:-1]))
        refused()
    for value in (b"{", b"[]", b'{"metadata":1}', b'{"metadata":{}}', b'{"metadata":{},"spec":1}'):
        clusters.items[2] = Item(VOLUME, value, 1)
        refused()
    del clusters.items[2]
    for text in (encryption(b"b"), "nonsense"):
        clusters.keys.write_text(text)
        refused()
    clusters.keys.unlink()
    refused()


def test_a_backup_replaces_only_a_backup_that_nobody_is_writing(clusters):
    partial = clusters.path.with_name(".backup.partial")
    for path in (clusters.path, partial):
        path.write_text("the user's")
        with pytest.raises(saving.CannotSave):
            clusters.save()
        assert path.read_text() == "the user's"
        path.unlink()

    def is_locked(_):
        with partial.open() as file, pytest.raises(BlockingIOError):
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)

    clusters.save(step=is_locked)
    shutil.copy(clusters.path, partial)
    with partial.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        with pytest.raises(saving.CannotSave):
            clusters.save()
    clusters.save()
    assert not partial.exists()


def test_the_saved_keys_are_those_in_use_that_decrypt_the_objects(clusters):
    for number, letter in enumerate([b"a", b"b"], 1):
        clusters.keys.write_text(encryption(letter))
        with config_files.recording(clusters.old, clusters.spec, Component("apiserver", number)):
            pass
        os.utime(clusters.old.config_in_use(f"apiserver-{number}"), (number, number))
        assert len(clusters.save().notes) == number - 1
        clusters.keys.unlink()
        assert len(clusters.save().notes) == 1


def test_missing_files_bad_extents_and_a_full_disk_are_noticed_before_restoring(clusters):
    def rewritten(extents, without="?"):
        file = io.BytesIO()
        with clusters.path.open("rb") as source, archive.open_writer(file) as writer:
            for old, content in archive.entries(source):
                if not old.name.startswith(without):
                    writer.add(old, content)
            holes = entry("volumes/f", size=len(extents), pax_headers={archive.SPARSE_SIZE: "9"})
            writer.add(holes, io.BytesIO(extents))
        return file

    clusters.save(volumes=True)
    good = sparse.EXTENT.pack(7, 2) + b"ab"
    read_contents(rewritten(good), 100_000)
    bad = [
        rewritten(extents) for extents in (good[:-1], good[:3], sparse.EXTENT.pack(7, 3) + b"abc")
    ]
    for file in (
        *bad,
        rewritten(good, "config"),
        rewritten(good, "objects"),
        rewritten(good * 5000),
    ):
        with pytest.raises(BadBackup):
            read_contents(file, 100_000)
