"""The image store: images pulled from registries, loaded from archives, and the built-in one.

Owns a directory that is shared by all kubelets of a cluster on this host:

    images/HEX.json       one image: names, digests, configuration, layers (lowest first)
    layers/chains/HEX/    one unpacked layer, named by its chain ID
    layers/HEX/           one unpacked layer of an image in format 1, named by its diff ID
    temporary/            incomplete files, renamed into place when complete
    locks/                locks for pulls
    used/NODE.json        the images that a node's containers use, and when they last did

Every change is an atomic rename, so several processes can read and load concurrently. Unpacked
layers are never modified: containers write to an overlay. How a layer unpacks depends on the layers
below it, so its name is the chain ID, which covers those too. Only the owner can enter `chains`, as
images contain setuid programs and devices.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import itertools
import json
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import IO, Any, Final

import attrs

from k8slite.kubelet.images.archive import Archive, ImageSource, LayerSource, open_archive
from k8slite.kubelet.images.builtin import BuiltinLayer, make_base, make_builtin
from k8slite.kubelet.images.config import ImageConfig, config_of
from k8slite.kubelet.images.layers import measure_layer, unpack_layer
from k8slite.kubelet.images.merge import link_directory
from k8slite.kubelet.images.naming import name_images
from k8slite.kubelet.images.reference import Reference, parse_reference

FORMAT: Final = 2
"""The version of the files in `images`. Those without one have format 1."""
BUILTIN = "docker.io/library/busybox"
PAUSE = ("sh", "-c", "trap exit TERM INT; sleep infinity & wait")
BUILTINS: Final[Mapping[str, tuple[str, ...]]] = {
    BUILTIN: ("sh",),
    "registry.k8s.io/busybox": ("sh",),
    "registry.k8s.io/e2e-test-images/busybox": ("sh",),
    "gcr.io/google-containers/busybox": ("sh",),
    "public.ecr.aws/docker/library/busybox": ("sh",),
    "registry.k8s.io/pause": PAUSE,
    "registry.k8s.io/e2e-test-images/pause": PAUSE,
}
"""The built-in images' default commands, by repository. Kubernetes' documentation uses these."""
ABANDONED_SECONDS = 24 * 3600.0
UNTAKEN = "k8slite-builtin"  # a tag that is never loaded


Report = Callable[[int, int], None]
"""Called with a layer's number, from 1, and the number of layers, before it is unpacked."""


@attrs.frozen
class StoredImage:
    """An unpacked image in the local image store.

    `layers` holds directories, lowest first. `programs` is prepended to PATH for processes that run
    without the image's root (built-in image only). `pulled` says whether it came from a registry,
    where it has `digest`. `digests` holds those of all indexes and manifests that led to it.
    `architecture` is "" if unknown.
    """

    id: str
    digest: str
    names: tuple[str, ...]
    size_bytes: int
    config: ImageConfig
    layers: tuple[Path, ...]
    programs: str = ""
    pulled: bool = False
    digests: tuple[str, ...] = ()
    architecture: str = ""
    former_layers: tuple[Path, ...] = ()
    """Its layers in format 1, if it was loaded again since. Containers may still use them."""

    def reference_of(self, name: str) -> str:
        """Return the name for container statuses: with digest if it was pulled, else the image's
        ID.
        """
        if not self.pulled:
            return self.id
        reference = parse_reference(name)
        digest = reference.digest if reference.digest in self.digests else self.digest
        return f"{reference.repository}@{digest}"

    def is_meant_by(self, reference: str) -> bool:
        """Return whether `reference_of` may have returned this, now or under an earlier digest."""
        return reference.rpartition("@")[2] in (self.id, *self.digests)


def chain_ids(diff_ids: Iterable[str]) -> list[str]:
    """Return each layer's chain ID, which identifies it together with all layers below it."""

    def chain(below: str, diff_id: str) -> str:
        return "sha256:" + hashlib.sha256(f"{below} {diff_id}".encode()).hexdigest()

    return list(itertools.accumulate(diff_ids, chain))


