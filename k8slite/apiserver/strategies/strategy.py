"""The base Strategy, which subclasses extend with kind-specific rules for writes.

A Strategy says which parts of an object a write through the main path or through /status may
change, what else must be written in the same commit, and how the object is deleted. `writes` and
`deletes` implement the verbs and know no kinds.
"""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.api.defaults import apply_defaults
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError, FieldError
from k8slite.api.strategies import (
    prepare_for_create,
    prepare_for_status_update,
    prepare_for_update,
)
from k8slite.api.validation import validate_create, validate_update
from k8slite.api.validation.statuses import validate_status_update
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.store.base import Write


class Strategy:
    """The rules for an ordinary kind. Subclasses override what differs."""

    unconditional_update = True
    has_companions = False
    deletion_finalizers: tuple[str, ...] = ()
    """Added when the deletion of an object begins."""

    def decoded(self, call: Call, obj: Obj, level: str) -> None:
        """Remove fields that the kind does not have, as `level` says."""

    def merged(self, call: Call, obj: Obj) -> None:
        """Normalize the result of a server-side apply, which does not pass through `decoded`."""

    def prepare_store(self, call: Call, obj: Obj, *, applied: bool) -> None:
        """Bring a valid object into its stored form. `applied` is true for server-side apply."""

    def defaults(self, call: Call, obj: Obj) -> None:
        """Set defaults for missing fields."""
        apply_defaults(call.kind, obj)

    def validate_create(self, call: Call, obj: Obj) -> list[FieldError]:
        """Validate a new object, and return its errors."""
        return validate_create(call.kind, obj)

    def validate_update(self, call: Call, new: Obj, old: Obj) -> list[FieldError]:
        """Validate an update of the main resource, and return its errors."""
        return validate_update(call.kind, new, old)

    def validate_status(self, call: Call, new: Obj, old: Obj) -> list[FieldError]:
        """Validate an update through /status, and return its errors."""
        return validate_status_update(call.kind, new, old)

    def validate_part(self, call: Call, part: str, new: Obj, old: Obj) -> list[FieldError]:
        """Validate an update through any other subresource, and return its errors."""
        return self.validate_update(call, new, old)

    def prepare_create(self, call: Call, obj: Obj) -> None:
        """Reset fields that clients cannot set. Called after defaults and admission."""
        prepare_for_create(call.kind, obj)

    def prepare_update(self, call: Call, new: Obj, old: Obj) -> None:
        """Copy from `old` what an update through the main path cannot change."""
        prepare_for_update(call.kind, new, old)

    def prepare_status(self, call: Call, new: Obj, old: Obj) -> None:
        """Copy from `old` what an update through /status cannot change."""
        prepare_for_status_update(call.kind, new, old)

    async def extra_writes(self, call: Call, new: Obj | None, old: Obj | None) -> Sequence[Write]:
        """Return the other keys that must change in the same commit.

        This may set fields of `new`.

        After a conflict it is called again, with a fresh copy of `new`.
        """
        return ()

    def grace_seconds(self, obj: Obj, asked: int | None) -> int:
        """Return a deletion's grace period in seconds, or 0 to delete immediately."""
        return 0

    def is_finished(self, obj: Obj) -> bool:
        """Return whether an object that is being deleted may disappear once it has no
        finalizers.
        """
        return True

    def check_delete(self, call: Call, obj: Obj) -> ApiError | None:
        """Return why the object may not be deleted, or None."""
        return None

    def mark_deleted(self, obj: Obj) -> None:
        """Adjust an object whose deletionTimestamp has just been set."""
