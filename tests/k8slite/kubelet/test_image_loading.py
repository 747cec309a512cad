"""Loading images: streams, compression, names, digests, platforms, and stores of format 1."""

from __future__ import annotations

import bz2
import gzip
import io
import json
import lzma
import subprocess
import tarfile
from pathlib import Path

import pytest
import zstandard

from k8slite.cli.command import parser
from k8slite.kubelet.images.archive import BadArchive, architecture
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.images.tree import root_of
from k8slite.kubelet.runtime.interface import Identity, Security
from k8slite.kubelet.runtime.local.oci.users import identity_of
from tests.k8slite.kubelet import archives
from tests.k8slite.kubelet.archives import (
    digest,
    directory,
    docker_archive,
    member,
    oci_files,
    tar,
    tar_files,
    write_files,
)

LAYER = tar(member("hello", b"world"))
PACKERS = {
    "plain": bytes,
    "gzip": gzip.compress,
    "xz": lzma.compress,
    "bzip2": bz2.compress,
    "zstd": zstandard.compress,
    "zstd in frames": lambda data: (
        b"\x50\x2a\x4d\x18\0\0\0\0" + zstandard.compress(data[:9]) + zstandard.compress(data[9:])
    ),
}


@pytest.fixture
def store(tmp_path: Path) -> ImageStore:
    return ImageStore(tmp_path / "store")


def layout(*images: dict[str, bytes]) -> dict[str, bytes]:
    """One OCI layout with the images of several."""
    entries = [entry for files in images for entry in json.loads(files["index.json"])["manifests"]]
    blobs = {name: data for files in images for name, data in files.items()}
    return {**blobs, "index.json": json.dumps({"manifests": entries}).encode()}


@pytest.mark.parametrize("packer", PACKERS)
def test_compressed_archives_and_layers_from_a_pipe(packer, store, tmp_path) -> None:
    path = tar_files(tmp_path / "a", oci_files([LAYER], packer=PACKERS[packer]))
    packed = PACKERS[packer](path.read_bytes())
    path.write_bytes(packed)
    with subprocess.Popen(["cat", path], stdout=subprocess.PIPE) as cat:
        (image,) = store.load(cat.stdout)
    assert (image.names, image.size_bytes) == (("example.com/app:1",), 5)
    assert store.load(path) == [image]
    with pytest.raises(BadArchive):
        store.load(io.BytesIO(packed[: len(packed) // 4]))
    assert list(store.temporary.iterdir()) == []


def test_an_endless_stream_is_refused(store) -> None:
    with subprocess.Popen(["yes"], stdout=subprocess.PIPE) as yes:
        with pytest.raises(BadArchive, match="nor a tar file"):
            store.load(yes.stdout)
        yes.kill()


@pytest.mark.parametrize("tag", ["latest", "v1.2", "1.0-RC1"])
def test_a_bare_tag_is_no_name(tag, store, tmp_path) -> None:
    path = tar_files(tmp_path / "a", oci_files([LAYER], tag))
    with pytest.raises(BadArchive, match=f"--as NAME:{tag}"):
        store.load(path)
    assert store.load(path, name="a.io/mine:1")[0].names == ("a.io/mine:1",)


def test_a_given_name_wins_and_selects(store, tmp_path) -> None:
    path = docker_archive(tmp_path / "a", [LAYER], "theirs:1")
    assert store.load(path, name="a.io/mine:1")[0].names == ("a.io/mine:1",)
    path = tar_files(tmp_path / "b", layout(*(oci_files([LAYER], t, Cmd=[t]) for t in "ab")))
    assert [image.config.command for image in store.load(path, name="mine:b")] == [("b",)]
    with pytest.raises(BadArchive, match=r"2 images \(a, b\)"):
        store.load(path, name="mine:c")


def test_an_image_is_found_by_every_digest(store, tmp_path) -> None:
    """An index whose other platform was not exported, and the same image compressed otherwise."""
    first, second = oci_files([LAYER]), oci_files([LAYER], compress=False)
    (entry,), (other,) = (json.loads(each["index.json"])["manifests"] for each in (first, second))
    absent = {"digest": digest(b""), "platform": {"os": "linux", "architecture": "s390x"}}
    index = json.dumps({"manifests": [absent, entry]}).encode()
    first[f"blobs/sha256/{digest(index)[7:]}"] = index
    first["index.json"] = json.dumps({"manifests": [{**entry, "digest": digest(index)}]}).encode()
    store.load(write_files(tmp_path / "a", first))
    (image,) = store.load(write_files(tmp_path / "b", second))
    for each in (digest(index), entry["digest"], other["digest"]):
        assert store.resolve(f"example.com/app@{each}") == image


def test_a_foreign_architecture_gets_a_warning(store, tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.setattr("k8slite.cli.images.open_store", lambda arguments: store)
    for name, warns in ((architecture(), False), ("s390x", True)):
        monkeypatch.setitem(archives.ARCHITECTURE, "architecture", name)
        data = tar_files(tmp_path / "a", oci_files([LAYER])).read_bytes()
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))
        arguments = parser("image").parse_args(["image", "load", "-"])
        assert arguments.run(arguments) == 0
        out, err = capsys.readouterr()
        assert (out, "is for linux/" in err) == ("loaded example.com/app:1\n", warns)


@pytest.mark.root
def test_a_store_of_format_1_opens_whole(tmp_path) -> None:
    """Version 0.1.0 wrote the store, from the archive that is made again below."""
    fixture = Path(__file__).parent / "data/image-store-format-1.tar.gz"
    subprocess.run(["tar", "-C", tmp_path, "-xzf", fixture], check=True)
    store = ImageStore(tmp_path / "store")
    old, pulled = store.images()
    assert old.names == ("docker.io/library/app:1", "docker.io/library/app:2")
    assert store.by_digest("sha256:" + "1" * 64) == pulled
    assert store.is_whole(old)
    root = root_of(old.layers)
    assert (len(old.layers), len(root.paths)) == (4, 3)  # overlayfs gets the repeated layer once
    assert (root.find("etc/gone"), root.find("new").info.st_size) == (None, 3)
    assert identity_of(Security(), old.config.user, old.layers) == Identity(7, 8)

    base = tar(directory("etc"), member("etc/passwd", b"web:x:7:8::/:\n"), member("etc/gone"))
    layers = [
        base,
        bytes(tarfile.BLOCKSIZE * 2),
        tar(member("etc/.wh.gone"), member("new", b"new")),
    ]
    config = {"User": "web", "Volumes": {"/data": {}}}
    (new,) = store.load(docker_archive(tmp_path / "a", [*layers, layers[1]], "app:1", **config))
    assert (new.id, new.names, new.config.volumes) == (old.id, old.names, ("/data",))
    assert store.remove(pulled.id)
    assert store.is_whole(old)  # its containers may still run
    assert store.remove(new.id)
    assert [path.name for path in (store.directory / "layers").rglob("*")] == ["chains"]
