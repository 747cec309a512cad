"""Builds an image from files of this host: a root directory or its tar file, and programs.

Programs are added with what they need (see `programs`), at the same paths as on the host. Without
a root they are added to the built-in image. The result is an OCI layout, which the store loads like
any other archive, so that it is checked in the same way. Blocking file access.

The cache saves both slow parts. The search for the programs' files is repeated only if a path that
it consulted has changed. A layer is written only if the files that go into it have.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import io
import json
import os
import shutil
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any, Final

import attrs

from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.images.archive import IMAGE_NAME, REF_NAME, architecture, blob_path
from k8slite.kubelet.images.build_cache import BuildCache
from k8slite.kubelet.images.builtin import make_base
from k8slite.kubelet.images.fingerprints import digest_of, fingerprint
from k8slite.kubelet.images.host_files import CannotBuild, HostFiles, add_to_tar, walk
from k8slite.kubelet.images.layers import measure_layer
from k8slite.kubelet.images.programs import Programs, find_program
from k8slite.kubelet.images.python_uses import Uses
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.store import ImageStore, StoredImage, size_of_layer

LAYER: Final = "application/vnd.oci.image.layer.v1.tar"
CONFIG: Final = "application/vnd.oci.image.config.v1+json"
MANIFEST: Final = "application/vnd.oci.image.manifest.v1+json"
PATH: Final = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
VARIABLES: Final = ("HOME", "LD_LIBRARY_PATH", "PYTHONUSERBASE")
"""These decide where programs find their libraries and packages."""
LOADER_CACHE: Final = "/etc/ld.so.cache"


@attrs.frozen(kw_only=True)
class Recipe:
    """The contents and settings of an image to build.

    `root` is a directory or a tar file (`docker export`), or None for the built-in image. `files`
    holds files of this host, each with its absolute path in the image. `includes` holds files and
    directories that keep their paths. `packages` lists the only Python packages to take, if any.
    `uses` is what a Python program uses, which selects packages in addition to those.
    """

    root: Path | None = None
    programs: tuple[str, ...] = ()
    includes: tuple[str, ...] = ()
    packages: tuple[str, ...] = ()
    files: tuple[tuple[Path, str], ...] = ()
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    workdir: str = ""
    user: str = ""
    uses: Uses | None = None


@attrs.frozen(kw_only=True)
class _Collected:
    """The facts about a recipe's programs and included files that a cached build needs."""

    fingerprint: str
    """Of their layer; "" if it must not be cached."""
    env: list[str]
    notes: list[str]


@attrs.frozen
class _Layer:
    """An image layer to be built.

    `fingerprint` covers all inputs of the layer, or is "". `write` appends it to a tar file.
    """

    fingerprint: str
    write: Callable[[Path], None]


def build(
    store: ImageStore,
    name: str,
    recipe: Recipe,
    report: Callable[[str], Any] = lambda step: None,
    *,
    cache: BuildCache | None = None,
    note: Callable[[str], Any] = lambda sentence: None,
) -> StoredImage:
    """Build and load the image. Raises CannotBuild, InvalidReference, BadArchive or OSError.

    `report` gets each slow step, and `note` each sentence about what the image lacks.
    """
    parse_reference(name)  # before the slow part
    builder = _Builder(store, recipe, report, cache)
    collected = builder.recall() or builder.collect()
    for sentence in collected.notes:
        note(sentence)
    with tempfile.TemporaryDirectory(dir=store.temporary) as directory:
        layout = Path(directory)
        layout.joinpath("blobs/sha256").mkdir(parents=True)
        return builder.assemble(layout, name, collected)


def build_layout(
    work: Path,
    name: str,
    recipe: Recipe,
    report: Callable[[str], Any],
    *,
    note: Callable[[str], Any],
) -> Path:
    """Like `build`, but write a complete OCI layout below `work`, and return its directory.

    All layers are written anew, because the cache has them only unpacked.
    """
    full_name = str(parse_reference(name))
    builder = _Builder(ImageStore(work / "store"), recipe, report, cache=None)
    collected = builder.collect()
    for sentence in collected.notes:
        note(sentence)
    layout = work / "layout"
    layout.joinpath("blobs/sha256").mkdir(parents=True)
    builder.write_layout(layout, full_name, collected)
    return layout


