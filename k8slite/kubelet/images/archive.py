"""Reads image archives: OCI layouts (directory or tar) and `docker save` archives.

An `Archive` lists images with configuration and layers, and opens each blob as a stream whose
digest is verified at the end. Archives are untrusted: paths that lead outside, wrong digests and
invalid structures raise BadArchive with a description.
"""

from __future__ import annotations

import hashlib
import io
import math
import platform
import re
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path, PurePosixPath
from typing import IO, Any

import attrs
import orjson

from k8slite.kubelet.images.compression import (
    MAGIC_BYTES,
    Damaged,
    Reader,
    compression_of,
    decompressed,
)
from k8slite.kubelet.images.reference import TAG

JSON_MAX = 16 * 1024 * 1024
CHUNK_BYTES = 1 << 20
INDEXES_MAX = 8
"""The maximum depth of nested image indexes."""
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}
VARIANTS = {"amd64": ("", "v1"), "arm64": ("", "v8", "8", "v8.0"), "arm": ("v7", "", "v6", "v5")}
"""The variants that every such host can run, best first. As in containerd, amd64/v3 is not one."""
IMAGE_NAME, REF_NAME = "io.containerd.image.name", "org.opencontainers.image.ref.name"
HEX = re.compile(r"[0-9a-f]{64}")
MALFORMED = (KeyError, TypeError, AttributeError, IndexError)
"""What a JSON document of another shape raises."""


class BadArchive(Exception):
    """Raised when a file is not a valid image archive. The message is shown to users."""


@attrs.frozen
class LayerSource:
    """A layer: its location, the digest of its file ("" if unknown), and its diff ID."""

    path: str
    digest: str
    diff_id: str
    media_type: str = ""


@attrs.frozen
class ImageSource:
    """An image of an archive.

    `config` is the parsed configuration. `id` is its digest. `digests` holds those of the indexes
    and manifests that lead to the image; `digest` is one of them. `tags` holds tags without a
    repository, by which an OCI layout may tell its images apart.
    """

    id: str
    digest: str
    names: tuple[str, ...]
    config: dict[str, Any]
    layers: tuple[LayerSource, ...]
    digests: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()

    @property
    def architecture(self) -> str:
        return str(self.config.get("architecture") or architecture())


