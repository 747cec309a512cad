"""Strategies for custom resources, which follow the definition's schema, and for definitions."""

from __future__ import annotations

from k8slite.api.custom.nested_schemas import normalise_schemas
from k8slite.api.custom.shape import apply_schema_defaults, prune, read_embedded_metadata
from k8slite.api.custom_kinds import validate_custom
from k8slite.api.encoding.codec import IGNORE
from k8slite.api.encoding.normalise import BadValue, WrongType
from k8slite.api.equality import json_equal, write_whole_numbers
from k8slite.api.meta import Obj, set_condition
from k8slite.api.status import ApiError, FieldError, bad_request, invalid_value, quote
from k8slite.api.validation.objectmeta import (
    validate_meta,
    validate_meta_update,
)
from k8slite.api.values import names
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.custom_versions import definition_of
from k8slite.apiserver.strategies.strategy import Strategy

CLEANUP = "customresourcecleanup.apiextensions.k8s.io"


class CustomStrategy(Strategy):
    """The strategy for custom resources, which follows their CRD's schema."""

    unconditional_update = False

    def decoded(self, call: Call, obj: Obj, level: str) -> None:
        unknown: list[str] = []
        error = prune(definition_of(call.context, call.kind).schema, obj, unknown)
        if error is not None:
            raise _cannot_be_handled(call, error.message())
        shown = [f"unknown field {quote(path)}" for path in unknown]
        if shown and level == "Strict":
            raise _cannot_be_handled(call, f"strict decoding error: {', '.join(shown)}")
        for problem in shown if level == "Warn" else ():
            call.warn(problem)

    def merged(self, call: Call, obj: Obj) -> None:
        # The type check of the apply, or validation, reports what this cannot read.
        read_embedded_metadata(definition_of(call.context, call.kind).schema, obj, [])

    def prepare_store(self, call: Call, obj: Obj, *, applied: bool) -> None:
        # An applied object is pruned only now, because validation must see a null that it refuses.
        if applied:
            self.decoded(call, obj, IGNORE)
        write_whole_numbers(obj)

    def defaults(self, call: Call, obj: Obj) -> None:
        apply_schema_defaults(definition_of(call.context, call.kind).schema, obj)

    def prepare_create(self, call: Call, obj: Obj) -> None:
        if definition_of(call.context, call.kind).terminating:
            message = "create not allowed while custom resource definition is terminating"
            raise ApiError(405, "MethodNotAllowed", message, {})
        obj["metadata"]["generation"] = 1
        if "status" in call.kind.subresources:
            obj.pop("status", None)
            # A default status tells that no controller has seen it yet. Other versions get that of
            # the stored version when they are read.
            if call.kind.stored_as in ("", call.kind.api_version):
                self.defaults(call, obj)

    def prepare_update(self, call: Call, new: Obj, old: Obj) -> None:
        ignored = {"metadata"}
        if "status" in call.kind.subresources:
            ignored.add("status")
            _take(new, old, "status")
        wanted = [{k: v for k, v in obj.items() if k not in ignored} for obj in (new, old)]
        if not json_equal(wanted[0], wanted[1]):
            new["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def prepare_status(self, call: Call, new: Obj, old: Obj) -> None:
        owners = new["metadata"].get("managedFields")  # they contain the managers of the status
        for key in [*new, *old]:
            if key not in ("status", "apiVersion", "kind"):
                _take(new, old, key)
        new["metadata"] = {**old["metadata"]}
        new["metadata"].pop("managedFields", None)
        if owners:
            new["metadata"]["managedFields"] = owners

    def validate_create(self, call: Call, obj: Obj) -> list[FieldError]:
        if "status" in call.kind.subresources:
            # Only a default status is left, which kube-apiserver adds after it has validated.
            obj = {name: value for name, value in obj.items() if name != "status"}
        return _validate_kind(call, obj) or [
            *_validate_meta(call, obj, names.check_dns_subdomain),
            *validate_custom(definition_of(call.context, call.kind), obj),
        ]

    def validate_update(self, call: Call, new: Obj, old: Obj) -> list[FieldError]:
        return _validate_update(call, new, old, is_status=False)

    def validate_status(self, call: Call, new: Obj, old: Obj) -> list[FieldError]:
        """Validate a status update. As upstream, paths in the messages are relative to `status`."""
        if new.get("status") is None and old.get("status") is None:  # that counts as unchanged
            new = {name: value for name, value in new.items() if name != "status"}
        return [
            error._replace(
                field="status" if error.detail.startswith('"status') else error.field,
                detail=error.detail.removeprefix("status."),
            )
            for error in _validate_update(call, new, old, is_status=True)
        ]


class DefinitionStrategy(Strategy):
    """The strategy for CRDs, which are removed only after all of their custom resources."""

    unconditional_update = False
    deletion_finalizers = (CLEANUP,)

    def decoded(self, call: Call, obj: Obj, level: str) -> None:
        try:
            normalise_schemas(obj)
        except (WrongType, BadValue) as error:
            raise _cannot_be_handled(call, str(error)) from error

    def merged(self, call: Call, obj: Obj) -> None:
        self.decoded(call, obj, IGNORE)

    def mark_deleted(self, obj: Obj) -> None:
        condition = {
            "type": "Terminating",
            "status": "True",
            "reason": "InstanceDeletionPending",
            "message": "CustomResourceDefinition marked for deletion; "
            "CustomResource deletion will begin soon",
        }
        set_condition(obj.setdefault("status", {}), condition, obj["metadata"]["deletionTimestamp"])


def _cannot_be_handled(call: Call, why: str) -> ApiError:
    kind, version = call.kind.kind, call.kind.version
    return bad_request(f'{kind} in version "{version}" cannot be handled as a {kind}: {why}')


def _validate_update(call: Call, new: Obj, old: Obj, *, is_status: bool) -> list[FieldError]:
    custom = definition_of(call.context, call.kind)
    return _validate_kind(call, new) or [
        *_validate_meta(call, new, names.check_path_segment),
        *validate_meta_update(new, old),
        *validate_custom(custom, new, old, call.warn, checks_embedded=not is_status),
    ]


def _validate_meta(call: Call, obj: Obj, check: names.Check) -> list[FieldError]:
    return validate_meta(obj["metadata"], call.kind.namespaced, check, "metadata", custom=True)


def _validate_kind(call: Call, obj: Obj) -> list[FieldError]:
    if obj["kind"] == call.kind.kind:
        return []
    return [invalid_value("kind", obj["kind"], f"must be {call.kind.kind}")]


def _take(new: Obj, old: Obj, key: str) -> None:
    if key in old:
        new[key] = old[key]
    else:
        new.pop(key, None)
