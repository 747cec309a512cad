"""The volumes that an image declares (VOLUME in a Dockerfile).

As in containerd, each is a directory of the container's own that starts as a copy of the image's
files at that path. It is writable also if the root is not, and is removed with the container.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable
from pathlib import Path

from k8slite.kubelet.images.merge import copy_directory
from k8slite.kubelet.images.store import StoredImage
from k8slite.kubelet.images.tree import root_of
from k8slite.kubelet.runtime.interface import Mount


def make_volumes(image: StoredImage, mounts: Iterable[Mount], directory: Path) -> list[Mount]:
    """Create the image's volumes in `directory`, except at the paths of `mounts`, and return their
    mounts.

    Raises OSError.
    """
    taken = {"/", *(_clean(mount.container_path) for mount in mounts)}
    root = root_of(image.layers)
    made = []
    for number, path in enumerate(sorted(set(map(_clean, image.config.volumes)) - taken)):
        source = root.find(path)
        if source is not None and not source.is_directory:
            continue
        directory.mkdir(mode=0o700, exist_ok=True)  # the copies may be setuid programs or devices
        volume = directory / str(number)
        if source is None:
            volume.mkdir()
            volume.chmod(0o755)
        else:
            copy_directory(source, volume)
        made.append(Mount(str(volume), path))
    return made


def _clean(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))
