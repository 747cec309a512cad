"""The template from which supervisors and zygotes are forked: `cluster/processes/template.py`."""

from __future__ import annotations

import importlib
from typing import Final

from k8slite.cluster.forked.components import MODULES
from k8slite.cluster.processes import template
from k8slite.cluster.processes.zygote import prepare_sharing
from k8slite.programs import supervisor, zygote

RARE_ROLES: Final = ("etcd", "fleet")
"""The roles that a zygote imports itself, if its cluster has them."""
OF_SUPERVISOR: Final = (
    "k8slite.cluster.supervision.daemon",
    "k8slite.cluster.supervision.lifecycle",
    "k8slite.cluster.identity.kubeconfig",
    "k8slite.cluster.identity.pki",
)


def _load() -> None:
    for role in MODULES:
        if role not in RARE_ROLES:
            zygote._load(role)
    for module in OF_SUPERVISOR:
        importlib.import_module(module)
    prepare_sharing()


def _supervise(arguments: list[str]) -> int:
    return supervisor.main(arguments, zygote.run)


if __name__ == "__main__":
    template.serve(_load, _supervise)
