"""The template from which supervisors and zygotes are forked: `cluster/processes/template.py`."""

from __future__ import annotations

import importlib
from typing import Final

from k8slite.cluster.processes import template
from k8slite.cluster.processes.zygote import prepare_sharing
from k8slite.programs import supervisor, zygote

RARE_ROLES: Final = ("etcd", "fleet")
"""The roles that a zygote imports itself, if its cluster has them."""
OTHER_MODULES: Final = (
    "cryptography.hazmat.backends.openssl",
    "k8slite.api.encoding.yaml_dialect",
    "k8slite.apiserver.audit.files",
    "k8slite.apiserver.audit.log",
    "k8slite.apiserver.http.http2_connection",
    "k8slite.cluster.egress.blocking",
    "k8slite.cluster.egress.refusing",
    "k8slite.cluster.state.creation_log",
    "k8slite.cluster.host.requirements",
    "k8slite.cluster.nodes.host_access",
    "k8slite.cluster.forwarding.relaying",
    "k8slite.cluster.supervision.load_balancer",
    "k8slite.lab.injection.processes.injector",
    "k8slite.lab.injection.processes.inspection.inspector",
    "k8slite.lab.injection.processes.pods.injector",
    "k8slite.lab.injection.processes.pods.kubelet_requests",
    "k8slite.lab.injection.processes.requests",
    "k8slite.network.control_planes",
    "k8slite.network.firewall",
    "k8slite.cluster.supervision.daemon",
    "k8slite.cluster.supervision.lifecycle",
    "k8slite.cluster.identity.kubeconfig",
    "k8slite.cluster.identity.pki",
)


def _load() -> None:
    from k8slite.api import schema
    from k8slite.cluster.forked.components import MODULES

    for role in MODULES:
        if role not in RARE_ROLES:
            zygote._load(role)
    for module in OTHER_MODULES:
        importlib.import_module(module)
    schema.type_of_gvk("", "v1", "Pod")  # reads the schema of all kinds
    prepare_sharing()


def _supervise(arguments: list[str]) -> int:
    return supervisor.main(arguments, zygote.run)


if __name__ == "__main__":
    template.serve(_load, _supervise)
