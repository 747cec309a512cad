"""The image methods of `Runtime`, for runtimes that use an `ImageStore`."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.garbage import Candidate, Plan, Policy, make_plan
from k8slite.kubelet.images.merge import merge_layers
from k8slite.kubelet.images.offline import VARIABLE, may_contact
from k8slite.kubelet.images.puller import Puller, PullError
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.store import BUILTINS, ImageStore, StoredImage
from k8slite.kubelet.images.uses import Uses
from k8slite.kubelet.runtime.interface import Image, ImageMissing, RuntimeFailure

NO_BUSYBOX: Final = "; to run it without a registry, install busybox on this machine and restart"


@attrs.frozen
class Images:
    """The image service of the local runtime.

    `uses_files` says whether containers run in their image's file system. If they do not, built-in
    images need not be pulled.
    """

    store: ImageStore
    puller: Puller
    uses: Uses
    uses_files: bool = True

    def status(self, image: str) -> Image | None:
        found = self._usable(image)
        if found is None or not found.programs:
            return None if found is None else _told(found)
        reason = self._why_not_pulled(image)
        return _substitute(image, found, reason or "it was not pulled", provisional=not reason)

    async def pull(self, image: str, credentials: Sequence[Credential]) -> Image:
        """Pull an image, unless it was loaded from a file. Raises RuntimeFailure.

        Images that are built in also work offline: if the pull fails, the one that was pulled
        earlier is used, or else the built-in one. A tag that the registry lacks is still an error.
        """
        found = self._usable(image)
        if found is not None and not found.pulled and not found.programs:
            return _told(found)
        fallback = found if found is not None and has_builtin(image) else None
        if fallback is not None and (reason := self._why_not_pulled(image)):
            return _substitute(image, fallback, reason, provisional=False)
        try:
            return _told(await self.puller.pull(image, credentials, quick=fallback is not None))
        except PullError as error:
            if fallback is not None and not error.not_found:
                return _substitute(image, fallback, str(error), provisional=True)
            advice = NO_BUSYBOX if has_builtin(image) and not error.not_found else ""
            raise RuntimeFailure(f"{error}{advice}") from None

    def _usable(self, image: str) -> StoredImage | None:
        """Return the stored image if a container can run from it, or else None.

        Without busybox on this machine, the built-in image has no files for a container.
        """
        found = self.store.resolve(image)
        return None if found and found.programs and self.uses_files and not found.layers else found

    def _why_not_pulled(self, image: str) -> str:
        """Return why the built-in image is used without trying a pull, or "" if a pull is tried."""
        if not self.uses_files:
            return "this runtime does not use the files of images"
        domain = parse_reference(image).repository.partition("/")[0]
        return "" if may_contact(domain) else f"{VARIABLE} is set"

    def list(self) -> list[Image]:
        return [_told(image) for image in self.store.images()]

    def use(self, image: str, now: float) -> StoredImage:
        """Get the image for a new container, marked as in use. Raises ImageMissing or OSError."""
        found = self.store.resolve(image)
        if found is not None:
            self.uses.add(found.id, now)
            found = self.store.resolve(image)  # it may just have been removed
        if found is None:
            raise ImageMissing(f"image {image} is not on this node")
        return found

    def unpack(self, image: str, directory: Path, now: float) -> None:
        """Merge an image's layers into a directory. See `Runtime.unpack_image`."""
        found = self.use(image, now)
        if os.geteuid() != 0 or not found.layers:
            raise RuntimeFailure(f"image {image} has no files here: without root none are kept")
        making = directory.with_name(f"{directory.name}.new")
        shutil.rmtree(making, ignore_errors=True)
        merge_layers(found.layers, making)
        making.rename(directory)

    def note(self, in_use: Iterable[str], now: float) -> None:
        """Record the images that this node's containers use, by ID or name as in container
        statuses. Raises OSError.
        """
        named = set(in_use)
        mine = [each.id for each in self.store.images() if any(map(each.is_meant_by, named))]
        self.uses.note(mine, now)

    def collect(self, policy: Policy, in_use: Iterable[str], now: float) -> Plan:
        """Remove unused images if disk usage is above the threshold. `in_use` is as for `note`.

        Raises OSError.
        """
        self.note(in_use, now)
        images = self.store.images()
        used = self.uses.in_use()
        stat = os.statvfs(self.store.directory)
        plan = make_plan(
            policy,
            capacity_bytes=stat.f_blocks * stat.f_frsize,
            available_bytes=stat.f_bavail * stat.f_frsize,
            candidates=[
                Candidate(each.id, each.size_bytes, self.store.here_since(each), not each.pulled)
                for each in images
                if each.id not in used
            ],
            last_used=self.uses.last_used(),
            now=now,
        )
        for image in plan.remove:
            self.store.remove(image)
        self.store.sweep(now)
        return plan


def has_builtin(image: str) -> bool:
    """Return whether a built-in image can stand in for this one. Raises InvalidReference."""
    reference = parse_reference(image)
    return reference.repository in BUILTINS and not reference.digest


def _substitute(name: str, image: StoredImage, reason: str, *, provisional: bool) -> Image:
    which = "the image that was pulled earlier" if image.pulled else "the built-in image"
    text = f'Using {which} for "{name}": {reason}'
    return attrs.evolve(_told(image), substitute=text, provisional=provisional)


def _told(image: StoredImage) -> Image:
    """Return the image with its names, and for pulled images also its names with digest."""
    by_digest = (image.reference_of(name) for name in image.names if image.pulled)
    names = tuple(dict.fromkeys((*by_digest, *image.names)))
    return Image(image.id, names, image.size_bytes, loaded=not image.pulled)
