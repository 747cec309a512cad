"""Exports an image of the store as a `docker save` archive, for runtimes with their own image
store.

The layers' tars are created again, deterministically. They may differ from the original ones, so
the image gets another ID; its names are the same.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import tarfile
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Any

import attrs

from k8slite.kubelet.images.archive import architecture
from k8slite.kubelet.images.config import ImageConfig
from k8slite.kubelet.images.layers import OPAQUE, WHITEOUT, XATTR
from k8slite.kubelet.images.store import StoredImage
from k8slite.kubelet.images.tree import attributes_of, is_opaque, is_whiteout


def write_archive(image: StoredImage, names: Sequence[str], path: Path) -> None:
    """Write the archive. `names` gives the image's names in it. Raises OSError."""
    with tarfile.open(path, "w") as archive, tempfile.TemporaryDirectory(dir=path.parent) as work:
        digests: list[str] = []
        for layer in image.layers:
            file = Path(work, "layer.tar")
            digest = _write_layer(layer, file)
            if digest not in digests:  # an image may contain the same layer twice
                archive.add(file, f"{digest}.tar")
            digests.append(digest)
        diff_ids = [f"sha256:{digest}" for digest in digests]
        config = json.dumps(_config(image.config, diff_ids), sort_keys=True).encode()
        config_name = f"{hashlib.sha256(config).hexdigest()}.json"
        _add(archive, config_name, config)
        layers = [f"{digest}.tar" for digest in digests]
        manifest = {"Config": config_name, "RepoTags": list(names), "Layers": layers}
        _add(archive, "manifest.json", json.dumps([manifest]).encode())


def _config(config: ImageConfig, diff_ids: list[str]) -> dict[str, Any]:
    return {
        "architecture": architecture(),
        "os": "linux",
        "config": {key: value for key, value in config.document().items() if value},
        "rootfs": {"type": "layers", "diff_ids": diff_ids},
    }


def _add(archive: tarfile.TarFile, name: str, data: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(data)
    archive.addfile(member, io.BytesIO(data))


@attrs.define
class _Digesting:
    """A file that computes the digest of what is written to it."""

    file: IO[bytes]
    digest: Any = attrs.field(factory=hashlib.sha256)

    def write(self, data: bytes) -> int:
        self.digest.update(data)
        return self.file.write(data)


def _write_layer(layer: Path, path: Path) -> str:
    """Write a layer's directory as a tar, and return its digest."""
    with path.open("wb") as file:
        out = _Digesting(file)
        with tarfile.open(fileobj=out, mode="w|", format=tarfile.PAX_FORMAT) as tar:  # type: ignore[call-overload]
            links: dict[int, str] = {}
            for source, name in _walk(layer, ""):
                _add_entry(tar, source, name, links)
    found: str = out.digest.hexdigest()
    return found


def _walk(directory: Path, prefix: str) -> Iterator[tuple[Path, str]]:
    for name in sorted(os.listdir(directory)):
        path = directory / name
        yield path, f"{prefix}{name}"
        if path.is_dir() and not path.is_symlink():
            yield from _walk(path, f"{prefix}{name}/")


def _add_entry(tar: tarfile.TarFile, source: Path, name: str, links: dict[int, str]) -> None:
    info = source.lstat()
    if is_whiteout(info):
        parent, _, last = name.rpartition("/")
        tar.addfile(tarfile.TarInfo(f"{parent}/{WHITEOUT}{last}" if parent else WHITEOUT + last))
        return
    member = tar.gettarinfo(source, name)
    member.uname = member.gname = ""
    member.mtime = int(info.st_mtime)
    if member.isreg() or member.islnk():  # tarfile identifies hard links by their original names
        first = links.setdefault(info.st_ino, name)
        member.type = tarfile.REGTYPE if first == name else tarfile.LNKTYPE
        member.linkname = "" if first == name else first
        member.size = info.st_size if first == name else 0
    member.pax_headers = {
        XATTR + key: value.decode("utf-8", "surrogateescape")
        for key, value in attributes_of(source).items()
    }
    if member.isreg():
        with source.open("rb") as content:
            tar.addfile(member, content)
        return
    tar.addfile(member)
    if member.isdir() and is_opaque(source):
        tar.addfile(tarfile.TarInfo(f"{name}/{OPAQUE}"))