class _Builder:
    """Runs one build, reusing cached results and caching new ones."""

    def __init__(
        self,
        store: ImageStore,
        recipe: Recipe,
        report: Callable[[str], Any],
        cache: BuildCache | None,
    ) -> None:
        self._store, self._recipe, self._report, self._cache = store, recipe, report, cache
        self._began = time.time_ns()
        self._root = recipe.root or make_base(store.directory / "layers", store.temporary).path
        self._programs = [find_program(each) for each in recipe.programs]
        self._provided = () if recipe.root else _interpreters_in(self._root)
        self._files: HostFiles | None = None
        # Another version of this code, or another user namespace, may make other files.
        code = sorted(map(str, Path(__file__).parent.glob("*.py")))
        self._version = fingerprint(code, 2**63), os.geteuid(), attrs.astuple(own_ids())

    def _collection_key(self) -> str:
        recipe, uses = self._recipe, self._recipe.uses
        return digest_of(
            self._version,
            (self._programs, [os.path.abspath(each) for each in recipe.includes], self._provided),
            (recipe.packages, recipe.env, [os.environ.get(each) for each in VARIABLES]),
            uses and (sorted(uses.modules), sorted(uses.words), uses.loads_by_name, uses.unseen),
        )

    def recall(self) -> _Collected | None:
        """Return the cached result of `collect`, if none of its inputs have changed."""
        noted = self._cache and self._cache.get(self._collection_key())
        if not noted or fingerprint(noted["inputs"], self._began) != noted["state"]:
            return None
        with contextlib.suppress(CannotBuild):
            if all(find_program(*search) == found for *search, found in noted["interpreters"]):
                return _Collected(**noted["collected"])
        return None

    def collect(self) -> _Collected:
        """Find the files of the programs, which takes hundreds of runs of the dynamic loader."""
        recipe = self._recipe
        files = HostFiles()
        programs = Programs(files, self._provided, recipe.packages, uses=recipe.uses)
        for name, path in zip(recipe.programs, self._programs, strict=True):
            self._report(f"collecting the files of {name}")
            programs.add(path)
        for path in recipe.includes:
            programs.include(path)
        if recipe.packages and not programs.has_python:
            raise CannotBuild("--package names packages of Python, but no program runs on Python")
        self._files = files
        collected = _Collected(
            fingerprint=files.fingerprint(self._began),
            env=list(_environment(recipe.env, files)),
            notes=programs.notes,
        )
        searched = filter(None, os.environ.get("LD_LIBRARY_PATH", "").split(":"))
        inputs = [*files.inputs(), LOADER_CACHE, *searched]
        if self._cache and (state := fingerprint(inputs, self._began)):
            noted = {"inputs": inputs, "state": state, "interpreters": programs.interpreters}
            self._cache.put(self._collection_key(), noted | {"collected": attrs.asdict(collected)})
        return collected

    def _layers(self, collected: _Collected) -> list[_Layer]:
        recipe = self._recipe
        layers = [_Layer(self._root_fingerprint(), self._write_root)]
        if recipe.programs or recipe.includes:
            layers.append(_Layer(collected.fingerprint, self._write_programs))
            if recipe.root:
                # A root may have links such as /lib to /usr/lib. Only its own layer follows them.
                parts = [each.fingerprint for each in layers]
                layers = [_Layer(digest_of(parts) if all(parts) else "", self._write_both)]
        if recipe.files:
            state = fingerprint((os.path.abspath(each) for each, _ in recipe.files), self._began)
            places = [place for _, place in recipe.files]
            layers.append(_Layer(state and digest_of(state, places), self._write_source))
        return layers

    def _root_fingerprint(self) -> str:
        if self._recipe.root is None:  # the name of the built-in layer has its digest
            return digest_of(self._root.name, self._recipe.user)
        top = os.path.realpath(self._root)
        below = walk(top, lambda path: False) if os.path.isdir(top) else ()
        state = fingerprint([top, *below], self._began, exact=True)
        return state and digest_of(state, self._recipe.user)

    def _write_root(self, raw: Path) -> None:
        _pack_root(self._root, raw)
        if self._recipe.user.partition(":")[2]:
            _set_primary_group(raw, self._recipe.user)

    def _write_programs(self, raw: Path) -> None:
        if self._files is None:  # the cache has lost the layer, but not the note about it
            self.collect()
        assert self._files is not None
        with _append_to(raw) as tar:
            self._files.write(tar)

    def _write_both(self, raw: Path) -> None:
        self._write_root(raw)
        self._write_programs(raw)

    def _write_source(self, raw: Path) -> None:
        with _append_to(raw) as tar:
            for source, place in self._recipe.files:
                add_to_tar(tar, str(source), place[1:])

    def _restore(self, key: str, below: list[str]) -> tuple[str, int] | None:
        """Put a cached layer into the store. Returns the digest and size of its tar file."""
        if not key or self._cache is None or not (noted := self._cache.get(key)):
            return None
        try:
            copy = functools.partial(self._cache.copy_layer, key)
            self._store.add_layer([*below, noted["digest"]], noted["unpacked_bytes"], copy)
        except OSError:
            return None
        return noted["digest"], noted["tar_bytes"]

    def write_layout(self, layout: Path, name: str, collected: _Collected) -> None:
        """Write all layers and the image's name into an empty layout."""
        blobs = []
        raw = layout / "layer"
        for number, layer in enumerate(self._layers(collected)):
            self._report(f"writing layer {number + 1}")
            layer.write(raw)
            blobs.append(_keep(layout, raw))
        _describe(layout, blobs, attrs.evolve(self._recipe, env=tuple(collected.env)), name)

    def assemble(self, layout: Path, name: str, collected: _Collected) -> StoredImage:
        """Write the layers that the cache lacks into an empty layout, and load the image."""
        blobs: list[tuple[str, int]] = []
        new: dict[int, str] = {}
        for number, layer in enumerate(self._layers(collected)):
            below = [digest for digest, _ in blobs]
            key = layer.fingerprint and digest_of(self._version, below, layer.fingerprint)
            if (blob := self._restore(key, below)) is None:
                self._report(f"writing layer {number + 1}")
                layer.write(layout / "layer")
                blob = _keep(layout, layout / "layer")
                new[number] = key
            blobs.append(blob)
        _describe(layout, blobs, attrs.evolve(self._recipe, env=tuple(collected.env)))
        self._report("loading the image")
        (image,) = self._store.load(layout, name=name)
        for number, key in new.items():
            if key and self._cache:
                (digest, size), unpacked = blobs[number], image.layers[number]
                sizes = {"tar_bytes": size, "unpacked_bytes": size_of_layer(unpacked)}
                self._cache.put(key, {"digest": digest, **sizes}, unpacked)
        return image


