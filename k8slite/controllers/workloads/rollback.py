"""Rollback of a Deployment by an annotation (pure).

`kubectl rollout undo` writes the old template itself. Older clients only name the revision (0: the
previous one) and leave the rest to the controller.
"""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.api import meta
from k8slite.api.kinds import DEPLOYMENTS
from k8slite.api.meta import Obj, copy, name
from k8slite.api.values.numbers import int_or_none
from k8slite.controllers.actions import Action, Note, Update
from k8slite.controllers.workloads.revisions import (
    NOT_CARRIED,
    ROLLBACK_TO,
    carried_annotations,
    find_new,
    revision_of,
    without_hash,
)


def wanted_revision(deployment: Obj) -> int | None:
    """Return the requested revision, or None if there is none or it is invalid."""
    return int_or_none(meta.annotations(deployment).get(ROLLBACK_TO, ""))


def roll_back(deployment: Obj, replica_sets: Sequence[Obj]) -> list[Action]:
    """Restore template and annotations of the revision. The request is removed in any case."""
    new = find_new(deployment, replica_sets)
    wanted = wanted_revision(deployment)
    if not wanted:
        earlier = [revision_of(o) for o in replica_sets if o is not new]
        wanted = max(earlier, default=0)
    found = next((o for o in replica_sets if wanted and revision_of(o) == wanted), None)
    changed = copy(deployment)
    annotations = changed["metadata"]["annotations"]
    del annotations[ROLLBACK_TO]
    if found is None:
        what = "the revision to rollback to" if wanted else "last revision"
        told = "Warning", "DeploymentRollbackRevisionNotFound", f"Unable to find {what}."
    elif found is new:
        same = f'contains the same template as current deployment "{name(deployment)}"'
        told = "Warning", "DeploymentRollbackTemplateUnchanged", f"The rollback revision {same}"
    else:
        changed["spec"]["template"] = copy(without_hash(found["spec"]["template"]))
        kept = {k: v for k, v in annotations.items() if k in NOT_CARRIED}
        changed["metadata"]["annotations"] = {**carried_annotations(found), **kept}
        done = f'Rolled back deployment "{name(deployment)}" to revision {wanted}'
        told = "Normal", "DeploymentRollback", done
    return [Update(DEPLOYMENTS, changed), Note(deployment, *told)]
