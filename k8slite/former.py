"""Adapters for released functions of the components, which nothing in k8slite calls any more.

`k8slite.moved` gives them their former import paths. Those of the lab are in `lab/former`.
"""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Any

from k8slite.api.meta import Obj
from k8slite.apiserver.auth.jose import PublicKey, read_key_set
from k8slite.cluster.nodes.settings import use_cluster_mirrors
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.kubelet.eviction.ranking import Using, Verdict, exceeded_limit
from k8slite.kubelet.images.credentials import BadCredentials, Credential, parse_config
from k8slite.kubelet.images.helpers import helper_for
from k8slite.network.firewall import loopback_error

log = logging.getLogger(__name__)


def with_optional_old(rule: Obj, source: str) -> str:
    """Return the source unchanged. The type checker needs no rewrite for an optional `oldSelf`."""
    return source


def read_keys(document: Any) -> dict[str, PublicKey]:
    """Return the last key of each id in a JSON Web Key Set. Raises ValueError."""
    return dict(read_key_set(document))


def use_mirrors(spec: ClusterSpec, directory: Path) -> None:
    """Call `use_cluster_mirrors`. This is its released form, and `directory` is not used."""
    use_cluster_mirrors(spec)


def over_limits(pod: Obj, used: Using) -> Verdict | None:
    """Return the verdict if the pod exceeds its own local storage limits, regardless of the node's
    free space.
    """
    found = exceeded_limit(pod, used)
    return None if found is None else Verdict("Evicted", found[1])


def ask_helper(config: bytes, repository: str) -> list[Credential]:
    """Return the helper's credentials for an image's `DOMAIN/PATH`; empty if there is no helper or
    it fails.
    """
    try:
        helper = helper_for(parse_config(config), repository.partition("/")[0])
    except BadCredentials:
        return []
    return helper.ask(log.warning) if helper else []


def why_no_loopback() -> str:
    """Return `loopback_error` as a message, or "" if there is none."""
    error = loopback_error()
    return (error.strerror or str(error)) if error else ""