class Archive:
    """A directory or tar file with images. Created by `open_archive`."""

    def __init__(self, path: Path, tar: tarfile.TarFile | None) -> None:
        self._path = path
        self._tar = tar
        self._members: dict[str, tarfile.TarInfo] = {}
        if tar is not None:
            for member in tar:
                name = str(PurePosixPath(member.name))
                self._members[name.removeprefix("./")] = member

    def has(self, name: str) -> bool:
        if self._tar is not None:
            return name in self._members
        return (self._path / name).is_file()

    def open(self, name: str) -> IO[bytes]:
        """Open a file of the archive. Raises BadArchive if it is missing or outside."""
        if name.startswith("/") or ".." in PurePosixPath(name).parts:
            raise BadArchive(f"{self._path}: {name!r} points outside the archive")
        if self._tar is None:
            inner = (self._path / name).resolve()
            if not inner.is_relative_to(self._path.resolve()) or not inner.is_file():
                raise BadArchive(f"{self._path}: no file {name!r}")
            return inner.open("rb")
        member = self._members.get(name)
        if member is not None and (member.issym() or member.islnk()):
            # Old versions of `docker save` store duplicate layers as links.
            base = PurePosixPath(name).parent if member.issym() else PurePosixPath()
            target = _normal(base / member.linkname)
            member = self._members.get(target)
        if member is None or not member.isreg():
            raise BadArchive(f"{self._path}: no file {name!r}")
        stream = self._tar.extractfile(member)
        assert stream is not None, "regular members have content"
        return stream

    def json(self, name: str, digest: str = "") -> Any:
        with self.open(name) as stream:
            data = stream.read(JSON_MAX + 1)
        if len(data) > JSON_MAX:
            raise BadArchive(f"{self._path}: {name} is larger than {JSON_MAX} bytes")
        if digest:
            check_digest(f"{self._path}: {name}", hashlib.sha256(data).hexdigest(), digest)
        try:
            return orjson.loads(data)
        except orjson.JSONDecodeError as error:
            raise BadArchive(f"{self._path}: {name} is not JSON: {error}") from None

    def images(self) -> list[ImageSource]:
        """Return each image once, choosing this host's variant of a multi-platform image."""
        try:
            found = self._all_images()
            linux = [image for image in found if (image.config.get("os") or "linux") == "linux"]
        except MALFORMED as error:
            raise BadArchive(f"{self._path}: malformed manifest: {error!r}") from None
        if not linux:
            raise BadArchive(f"{self._path}: no image for linux/{architecture()}")
        return _distinct(linux)

    def image_of(self, digest: str) -> ImageSource:
        """Return the image of the manifest or index with this digest among the archive's blobs."""
        try:
            image = self._choose([{"digest": digest}], ())
        except MALFORMED as error:
            raise BadArchive(f"{self._path}: malformed manifest: {error!r}") from None
        if image is None:
            raise BadArchive(f"{digest} is no image for linux/{architecture()}")
        return image

    def _all_images(self) -> list[ImageSource]:
        if self.has("manifest.json"):
            found = [self._docker_image(entry) for entry in self.json("manifest.json")]
            # Current versions of Docker write an index as well, and only that has the digests.
            with suppress(BadArchive, *MALFORMED):
                listed = {image.id for image in found}
                indexed = [image for image in self._oci_images() if image.id in listed]
                found += [attrs.evolve(image, names=(), tags=()) for image in indexed]
            return found
        if self.has("index.json"):
            return self._oci_images()
        raise BadArchive(
            f"{self._path}: neither manifest.json (docker save) nor index.json (OCI layout); "
            "`k8slite image build-rootfs` makes an image of a root file system"
        )

    def _docker_image(self, entry: dict[str, Any]) -> ImageSource:
        path = entry["Config"]
        stem = PurePosixPath(path).name.removesuffix(".json")
        with self.open(path) as stream:
            hexdigest = hashlib.sha256(stream.read(JSON_MAX)).hexdigest()
        if HEX.fullmatch(stem):
            check_digest(f"{self._path}: {path}", hexdigest, f"sha256:{stem}")
        config = self.json(path)
        diff_ids = config["rootfs"]["diff_ids"]
        self._same_length(entry["Layers"], diff_ids)
        return ImageSource(
            id=f"sha256:{hexdigest}",
            digest="",
            names=tuple(str(name) for name in entry.get("RepoTags") or ()),
            config=config,
            layers=tuple(
                LayerSource(str(path), "", diff_id)
                for path, diff_id in zip(entry["Layers"], diff_ids, strict=True)
            ),
        )

    def _oci_images(self) -> list[ImageSource]:
        """Return the images of `index.json`.

        Entries with the same name are platforms of one image.
        """
        groups: dict[tuple[str, str], list[dict[str, Any]]] = {}
        for entry in self.json("index.json")["manifests"]:
            name, tag = _name_and_tag(entry.get("annotations") or {})
            alone = "" if name or tag or entry.get("platform") else entry["digest"]
            groups.setdefault((name or tag, alone), []).append(entry)
        found = []
        for entries in groups.values():
            name, tag = _name_and_tag(entries[0].get("annotations") or {})
            if (image := self._choose(entries, ())) is not None:
                names, tags = (name,) if name else (), (tag,) if tag else ()
                found.append(attrs.evolve(image, names=names, tags=tags))
        return found

    def _choose(self, entries: list[dict[str, Any]], above: tuple[str, ...]) -> ImageSource | None:
        """Return the image among an index's entries that suits this host best.

        `above` gives the digests of the indexes that lead here.
        """
        if len(above) > INDEXES_MAX:
            raise BadArchive(f"{self._path}: indexes are nested more than {INDEXES_MAX} deep")
        entries = [e for e in entries if (e.get("platform") or {}).get("os", "linux") == "linux"]
        # An exported index lists all platforms, also those that were never pulled.
        present = [entry for entry in entries if self.has(blob_path(entry["digest"]))]
        foreign = None
        for entry in sorted(present or entries, key=_preference):
            document = self.json(blob_path(entry["digest"]), entry["digest"])
            digests = (*above, entry["digest"])
            if "manifests" in document:
                image = self._choose(document["manifests"], digests)
            else:
                image = self._oci_image(document, digests)
            if image is not None and image.architecture == architecture():
                return image
            foreign = foreign or image
        return foreign

    def _oci_image(self, manifest: dict[str, Any], digests: tuple[str, ...]) -> ImageSource | None:
        """Read the image of an OCI manifest. Returns None for other artifacts, like signatures."""
        kind = manifest["config"].get("mediaType") or "image"
        if "image" not in kind or manifest.get("artifactType"):
            return None
        config_digest = manifest["config"]["digest"]
        config = self.json(blob_path(config_digest), config_digest)
        diff_ids = config["rootfs"]["diff_ids"]
        self._same_length(manifest["layers"], diff_ids)
        return ImageSource(
            id=config_digest,
            digest=digests[-1],
            digests=digests,
            names=(),
            config=config,
            layers=tuple(
                LayerSource(
                    blob_path(layer["digest"]), layer["digest"], diff_id, layer.get("mediaType", "")
                )
                for layer, diff_id in zip(manifest["layers"], diff_ids, strict=True)
            ),
        )

    def _same_length(self, layers: list[Any], diff_ids: list[str]) -> None:
        if len(layers) != len(diff_ids):
            raise BadArchive(
                f"{self._path}: {len(layers)} layers, but the configuration lists {len(diff_ids)}"
            )
        for diff_id in diff_ids:
            blob_path(diff_id)

    @contextmanager
    def open_layer(self, layer: LayerSource) -> Iterator[HashingReader]:
        """Open the layer's uncompressed tar.

        When the block ends without an error, everything has been read and the digests match.
        Otherwise BadArchive is raised, and the caller must discard the unpacked files.
        """
        where = f"{self._path}: layer {layer.path}"
        try:
            with self.open(layer.path) as raw:
                outer = HashingReader(raw)
                inner = HashingReader(decompressed(outer))
                yield inner
                for stream in (inner, outer):
                    while stream.read(CHUNK_BYTES):
                        pass
        except (tarfile.TarError, Damaged) as error:
            raise BadArchive(f"{where} is damaged: {error}") from None
        if layer.digest:
            check_digest(where, outer.hexdigest(), layer.digest)
        check_digest(where, inner.hexdigest(), layer.diff_id)


