"""Gives an operator process a pod-like environment: certificate, webhooks and private ports."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.layout import Layout
from k8slite.lab.clusters.base.isolation.namespaces import (
    CannotIsolate,
    Namespaces,
    open_namespaces,
)
from k8slite.lab.clusters.base.isolation.program import listeners

__all__ = ["CERTIFICATES", "Surroundings", "open_surroundings", "write_certificate"]

CERTIFICATES: Final = Path("k8s-webhook-server/serving-certs")
"""Where controller-runtime looks for tls.crt and tls.key, below the temporary directory."""
ACCOUNT_DIRECTORY: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
MANAGER_PORTS: Final = (8080, 8081, 8443, 9443)
"""Kubebuilder's ports for metrics, probes and webhooks. An isolated operator finds them free."""


@attrs.frozen
class Surroundings:
    """The webhook ports and the namespaces of one operator.

    `ports` has the process's port for each NAMESPACE/NAME:PORT whose webhooks it serves.
    """

    ports: Mapping[str, int] = attrs.field(factory=dict)
    namespaces: Namespaces | None = None
    _file: Path | None = None

    @property
    def services(self) -> set[str]:
        return {key.rpartition(":")[0] for key in self.ports}

    def closed_ports(self, pid: int) -> set[int]:
        """The ports of webhooks at which nothing listens in the network of this process."""
        if not self.ports:
            return set()
        inside = self.namespaces.pid if self.namespaces else pid
        return {*self.ports.values()} - {port for _, port in listeners(inside)}

    def rank(self, started_ns: int) -> None:
        """Record when the process started, or 0 if it is down. Webhooks call the youngest."""
        if self._file is not None:
            with contextlib.suppress(FileNotFoundError):  # the cluster has ended
                os.utime(self._file, ns=(0, started_ns))


def write_certificate(temporary: Path) -> None:
    """Create a webhook certificate, if missing, at controller-runtime's path under this TMPDIR."""
    from k8slite.cluster.identity import pki

    if not (directory := temporary / CERTIFICATES).joinpath("tls.crt").exists():
        directory.mkdir(parents=True, exist_ok=True)
        identity = pki.Identity("webhooks", "tls", "webhooks", names=("localhost", "127.0.0.1"))
        pki.Authority.make("webhooks").issue(directory, identity)


@contextlib.contextmanager
def open_surroundings(
    layout: Layout,
    directory: Path,
    ports: Mapping[str, int],
    environment: Mapping[str, str],
    isolated: bool | None,
) -> Iterator[Surroundings]:
    """Route the cluster's webhook calls for `ports` to a process with this environment.

    `directory` is its own. `isolated`: whether it gets namespaces; None: if that is allowed.
    Raises CannotIsolate.
    """
    write_certificate(temporary := Path(environment["TMPDIR"]))
    (account := directory / "serviceaccount").mkdir()
    (account / "namespace").write_text(environment["POD_NAMESPACE"])
    top = CERTIFICATES.parent
    mounts = {f"/tmp/{top}": temporary.absolute() / top, ACCOUNT_DIRECTORY: account}
    own_ports = {*ports.values(), *MANAGER_PORTS}
    with contextlib.ExitStack() as stack:
        namespaces = None
        if isolated is not False:
            with contextlib.suppress(*[] if isolated else [CannotIsolate]):
                namespaces = stack.enter_context(open_namespaces(directory, mounts, own_ports))
        layout.local_webhooks.mkdir(exist_ok=True)
        file = layout.local_webhooks / f"{directory.name}.json"
        file.write_text(json.dumps({"ports": ports, "proxy": namespaces and namespaces.proxy}))
        stack.callback(file.unlink, missing_ok=True)
        yield Surroundings(ports, namespaces, file)
