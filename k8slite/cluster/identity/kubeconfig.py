"""Creates a self-contained kubeconfig with embedded certificates."""

from __future__ import annotations

import base64
import re
from pathlib import Path

from k8slite.cluster.identity.pki import CLUSTER_CA, admin, labelled_key, pem_of
from raftkv.base.host import Address

TEMPLATE = """\
apiVersion: v1
kind: Config
clusters:
- name: {context}
  cluster:
    server: https://{address}
    certificate-authority-data: {ca}
contexts:
- name: {context}
  context:
    cluster: {context}
    user: {context}
current-context: {context}
users:
- name: {context}
  user:
    client-certificate-data: {certificate}
    client-key-data: {key}
preferences: {{}}
"""


def with_labelled_keys(text: str) -> str:
    """Convert the keys in a kubeconfig that 1.7 or earlier wrote, so that fabric8 can read them."""

    def converted(found: re.Match[str]) -> str:
        try:
            return base64.b64encode(labelled_key(base64.b64decode(found[0]))).decode()
        except ValueError:  # a damaged key is for the client to report
            return found[0]

    return re.sub(r"(?<=client-key-data: )[A-Za-z0-9+/=]+", converted, text)


def context_of(cluster: str) -> str:
    """The name of the context, as shown by `kubectl config`."""
    return f"k8slite-{cluster}"


def kubeconfig(cluster: str, address: Address, pki: Path, identity: str = admin.file) -> str:
    """The kubeconfig of the administrator or a component. Raises OSError without certificates."""

    def encoded(path: str | Path) -> str:
        return base64.b64encode(Path(path).read_bytes()).decode()

    certificate, key = pem_of(pki, identity)
    return TEMPLATE.format(
        context=context_of(cluster),
        address=address,
        ca=encoded(pki / f"{CLUSTER_CA}.crt"),
        certificate=encoded(certificate),
        key=encoded(key),
    )