class HashingReader(io.RawIOBase):
    """A reader that computes the SHA-256 digest of the data read."""

    def __init__(self, stream: Reader) -> None:
        self._stream = stream
        self._hash = hashlib.sha256()

    def readable(self) -> bool:
        return True

    def read(self, size: int | None = -1) -> bytes:
        data = self._stream.read(-1 if size is None else size)
        self._hash.update(data)
        return data

    def hexdigest(self) -> str:
        return self._hash.hexdigest()


def _name_and_tag(annotations: dict[str, str]) -> tuple[str, str]:
    """Return the image's name, or else its tag. The standard annotation may hold either."""
    name = str(annotations.get(IMAGE_NAME, ""))
    reference = str(annotations.get(REF_NAME, ""))
    if name or not TAG.fullmatch(reference):
        return name or reference, ""
    return "", reference


def _preference(entry: dict[str, Any]) -> tuple[float, str]:
    """Sort key: what fits this host first, then the least demanding variant."""
    return platform_rank(entry), str((entry.get("platform") or {}).get("variant", ""))


def _distinct(images: list[ImageSource]) -> list[ImageSource]:
    """Return one entry for each image, with all its names and digests."""
    found: dict[str, ImageSource] = {}
    for image in images:
        first = found.get(image.id, image)
        found[image.id] = attrs.evolve(
            first,
            digest=first.digest or image.digest,
            names=tuple(dict.fromkeys(first.names + image.names)),
            digests=tuple(dict.fromkeys(first.digests + image.digests)),
            tags=tuple(dict.fromkeys(first.tags + image.tags)),
        )
    return list(found.values())


