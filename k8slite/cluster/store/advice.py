"""Recovery advice for a store that has lost quorum (pure)."""

from __future__ import annotations

from typing import Final

FORCE_ADVICE: Final = (
    "`k8slite repair --force-new-quorum` continues from the most advanced survivor, which may lack "
    "the latest writes; `k8slite restore FILE` goes back to a backup"
)
_RESTORE_BESIDE: Final = (
    "restore a backup as another cluster with `k8slite restore FILE --name NEW`. This cluster's "
    "volumes may have newer data, which `k8slite down` would delete"
)
NO_SURVIVOR: Final = (
    f"No member has usable data: put a member's directory back, or {_RESTORE_BESIDE}"
)
NO_REACHABLE_SURVIVOR: Final = (
    "No member with usable data is up: bring one back with `k8slite chaos heal NAME`, or "
    f"{_RESTORE_BESIDE}"
)
FORCE_INTERRUPTED: Final = (
    "forcing a new quorum was interrupted: complete it with `k8slite repair --force-new-quorum`"
)


def cause_of(error: str) -> str:
    """Strip the advice from a member's error, since it applies only to standalone raftkv."""
    return error.partition("; ")[0]
