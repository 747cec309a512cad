"""Writes kubeconfigs for identities other than the administrator."""

from __future__ import annotations

import base64
import json
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

from k8slite.api.encoding import yaml_codec
from k8slite.cluster.layout import Layout

__all__ = ["certificate_of", "write_kubeconfig"]


def certificate_of(layout: Layout, user: str, groups: Sequence[str]) -> dict[str, str]:
    """A new client certificate, as the fields of a kubeconfig's user. Raises ValueError."""
    from k8slite.cluster.identity import pki

    authority = pki.Authority.load_or_make(layout.pki, pki.CLUSTER_CA, "")
    with tempfile.TemporaryDirectory(dir=layout.root / "run") as directory:
        authority.issue(Path(directory), pki.Identity(pki.CLUSTER_CA, "user", user, tuple(groups)))
        certificate, key = (
            base64.b64encode(Path(path).read_bytes()).decode()
            for path in pki.pem_of(Path(directory), "user")
        )
    return {"client-certificate-data": certificate, "client-key-data": key}


def write_kubeconfig(layout: Layout, credentials: dict[str, str], namespace: str) -> Path:
    """Write the cluster's kubeconfig with other credentials. It is deleted with the cluster."""
    config = yaml_codec.load(layout.kubeconfig.read_text())
    config["users"][0]["user"] = credentials
    config["contexts"][0]["context"]["namespace"] = namespace
    fd, path = tempfile.mkstemp(prefix="kubeconfig-", dir=layout.root / "run")
    with os.fdopen(fd, "w") as file:
        json.dump(config, file, indent=1)
    return Path(path)
