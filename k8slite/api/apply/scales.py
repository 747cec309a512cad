"""Field ownership for the subresource scale, whose only owned field is spec.replicas.

Before a Scale is applied, it gets the owners of the workload's field. Afterwards, changes of these
are copied back to the workload.
"""

from __future__ import annotations

from k8slite.api.apply.fields import Path
from k8slite.api.apply.ownership import Owners, read_owners, write_owners
from k8slite.api.meta import Obj

_REPLICAS = ("f:spec", "f:replicas")
_VERSION = "autoscaling/v1"


def take_owners(scale: Obj, workload: Obj, field: Path) -> None:
    """Copy the owners of the workload's field to the Scale."""
    owners: Owners = {
        owner._replace(api_version=_VERSION): (frozenset((_REPLICAS,)), time)
        for owner, (paths, time) in read_owners(workload).items()
        if field in paths
    }
    write_owners(scale, owners)


def give_owners_back(scale: Obj, workload: Obj, field: Path, api_version: str) -> None:
    """Copy changed owners of the Scale's field to the workload."""
    left = {owner: paths for owner, (paths, _) in read_owners(scale).items() if _REPLICAS in paths}
    owners = read_owners(workload)
    for owner, (paths, time) in list(owners.items()):
        if field in paths and left.pop(owner._replace(api_version=_VERSION), None) is None:
            owners[owner] = (paths - {field}, time)
    for owner in left:
        owners[owner._replace(api_version=api_version)] = ({field}, "")
    write_owners(workload, owners)
