"""Opens the image store of a cluster, for the `k8slite image` commands."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from k8slite.cli.common import existing, note_if_stopped
from k8slite.cli.output import CommandFailed, error_message

if TYPE_CHECKING:
    from k8slite.kubelet.images.store import ImageStore


def open_store(arguments: argparse.Namespace) -> ImageStore:
    """Open the image store of the cluster selected by `--name`.

    For a rootless cluster this enters a user namespace, so the process must be single-threaded.
    Raises CommandFailed.
    """
    from k8slite.cluster.host import user_namespace

    layout = existing(arguments.name)
    spec = layout.read()[0]
    note_if_stopped(arguments.name)
    if spec.registry_mirrors:
        from k8slite.cluster.nodes.settings import use_cluster_mirrors

        use_cluster_mirrors(spec)
    if spec.user_namespace and user_namespace.is_needed():
        try:
            user_namespace.enter()  # where files of an image can have other owners
        except OSError as error:
            raise CommandFailed(
                f"the cluster's files are not accessible: {error_message(error)}"
            ) from error
    from k8slite.kubelet.images.store import ImageStore

    return ImageStore(layout.images)
