"""Repairs of invalid metadata, with Kubernetes' warnings."""

from __future__ import annotations

from k8slite.api.apply.ownership import is_entry
from k8slite.api.meta import Obj
from k8slite.apiserver.request.call import Call


def drop_repeated_owners(call: Call, obj: Obj, when: str = "") -> None:
    """Remove duplicate owner references."""
    metadata = obj["metadata"]
    kept: dict[frozenset[object], Obj] = {}
    repeated: list[str] = []
    for owner in metadata.get("ownerReferences") or ():
        if (fields := frozenset(owner.items())) in kept:
            repeated.append(owner.get("uid", ""))
        else:
            kept[fields] = owner
    if repeated:
        metadata["ownerReferences"] = list(kept.values())
        call.warn(
            f".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner "
            "references in 1.20+, and may reject such requests as early as 1.24; please fix your "
            f"requests; duplicate UID(s) observed: {', '.join(repeated)}"
        )


def keep_field_owners(call: Call, obj: Obj, before: list[Obj] | None) -> None:
    """Restore managedFields if admission has made them invalid."""
    metadata = obj["metadata"]
    after = metadata.get("managedFields")
    if after is before or not after:
        return
    for i, entry in enumerate(after):
        if is_entry(entry):
            continue
        why = "invalid fields" if entry.get("fieldsType") else "missing fieldsType"
        call.warn(
            ".metadata.managedFields was in an invalid state after admission; this could be caused "
            "by an outdated mutating admission controller; please fix your requests: "
            f"{why} in managed fields entry {i}"
        )
        metadata["managedFields"] = before
        return