def _interpreters_in(base: Path) -> list[str]:
    return [path for path in ("/bin/sh", "/usr/bin/env") if os.path.lexists(base / path[1:])]


def _environment(given: tuple[str, ...], files: HostFiles) -> tuple[str, ...]:
    """Return the user's variables, with the directories that the programs need."""
    env = {**files.env, **{name: value for name, _, value in (e.partition("=") for e in given)}}
    if "PATH" in env:
        path = [*env["PATH"].split(":"), *files.path]
    else:
        path = [*(each for each in files.path if each not in PATH), *PATH]
    if files.library_path:
        own = filter(None, env.get("LD_LIBRARY_PATH", "").split(":"))
        env["LD_LIBRARY_PATH"] = ":".join(dict.fromkeys([*own, *files.library_path]))
    env = {"PATH": "", **env} | {"PATH": ":".join(dict.fromkeys(path))}
    return tuple(f"{name}={value}" for name, value in env.items())


def _set_primary_group(raw: Path, user_and_group: str) -> None:
    """Write `USER:GROUP` into the root's /etc/passwd, the only place where runtimes look for it."""
    user, _, group = user_and_group.partition(":")
    tables: dict[str, list[list[str]]] = {"etc/passwd": [], "etc/group": []}
    with tarfile.open(raw) as tar:
        for member in tar:
            name = os.path.normpath(member.name).lstrip("/")
            if name in tables and member.isreg() and (file := tar.extractfile(member)):
                tables[name] = [os.fsdecode(line).split(":") for line in file.read().splitlines()]
    passwd, groups = tables.values()
    gid = next((row[2] for row in groups if len(row) > 2 and row[0] == group), group)
    row = next((row for row in passwd if len(row) > 3 and user in (row[0], row[2])), None)
    if not gid.isdigit() or (row is None and not user.isdigit()):
        raise CannotBuild(f"--user {user_and_group}: the image lacks that name; use numbers")
    if row is None:
        passwd.append([f"user{user}", "x", user, gid, "", "/", "/bin/sh"])
    else:
        row[3] = gid
    data = os.fsencode("".join(":".join(row) + "\n" for row in passwd))
    entry = tarfile.TarInfo("etc/passwd")
    entry.size = len(data)
    with _append_to(raw) as tar:
        tar.addfile(entry, io.BytesIO(data))


