"""Builds an image into a tar file of an OCI layout, which needs neither a cluster nor root."""

from __future__ import annotations

import contextlib
import os
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any

import attrs

from k8slite.kubelet.images.archive import BadArchive, open_archive
from k8slite.kubelet.images.build import Recipe, build_layout
from k8slite.kubelet.images.build_cache import BuildCache
from k8slite.kubelet.images.host_files import CannotBuild
from raftkv.base.atomic_files import replacing
from raftkv.base.own_files import check_replaceable


def build_archive(
    stream: IO[bytes],
    name: str,
    recipe: Recipe,
    report: Callable[[str], Any],
    *,
    cache: BuildCache | None,
    note: Callable[[str], Any],
) -> int:
    """Write the image to a stream, and return its size in bytes. Raises the errors of `build`."""
    with _work_directory(cache) as work:
        layout = build_layout(work, name, recipe, report, note=note)
        report("writing the archive")
        files = sorted(path for path in layout.rglob("*") if path.is_file())
        with tarfile.open(fileobj=stream, mode="w|") as tar:
            for path in files:
                entry = tarfile.TarInfo(str(path.relative_to(layout)))
                entry.size = path.stat().st_size
                with path.open("rb") as file:
                    tar.addfile(entry, file)
        stream.flush()
        return sum(path.stat().st_size for path in files)


@contextlib.contextmanager
def _work_directory(cache: BuildCache | None) -> Iterator[Path]:
    """Prefer the cache to /tmp, which may be small or forbid running the base image's busybox."""
    with contextlib.ExitStack() as stack:
        work = None
        if cache:
            with contextlib.suppress(OSError):
                work = stack.enter_context(cache.temporary())
        yield work or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="k8slite-")))


def check_target(path: Path, recipe: Recipe) -> None:
    """Raise CannotBuild or OSError if the archive would replace a user's file or contain itself."""
    target = Path(os.path.realpath(path))
    for source in filter(None, (str(recipe.root or ""), *recipe.includes)):
        if target.is_relative_to(os.path.realpath(source)):
            raise CannotBuild(f"{source} goes into the image: write the archive outside of it")
    check_replaceable(path, "an image archive", _is_image_archive)


def _is_image_archive(path: Path) -> bool:
    try:
        with open_archive(path) as archive:
            return bool(archive.images())
    except BadArchive:
        return False


def without_file(recipe: Recipe, path: Path) -> Recipe:
    """Leave the previous archive out of the source files, or each build would contain the last."""
    target = os.path.realpath(path)
    files = tuple(each for each in recipe.files if os.path.realpath(each[0]) != target)
    return attrs.evolve(recipe, files=files)


@contextlib.contextmanager
def open_target(path: Path) -> Iterator[IO[bytes]]:
    """Open a file that appears at `path` only if the block succeeds. Raises OSError."""
    if path.exists() and not path.is_file():  # renaming would replace the pipe or device
        with path.open("wb") as stream:
            yield stream
        return
    with replacing(Path(os.path.realpath(path)), sync=False) as draft:
        yield draft