def _normal(path: PurePosixPath) -> str:
    parts: list[str] = []
    for part in path.parts:
        if part == ".." and parts:
            parts.pop()
        elif part not in ("..", "/", "."):
            parts.append(part)
    return "/".join(parts)


def architecture() -> str:
    """Return the host's architecture, as named in images."""
    machine = platform.machine()
    return ARCHITECTURES.get(machine, machine)


def is_for_us(entry: dict[str, Any]) -> bool:
    """Return whether a manifest in an index is for this host; manifests without a platform are for
    all hosts.
    """
    return platform_rank(entry) < math.inf


def platform_rank(entry: dict[str, Any]) -> float:
    """Return how well a manifest in an index fits this host: 0 is best, and inf is not at all."""
    where = entry.get("platform") or {}
    own = architecture()
    variants = VARIANTS.get(own, ("",))
    named = where.get("architecture")
    variant = where.get("variant") or ""
    if (where.get("os") or "linux") != "linux":
        return math.inf
    if not named:
        return len(variants)
    fits = ARCHITECTURES.get(named, named) == own and variant in variants
    return variants.index(variant) if fits else math.inf


def blob_path(digest: str) -> str:
    """Return the path of a blob in an OCI layout.

    Raises BadArchive unless it is a SHA-256 digest.
    """
    algorithm, _, value = digest.partition(":")
    if algorithm != "sha256" or not HEX.fullmatch(value):
        raise BadArchive(f"{digest!r} is not a sha256 digest")
    return f"blobs/sha256/{value}"


def check_digest(where: str, hexdigest: str, expected: str) -> None:
    if f"sha256:{hexdigest}" != expected:
        raise BadArchive(f"{where} is damaged: it has digest sha256:{hexdigest}, not {expected}")


@contextmanager
def open_archive(source: str | Path | IO[bytes], spool: Path | None = None) -> Iterator[Archive]:
    """Open a directory, a file or a stream as an image archive. Raises OSError or BadArchive.

    The files of a tar are read in any order. So one that is compressed or comes from a pipe is
    first copied to a nameless file in the directory `spool`.
    """
    with ExitStack() as stack:
        if isinstance(source, str | Path):
            path = Path(source)
            if path.is_dir():
                yield Archive(path, None)
                return
            file: IO[bytes] = stack.enter_context(path.open("rb"))
        else:
            path = Path("-")
            file = source
        try:
            if not _is_plain_file(file):
                copy = stack.enter_context(tempfile.TemporaryFile(dir=spool))
                _copy_tar(decompressed(file), copy)
                file = copy
            if not file.read(1):
                raise BadArchive(f"{path}: it is empty")
            file.seek(0)
            try:
                tar = stack.enter_context(tarfile.open(fileobj=file, mode="r:"))
            except tarfile.TarError:
                raise BadArchive(
                    f"{path}: neither a directory nor a tar file (plain, gzip, zstd, xz or bzip2)"
                ) from None
            yield Archive(path, tar)
        except (tarfile.TarError, Damaged) as error:
            raise BadArchive(f"{path}: it is damaged or incomplete: {error}") from None


def _is_plain_file(file: IO[bytes]) -> bool:
    """Return whether the file is seekable, at its beginning, and not compressed."""
    if not file.seekable() or file.tell():
        return False
    head = file.read(MAGIC_BYTES)
    file.seek(0)
    return not compression_of(head)


def _copy_tar(stream: Reader, copy: IO[bytes]) -> None:
    """Copy the stream and rewind the copy. Stops early if it is no tar, as it may never end."""
    head = stream.read(tarfile.BLOCKSIZE)
    copy.write(head)
    with suppress(tarfile.HeaderError):
        tarfile.TarInfo.frombuf(head, "utf-8", "surrogateescape")
        shutil.copyfileobj(stream, copy, CHUNK_BYTES)
    copy.seek(0)