class ImageStore:
    """Stores unpacked images on disk. All methods block, so run `load` in a thread."""

    def __init__(self, directory: str | Path) -> None:
        self.directory = Path(directory).absolute()
        self._images = self.directory / "images"
        self._layers = self.directory / "layers"
        self._chains = self._layers / "chains"
        self.temporary = self.directory / "temporary"
        self.locks = self.directory / "locks"
        for path in (self.directory, self._images, self._layers, self.temporary, self.locks):
            with contextlib.suppress(FileExistsError):
                path.mkdir(parents=True)
                path.chmod(0o755)
        self._chains.mkdir(mode=0o700, exist_ok=True)
        self._root = os.geteuid() == 0
        self._cache: tuple[list[tuple[str, int, int]], list[StoredImage]] | None = None
        self._builtin: dict[Callable[..., BuiltinLayer], BuiltinLayer] = {}

    # ------------------------------------------------------------ reading

    def images(self) -> list[StoredImage]:
        """Return the loaded images, by name."""
        # Files are replaced by rename, so inode and mtime together detect a change.
        stamp = []
        for path in sorted(self._images.glob("*.json")):
            with contextlib.suppress(FileNotFoundError):  # removed meanwhile
                info = path.stat()
                stamp.append((path.name, info.st_ino, info.st_mtime_ns))
        if self._cache is None or self._cache[0] != stamp:
            found = [self._read(self._images / name) for name, _, _ in stamp]
            images = [image for image in found if image is not None]
            self._cache = (stamp, sorted(images, key=lambda image: (image.names, image.id)))
        return list(self._cache[1])

    def _read(self, path: Path) -> StoredImage | None:
        try:
            stored = json.loads(path.read_text())
        except FileNotFoundError:
            return None  # removed meanwhile
        if stored.get("format", 1) > FORMAT:
            raise OSError(f"{path} was written by a newer version of k8slite; use that version")
        return StoredImage(
            id=stored["id"],
            digest=stored["digest"],
            names=tuple(stored["names"]),
            size_bytes=stored["size_bytes"],
            config=config_of({"config": stored["config"]}),
            layers=tuple(self._layers / name for name in stored["layers"]),
            pulled=stored.get("pulled", False),
            digests=_union([stored["digest"]], stored.get("digests", ())),
            architecture=stored.get("architecture", ""),
            former_layers=tuple(self._layers / name for name in stored.get("former_layers", ())),
        )

    def resolve(self, text: str) -> StoredImage | None:
        """Find an image by name, digest or ID. Raises InvalidReference."""
        images = self.images()
        for image in images:
            if text in (image.id, image.id.removeprefix("sha256:"), *image.digests):
                return image
        reference = parse_reference(text)
        for image in images:
            if str(reference) in image.names:
                return image
            if reference.digest in (image.id, *image.digests):
                return image
        if reference.repository in BUILTINS and not reference.digest:
            return self.builtin(reference)
        return None

    def by_digest(self, digest: str) -> StoredImage | None:
        """Return the pulled image that has this digest among its own, or None."""
        return next((i for i in self.images() if i.pulled and digest in i.digests), None)

    def missing_layers(self, diff_ids: Sequence[str]) -> list[int]:
        """Return the positions of the layers that `load` would read, of an image with
        these layers.
        """
        return [n for n, path in enumerate(self._directories(diff_ids)) if not path.is_dir()]

    def _directories(self, diff_ids: Iterable[str]) -> list[Path]:
        return [self._chains / each.removeprefix("sha256:")[:32] for each in chain_ids(diff_ids)]

    def is_whole(self, image: StoredImage) -> bool:
        """Return whether all its layers exist."""
        return all(layer.is_dir() for layer in image.layers)

    def here_since(self, image: StoredImage) -> float:
        """Return when the image was loaded, in wall-clock seconds, or 0.0 if it was removed."""
        try:
            return self._path(image.id).stat().st_mtime
        except FileNotFoundError:
            return 0.0

    def _path(self, image_id: str) -> Path:
        return self._images / f"{image_id.removeprefix('sha256:')}.json"

    def builtin(self, reference: Reference) -> StoredImage | None:
        """Return the image made from the host's busybox; it matches any tag of BUILTINS."""
        command = BUILTINS.get(reference.repository, BUILTINS[BUILTIN])
        make = make_base if reference.repository.endswith("/pause") else make_builtin
        if make not in self._builtin:
            self._builtin[make] = make(self._layers, self.temporary)
        layer = self._builtin[make]
        path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        return StoredImage(
            id=f"sha256:{layer.digest}",
            digest="",
            names=(str(reference),),
            size_bytes=layer.size_bytes,
            config=ImageConfig(command=command, env=(path,)),
            layers=(layer.path,) if layer.is_root else (),
            programs=str(layer.path / "bin"),
        )

    def builtin_programs(self) -> str:
        """Return the directory of the built-in image's programs, for processes without an image
        root.
        """
        found = self.resolve(f"{BUILTIN}:{UNTAKEN}")
        return "" if found is None else found.programs

    # ------------------------------------------------------------ writing

    def load(
        self,
        path: str | Path | IO[bytes],
        *,
        name: str = "",
        pulled: str = "",
        report: Report = lambda number, count: None,
    ) -> list[StoredImage]:
        """Load the images of an archive, which may be a stream.

        `name` replaces the archive's names (see `name_images`). `pulled` is the image's digest in
        its registry.

        Existing layers are not read. Raises OSError, BadArchive, InvalidReference; then no image is
        added or changed.
        """
        with open_archive(path, self.temporary) as archive:
            return self._load(archive, name_images(archive.images(), name), pulled, report)

    def load_manifest(self, directory: Path, digest: str, *, name: str, pulled: str) -> StoredImage:
        """Load the image whose manifest has this digest in `directory`/blobs/sha256."""
        with open_archive(directory) as archive:
            (image,) = self._load(archive, name_images([archive.image_of(digest)], name), pulled)
        return image

    def _load(
        self,
        archive: Archive,
        sources: Sequence[ImageSource],
        pulled: str,
        report: Report = lambda number, count: None,
    ) -> list[StoredImage]:
        configs = [config_of(source.config) for source in sources]
        loaded = []
        with _locked(self._layers, fcntl.LOCK_SH):  # no layer is removed meanwhile
            unpacked = self._unpack_all(archive, sources, report)
            for source, config, layers in zip(sources, configs, unpacked, strict=True):
                image = StoredImage(
                    id=source.id,
                    digest=pulled or source.digest,
                    names=source.names,
                    size_bytes=sum(map(size_of_layer, layers)),
                    config=config,
                    layers=layers,
                    pulled=bool(pulled),
                    digests=source.digests,
                    architecture=source.architecture,
                )
                loaded.append(self._record(image))
        return loaded

    def add_layer(self, diff_ids: Sequence[str], size: int, make: Callable[[Path], None]) -> None:
        """Add the last of these layers unless it exists, so that `load` need not read it.

        `make` creates a directory with its files, which have `size` bytes. Raises OSError.
        """
        self._add_directory(self._directories(diff_ids)[-1], size, make)

    def _add_directory(self, directory: Path, size: int, make: Callable[[Path], None]) -> None:
        if not directory.exists():
            with self._making() as temporary:
                make(temporary / "layer")
                (temporary / "size").write_text(str(size))
                (temporary / "size").replace(directory.with_suffix(".size"))
                self._place(temporary / "layer", directory)

    def link_images(self, source: ImageStore) -> None:
        """Add all images of another store, with hard links to their files. Raises OSError."""
        with _locked(source._layers, fcntl.LOCK_SH), _locked(self._layers, fcntl.LOCK_SH):
            for image in source.images():
                layers = [self._layers / path.relative_to(source._layers) for path in image.layers]
                for old, new in zip(image.layers, layers, strict=True):
                    self._add_directory(new, size_of_layer(old), partial(link_directory, old))
                self._record(attrs.evolve(image, layers=tuple(layers), former_layers=()))

    def add_name(self, image: StoredImage, reference: Reference, digest: str = "") -> StoredImage:
        """Add a name to an image, and the digest that the name has now; another image with that
        name loses it.
        """
        names = (str(reference),)
        return self._record(attrs.evolve(image, names=names, digest=digest or image.digest))

    def _unpack_all(
        self, archive: Archive, sources: Sequence[ImageSource], report: Report
    ) -> list[tuple[Path, ...]]:
        """Unpack the missing layers, and return the directories of each image's layers.

        The new layers are put in place only when all are complete, so a failure leaves none.
        """
        found = []
        made: dict[Path, Path] = {}
        with self._making() as temporary:
            for source in sources:
                directories = self._directories(layer.diff_id for layer in source.layers)
                for n, directory in enumerate(directories):
                    if directory not in made and not directory.exists():
                        report(n + 1, len(directories))
                        below = [made.get(each, each) for each in reversed(directories[:n])]
                        made[directory] = temporary / directory.name
                        self._unpack(archive, source.layers[n], made[directory], below)
                found.append(tuple(directories))
            for directory, content in made.items():
                content.with_suffix(".size").replace(directory.with_suffix(".size"))
                self._place(content, directory)
        return found

    def _unpack(
        self, archive: Archive, layer: LayerSource, directory: Path, below: Sequence[Path]
    ) -> None:
        directory.mkdir()
        directory.chmod(0o755)
        with archive.open_layer(layer) as stream:
            if self._root:
                os.chown(directory, 0, 0)
                size = unpack_layer(stream, directory, owners=True, below=below)
            else:  # without root there are no overlays, so layers are only verified
                size = measure_layer(stream)
        directory.with_suffix(".size").write_text(str(size))

    def _record(self, image: StoredImage) -> StoredImage:
        """Write an image's record, keeping the names and digests that it already has."""
        with _locked(self._images, fcntl.LOCK_EX):
            before = self._read(self._path(image.id)) or image
            former = {*before.former_layers, *before.layers} - {*image.layers}
            image = attrs.evolve(
                image,
                digest=image.digest or before.digest,
                names=_union(image.names, before.names),
                digests=_union([image.digest], image.digests, before.digests),
                former_layers=tuple(sorted(former)),
            )
            for other in self.images():  # a name refers only to the newest image
                if other.id != image.id and set(other.names) & set(image.names):
                    kept = tuple(name for name in other.names if name not in image.names)
                    self._write(attrs.evolve(other, names=kept))
            self._write(image)
        return image

    def _write(self, image: StoredImage) -> None:
        def relative(layers: Iterable[Path]) -> list[str]:
            return [str(layer.relative_to(self._layers)) for layer in layers]

        document: dict[str, Any] = {
            "format": FORMAT,
            "id": image.id,
            "digest": image.digest,
            "digests": image.digests,
            "names": image.names,
            "size_bytes": image.size_bytes,
            "architecture": image.architecture,
            "layers": relative(image.layers),
            "former_layers": relative(image.former_layers),
            "pulled": image.pulled,
            "config": image.config.document(),
        }
        with self._making() as temporary:
            (temporary / "image.json").write_text(json.dumps(document))
            os.replace(temporary / "image.json", self._path(image.id))
        self._cache = None

    def sweep(self, now: float) -> None:
        """Remove incomplete files of killed processes."""
        for entry in os.scandir(self.temporary):
            if now - entry.stat().st_mtime > ABANDONED_SECONDS:
                shutil.rmtree(entry.path, ignore_errors=True)

    @contextlib.contextmanager
    def _making(self) -> Iterator[Path]:
        path = Path(tempfile.mkdtemp(dir=self.temporary))
        try:
            yield path
        finally:
            shutil.rmtree(path, ignore_errors=True)

    def _place(self, made: Path, directory: Path) -> None:
        with contextlib.suppress(FileExistsError):  # already created by another process
            try:
                made.rename(directory)
            except OSError:
                if not directory.exists():
                    raise

    def remove(self, text: str) -> bool:
        """Remove a name, and with the last name the image with its unused layers.

        Call this only for images that no container uses (see `uses.py`).
        """
        with _locked(self._images, fcntl.LOCK_EX):
            image = next((i for i in self.images() if self.is_named(i, text)), None)
            if image is None:
                return False
            gone = text if text in (image.id, image.id[7:]) else str(parse_reference(text))
            kept = tuple(name for name in image.names if name != gone)
            if kept and gone in image.names:
                self._write(attrs.evolve(image, names=kept))
                return True
            self._path(image.id).unlink(missing_ok=True)
        self._remove_unused({*image.layers, *image.former_layers})
        return True

    def _remove_unused(self, layers: set[Path]) -> None:
        # Layers are moved away first, so that none is ever found half removed.
        with self._making() as trash, _locked(self._layers, fcntl.LOCK_EX):
            used = {each for i in self.images() for each in (*i.layers, *i.former_layers)}
            for number, layer in enumerate(layers - used):
                with contextlib.suppress(FileNotFoundError):
                    layer.rename(trash / str(number))
                layer.with_suffix(".size").unlink(missing_ok=True)

    def is_named(self, image: StoredImage, text: str) -> bool:
        """Return whether `text` is its ID or one of its names. Raises InvalidReference."""
        if text in (image.id, image.id.removeprefix("sha256:")):
            return True
        return str(parse_reference(text)) in image.names


def _union(*groups: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct non-empty strings, in order."""
    return tuple(dict.fromkeys(filter(None, itertools.chain(*groups))))


def size_of_layer(layer: Path) -> int:
    """Return the bytes in the files of a stored layer."""
    try:
        return int(layer.with_suffix(".size").read_text())
    except (FileNotFoundError, ValueError):
        return 0


@contextlib.contextmanager
def _locked(directory: Path, mode: int) -> Iterator[None]:
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(handle, mode)
        yield
    finally:
        os.close(handle)
