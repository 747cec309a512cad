"""Creates the certificates, keys and kubeconfigs that the upstream programs read."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives import serialization

from k8slite.cluster.identity.kubeconfig import kubeconfig
from k8slite.cluster.identity.pki import (
    CLUSTER_CA,
    SERVICE_ACCOUNTS,
    Identity,
    make_pki,
    make_service_account_key,
)
from k8slite.cluster.settings.up_options import CONTROL_PLANES_MAX
from k8slite.cluster.upstream.addresses import SECURE_PORTS, private_address
from raftkv.base.atomic_files import write_file
from raftkv.base.host import Address

CLOUD: Final = Identity(CLUSTER_CA, "cloud", "k8slite:cloud-controller-manager")
"""The identity of our controllers for nodes, load balancers and volumes."""


def _with_upstream_names(identities: Iterable[Identity]) -> list[Identity]:
    """Extend a cluster's certificates by the addresses at which the programs serve."""
    numbers = range(1, CONTROL_PLANES_MAX + 1)
    added = {
        "apiserver": [private_address("apiserver", n) for n in numbers],
        **{f"raftkv-{n}": [private_address("raftkv", n)] for n in numbers},
        **{role: ["127.0.0.1"] for role in SECURE_PORTS},
    }
    return [*(i._replace(names=(*i.names, *added.get(i.file, ()))) for i in identities), CLOUD]


def make_credentials(pki: Path, identities: Iterable[Identity], server: Address) -> None:
    """Fill `pki` for a cluster that usually has these identities. Raises OSError, ValueError."""
    make_pki(pki, _with_upstream_names(identities))
    make_service_account_key(pki)
    key = serialization.load_pem_private_key((pki / f"{SERVICE_ACCOUNTS}.key").read_bytes(), None)
    encoding = serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    write_file(pki / f"{SERVICE_ACCOUNTS}.pub", key.public_key().public_bytes(*encoding), 0o644)
    for role in SECURE_PORTS:
        write_file(pki / f"{role}.kubeconfig", kubeconfig(role, server, pki, role).encode(), 0o600)