def _append_to(raw: Path) -> tarfile.TarFile:
    return tarfile.open(raw, "a", format=tarfile.PAX_FORMAT)


def _pack_root(root: Path, raw: Path) -> None:
    """Write a directory or tar file as an uncompressed tar, whose digest is also its diff ID."""
    if root.is_dir():
        with _append_to(raw) as tar:
            tar.add(root.resolve(), arcname=".", filter=_owned_as_in_cluster)
        return
    try:
        with tarfile.open(root) as tar, open(raw, "wb") as target:
            stream: IO[bytes] | None = tar.fileobj  # type: ignore[assignment]  # typed as if closed
            assert stream is not None
            stream.seek(0)
            shutil.copyfileobj(stream, target)
    except (tarfile.TarError, EOFError) as error:
        raise CannotBuild(f"{root} is neither a directory nor a tar file") from error
    try:
        with open(raw, "rb") as file:
            measure_layer(file)
    except tarfile.TarError as error:
        raise CannotBuild(f"{root} is damaged: {error}") from error


def _owned_as_in_cluster(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Give a non-root user's files to root, as the user namespace of their clusters does."""
    if os.geteuid() != 0:
        if entry.uid == os.geteuid():
            entry.uid = 0
            entry.uname = "root"
        if entry.gid == os.getegid():
            entry.gid = 0
            entry.gname = "root"
    return entry


def _keep(layout: Path, raw: Path) -> tuple[str, int]:
    """Move a layer into the layout, and return its digest and size."""
    with open(raw, "rb") as file:
        digest = "sha256:" + hashlib.file_digest(file, "sha256").hexdigest()
    size = raw.stat().st_size
    os.replace(raw, layout / blob_path(digest))
    return digest, size


def _describe(layout: Path, layers: list[tuple[str, int]], recipe: Recipe, name: str = "") -> None:
    """Write configuration, manifest and index of the layout."""
    settings: dict[str, Any] = {
        "Env": [*recipe.env],
        "Entrypoint": [*recipe.entrypoint],
        "Cmd": [*recipe.command] if recipe.command or recipe.entrypoint else ["sh"],
        "WorkingDir": recipe.workdir,
        "User": recipe.user,
    }
    config = {
        "architecture": architecture(),
        "os": "linux",
        "config": {key: value for key, value in settings.items() if value},
        "rootfs": {"type": "layers", "diff_ids": [digest for digest, _ in layers]},
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": {"mediaType": CONFIG, **_blob(layout, config)},
        "layers": [{"mediaType": LAYER, "digest": d, "size": size} for d, size in layers],
    }
    entry = {"mediaType": MANIFEST, **_blob(layout, manifest)}
    if name:
        entry["annotations"] = {IMAGE_NAME: name, REF_NAME: name}
    index = {"schemaVersion": 2, "manifests": [entry]}
    (layout / "index.json").write_text(json.dumps(index))
    (layout / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')


def _blob(layout: Path, document: dict[str, Any]) -> dict[str, Any]:
    data = json.dumps(document).encode()
    digest = "sha256:" + hashlib.sha256(data).hexdigest()
    (layout / blob_path(digest)).write_bytes(data)
    return {"digest": digest, "size": len(data)}
