"""Updates bootstrap objects that an older server created.

Missing permissions and subjects are added, but none are removed, as an administrator may have added
them. Objects whose annotation for automatic updates is `false` are left alone.
"""

from __future__ import annotations

from k8slite.api.helpers.rbac import uncovered
from k8slite.api.kinds import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, ROLE_BINDINGS, ROLES, Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.strategies import set_generation
from k8slite.apiserver.flow.control import FLOW_SCHEMAS, LEVELS

ROLE_AUTOMATIC = "rbac.authorization.kubernetes.io/autoupdate"
FLOW_AUTOMATIC = "apf.kubernetes.io/autoupdate-spec"
OWN_SPEC = "exempt"
"""The priority level whose shares administrators may change."""


def renewed(kind: Kind, found: Obj, wanted: Obj) -> Obj | None:
    """Return `found` with the missing parts of the defaulted `wanted` added, or None if it is
    complete.
    """
    new = copy(found)
    annotations = found["metadata"].get("annotations") or {}
    if kind in (FLOW_SCHEMAS, LEVELS):
        if annotations.get(FLOW_AUTOMATIC) == "true" and found["metadata"]["name"] != OWN_SPEC:
            new["spec"] = wanted["spec"]
            set_generation(kind, new, found)
    elif annotations.get(ROLE_AUTOMATIC) != "false":
        if kind in (ROLES, CLUSTER_ROLES):
            _add_rules(new, wanted)
        elif kind in (ROLE_BINDINGS, CLUSTER_ROLE_BINDINGS):
            _add_subjects(new, wanted)
    return None if new == found else new


def _add_rules(role: Obj, wanted: Obj) -> None:
    if wanted.get("aggregationRule"):  # filled by a controller
        return
    held = role.get("rules") or []
    missing = [rule for rule in wanted.get("rules") or () if uncovered(held, [rule])]
    if missing:
        role["rules"] = [*held, *missing]


def _add_subjects(binding: Obj, wanted: Obj) -> None:
    held = binding.get("subjects") or []
    missing = [each for each in wanted.get("subjects") or () if each not in held]
    if missing:
        binding["subjects"] = [*held, *missing]
