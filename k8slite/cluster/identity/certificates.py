"""Creates a cluster's certificates in a child process, since the library takes memory and time.

It runs while the zygote imports modules. The supervisor reads its progress from a pipe: "store"
once members of the store can start, "all" once all components can, or "failed" and the reason.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import attrs

from k8slite.cluster.settings.endpoint import PLANE_NODES_AFTER
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.up_options import CONTROL_PLANES_MAX
from k8slite.cluster.state.layout import Layout
from raftkv.base.atomic_files import write_file

if TYPE_CHECKING:
    from k8slite.cluster.identity.pki import Identity

FAILED: Final = "failed "
DESCRIPTORS: Final = 256
"""More descriptors than a supervisor has at its start."""


@attrs.frozen
class Certificates:
    """The child process, and the reading end of its pipe."""

    pid: int
    pipe: int

    def reap(self) -> None:
        """Wait for the child after its last message, so that it does not remain a zombie."""
        os.waitpid(self.pid, 0)


def begin_certificates(
    layout: Layout,
    spec: ClusterSpec,
    place: Place,
    first: Callable[[Layout, Place], None] = lambda layout, place: None,
) -> Certificates:
    """Fork a child that calls `first`, and then creates the certificates that are missing.

    This process must be single-threaded, with no event loop yet.
    """
    reading, writing = os.pipe2(os.O_CLOEXEC)
    pid = os.fork()
    if pid:
        os.close(writing)
        return Certificates(pid, reading)
    code = 1
    try:
        os.closerange(3, writing)  # above all the cluster's lock
        os.closerange(writing + 1, DESCRIPTORS)

        def tell(word: str) -> None:
            os.write(writing, f"{word}\n".encode())

        code = _make(layout, spec, place, first, tell)
    finally:
        sys.stderr.flush()
        os._exit(code)


def identities_of(spec: ClusterSpec, place: Place) -> list[Identity]:
    """All certificates that the cluster needs."""
    from k8slite.cluster.identity.pki import identities

    nodes = [place.node_address(number) for number in range(1, spec.last_node + 1)]
    if endpoint := spec.endpoint:
        nodes = [address if n in spec.node_numbers else "" for n, address in enumerate(nodes, 1)]
    shared = sorted({"127.0.0.1", place.host, place.service_address(1)})
    planes = place.control_plane_addresses() if spec.has_plane_addresses else ()
    if endpoint:
        # API servers do not restart when `scale` adds a control plane, so all are listed.
        numbers = (PLANE_NODES_AFTER + plane for plane in range(1, CONTROL_PLANES_MAX + 1))
        shared += [endpoint.host, *map(place.node_address, numbers)]
    for number in spec.api_nodes:
        shared += [spec.node_name(number), place.node_address(number)]
    return identities(spec, shared, nodes, planes)


def _make(
    layout: Layout,
    spec: ClusterSpec,
    place: Place,
    first: Callable[[Layout, Place], None],
    tell: Callable[[str], None],
) -> int:
    from k8slite.cluster.identity.kubeconfig import kubeconfig
    from k8slite.cluster.identity.pki import (
        STORE_CA,
        make_pki,
        make_service_account_key,
    )

    wanted = identities_of(spec, place)
    with contextlib.suppress(BrokenPipeError):  # the supervisor has ended
        try:
            first(layout, place)
            make_pki(layout.pki, [i for i in wanted if i.authority == STORE_CA])
            tell("store")
            make_pki(layout.pki, [i for i in wanted if i.authority != STORE_CA])
            make_service_account_key(layout.pki)
            text = kubeconfig(spec.name, spec.endpoint or place.api, layout.pki)
            write_file(layout.kubeconfig, text.encode(), 0o600)
            tell("all")
            return 0
        except (OSError, ValueError) as error:
            tell(f"{FAILED}{error}".replace("\n", " "))
    return 1
