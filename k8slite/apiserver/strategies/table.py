"""The table of strategies by resource. Other kinds use the ordinary one."""

from __future__ import annotations

from k8slite.api.kinds import KIND, Kind
from k8slite.apiserver.kind_table import is_custom
from k8slite.apiserver.strategies.custom import CustomStrategy, DefinitionStrategy
from k8slite.apiserver.strategies.namespaces import NamespaceStrategy
from k8slite.apiserver.strategies.pods import PodStrategy
from k8slite.apiserver.strategies.services import ServiceStrategy
from k8slite.apiserver.strategies.simple import (
    CertificateStrategy,
    ConfirmedStrategy,
    ResourceSliceStrategy,
    StatefulSetStrategy,
)
from k8slite.apiserver.strategies.strategy import Strategy

_ORDINARY = Strategy()
_CONFIRMED = ConfirmedStrategy()
_CUSTOM = CustomStrategy()

_STRATEGIES: dict[str, Strategy] = {
    "pods": PodStrategy(),
    "services": ServiceStrategy(),
    "statefulsets.apps": StatefulSetStrategy(),
    "resourceslices.resource.k8s.io": ResourceSliceStrategy(),
    "namespaces": NamespaceStrategy(),
    "certificatesigningrequests.certificates.k8s.io": CertificateStrategy(),
    "leases.coordination.k8s.io": _CONFIRMED,
    "volumeattachments.storage.k8s.io": _CONFIRMED,
    "csinodes.storage.k8s.io": _CONFIRMED,
    "csidrivers.storage.k8s.io": _CONFIRMED,
    "csistoragecapacities.storage.k8s.io": _CONFIRMED,
    **{name: _CONFIRMED for name in KIND if name.endswith(".admissionregistration.k8s.io")},
    "poddisruptionbudgets.policy": _CONFIRMED,
    "runtimeclasses.node.k8s.io": _CONFIRMED,
    "apiservices.apiregistration.k8s.io": _CONFIRMED,
    "customresourcedefinitions.apiextensions.k8s.io": DefinitionStrategy(),
}


def strategy_of(kind: Kind) -> Strategy:
    """Return the strategy of a kind."""
    found = _STRATEGIES.get(kind.resource)
    if found is not None:
        return found
    return _CUSTOM if is_custom(kind) else _ORDINARY
