"""Loads the archives of `--load-image` once, and shares images among a suite's clusters."""

from __future__ import annotations

import contextlib
import difflib
import os
import secrets
import shlex
import sys
from collections.abc import Callable, Collection, Iterator
from typing import Any, Final

import attrs

from k8slite.cluster.host import user_namespace
from k8slite.cluster.launcher.janitor import delete_now, deleted_if_killed
from k8slite.cluster.state.layout import Layout, find
from k8slite.grammar.fields import Invalid
from k8slite.kubelet.images.archive import BadArchive, architecture
from k8slite.kubelet.images.offline import may_contact
from k8slite.kubelet.images.reference import InvalidReference, parse_reference
from k8slite.kubelet.images.store import ImageStore, StoredImage
from k8slite.lab.suites.preflight.findings import Obstacle

STDIN: Final = ("-", "/dev/stdin")


def image_names_in(value: Any) -> Iterator[str]:
    """Yield each text in a document that may name an image, also with a tag from beside it."""
    if isinstance(value, str):
        yield value.rpartition("=")[2]
    elif isinstance(value, list):
        for item in value:
            yield from image_names_in(item)
    elif isinstance(value, dict):
        yield from image_names_in(list(value.values()))
        tags = [tag for key, tag in value.items() if str(key).lower().endswith(("tag", "version"))]
        names = [name for name in value.values() if isinstance(name, str)]
        yield from (f"{name}:{tag}" for name in names for tag in tags)


@attrs.frozen
class ImageArchive:
    """One `--load-image`."""

    path: str
    name: str = ""
    """Replaces the name in the archive."""

    @classmethod
    def parse(cls, text: str) -> ImageArchive:
        """Read `[NAME=]PATH`. Raises Invalid."""
        name, equals, path = text.partition("=")
        if not equals or os.path.exists(text):
            name = ""
            path = text
        path = os.path.expanduser(path)
        hint = "give an archive or an OCI layout, or pipe `docker save IMAGE` to --load-image -"
        if path in STDIN and (sys.stdin is None or sys.stdin.isatty()):
            raise Invalid(f"--load-image {text}: there is no archive on standard input: {hint}")
        if path not in STDIN and not os.path.exists(path):
            raise Invalid(f"--load-image {text}: there is no such file: {hint}")
        try:
            if name:
                parse_reference(name)
        except InvalidReference as error:
            raise Invalid(f"--load-image {text}: {error.reason}") from None
        return cls(path, name)

    @property
    def is_stdin(self) -> bool:
        return self.path in STDIN

    @property
    def is_stream(self) -> bool:
        """Whether it can be read only once."""
        return self.is_stdin or not (os.path.isfile(self.path) or os.path.isdir(self.path))

    @property
    def command(self) -> str:
        """The setup command with which a scenario loads it."""
        naming = ["--as", self.name] if self.name else []
        words = ["k8slite", "image", "load", os.path.join(".", self.path), *naming]
        return f'{shlex.join(words)} --name "$K8SLITE_CLUSTER"'


@attrs.frozen
class SharedImages:
    """An image store that outlives the clusters. Their stores get hard links to its files."""

    _store: ImageStore
    _uses_user_namespace: bool

    def load(self, archive: ImageArchive) -> None:
        """Raises Invalid."""

        def load() -> None:
            source = sys.stdin.buffer if archive.is_stdin else archive.path
            try:
                # A store unpacks layers only if it was opened as root, so in the user namespace.
                ImageStore(self._store.directory).load(source, name=archive.name)
            except (BadArchive, InvalidReference) as error:
                raise OSError(str(error)) from None  # no other error leaves the user namespace

        try:
            self._as_cluster(load)
        except OSError as error:
            problem = str(error).removeprefix(f"{archive.path}: ")
            hint = " (here, write --load-image NAME:TAG=PATH)" if "--as" in problem else ""
            raise Invalid(f"--load-image {archive.path}: {problem}{hint}") from None

    def warnings(self, in_use: Collection[str], named: Collection[str] = ()) -> Iterator[str]:
        """Describe the loaded images that cannot run, or that may have the wrong name.

        `in_use` are the pods' images, and `named` those that an operator may use later. If all
        pods have loaded images, one more image cannot have been meant for any of them.
        """
        images = [image for image in self._store.images() if image.names]
        used = set(map(_canonical, [*in_use, *named]))
        others = self._absent(in_use)
        for image in images:
            loaded = f"the loaded image {image.names[0]}"
            if image.architecture != architecture():
                yield f"{loaded} is for {image.architecture}, and this machine is {architecture()}"
            if others and used.isdisjoint(_names_of(image)):
                (closest,) = difflib.get_close_matches(image.names[0], others, 1, cutoff=0)
                yield (
                    f"no pod in the manifests uses {loaded}, and {closest} is not loaded: if they "
                    f"are the same, write --load-image {closest}=PATH"
                )

    def _absent(self, names: Collection[str]) -> list[str]:
        images = [image for image in self._store.images() if image.names]
        known = {name for image in images for name in _names_of(image)}
        return sorted(name for name in names if _canonical(name) not in known)

    def missing_digests(self, in_use: Collection[str]) -> Iterator[tuple[Obstacle, bool]]:
        """Describe each pinned digest that no loaded image has, and say if it can be pulled."""
        for name in self._absent(in_use):
            with contextlib.suppress(InvalidReference):
                reference = parse_reference(name)
                if reference.digest:
                    problem = f"a pod pins the digest of {name}, which no loaded image has"
                    remedy = f"remove the digest, or write --load-image {name}=PATH"
                    domain = reference.repository.partition("/")[0]
                    yield Obstacle("", problem, remedy), may_contact(domain)

    def copy_to(self, cluster: Layout) -> None:
        """Raises OSError."""
        self._link(self._store, ImageStore(cluster.images))

    def copy_from(self, cluster: Layout) -> None:
        """Keep the images that a cluster has built or pulled. Raises OSError."""
        self._link(ImageStore(cluster.images), self._store)

    def _link(self, source: ImageStore, target: ImageStore) -> None:
        if source.images():
            self._as_cluster(lambda: target.link_images(source))

    def _as_cluster(self, work: Callable[[], None]) -> None:
        """Run a function where an image's files have the owners that containers see."""
        if self._uses_user_namespace:
            user_namespace.as_root(work)
        else:
            work()


def _names_of(image: StoredImage) -> set[str]:
    """The forms that `_canonical` gives to the names by which a pod can ask for this image."""
    return {image.id, *image.digests, *map(_canonical, image.names)}


def _canonical(name: str) -> str:
    try:
        reference = parse_reference(name)
    except InvalidReference:
        return name
    return reference.digest or str(reference)


@contextlib.contextmanager
def open_shared_images(*, uses_user_namespace: bool) -> Iterator[SharedImages]:
    """Provide an empty store, which is deleted however this process ends. Raises OSError."""
    # As a cluster directory, it is on the clusters' file system, and the janitor can delete it.
    name = f"chaos-images-{secrets.token_hex(3)}"
    layout = find(name)
    with deleted_if_killed(name, layout):
        layout.claim(name)
        try:
            yield SharedImages(ImageStore(layout.images), uses_user_namespace)
        finally:
            delete_now(name, layout)
