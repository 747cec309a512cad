"""Errors of the API: the Status object, its reasons and codes, and kube-apiserver's exact messages.

`ApiError` is raised by the server's handlers and by the client. So controllers behave the same with
an in-process server and over the network. A `FieldError` is one invalid field; `invalid` combines
several.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Any, NamedTuple

import orjson

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj

NOT_FOUND, CONFLICT = 404, 409

REQUIRED = "Required value"
INVALID = "Invalid value"
NOT_SUPPORTED = "Unsupported value"
FORBIDDEN = "Forbidden"
DUPLICATE = "Duplicate value"
VALUE_NOT_FOUND = "Not found"
TOO_LONG = "Too long"
TOO_MANY = "Too many"
INTERNAL = "Internal error"
TYPE_INVALID = "TypeInvalid"

_CAUSE_REASONS = {
    REQUIRED: "FieldValueRequired",
    INVALID: "FieldValueInvalid",
    NOT_SUPPORTED: "FieldValueNotSupported",
    FORBIDDEN: "FieldValueForbidden",
    DUPLICATE: "FieldValueDuplicate",
    VALUE_NOT_FOUND: "FieldValueNotFound",
    TOO_LONG: "FieldValueTooLong",
    TOO_MANY: "FieldValueTooMany",
    INTERNAL: "InternalError",
    TYPE_INVALID: "FieldValueTypeInvalid",
}
OMITTED = object()
"""An invalid value that is not shown."""
_WITHOUT_VALUE = frozenset((REQUIRED, FORBIDDEN, TOO_LONG, INTERNAL))


class FieldError(NamedTuple):
    """One invalid field.

    `type` is one of the constants above. `field` is a path such as "spec.ports[0].name".
    """

    type: str
    field: str
    bad_value: Any = ""
    detail: str = ""

    def body(self) -> str:
        """Return the message without the field, such as `Invalid value: 70000: must be between 1
        and 65535, inclusive`.
        """
        label = INVALID if self.type is TYPE_INVALID else self.type
        hidden = self.type in _WITHOUT_VALUE or self.bad_value is OMITTED
        text = label if hidden else f"{label}: {_show(self.bad_value)}"
        return f"{text}: {self.detail}" if self.detail else text

    def message(self) -> str:
        return f"{self.field}: {self.body()}"

    def cause(self) -> Obj:
        return {"reason": _CAUSE_REASONS[self.type], "message": self.body(), "field": self.field}


def required(field: str, detail: str = "") -> FieldError:
    return FieldError(REQUIRED, field, "", detail)


def invalid_value(field: str, value: Any, detail: str = "") -> FieldError:
    return FieldError(INVALID, field, value, detail)


def forbidden_field(field: str, detail: str = "") -> FieldError:
    return FieldError(FORBIDDEN, field, "", detail)


def duplicate(field: str, value: Any, detail: str = "") -> FieldError:
    return FieldError(DUPLICATE, field, value, detail)


def not_found_value(field: str, value: Any, detail: str = "") -> FieldError:
    return FieldError(VALUE_NOT_FOUND, field, value, detail)


def too_long(field: str, maximum: int) -> FieldError:
    return FieldError(TOO_LONG, field, "", f"may not be more than {maximum} bytes")


def too_many(field: str, actual: int, maximum: int) -> FieldError:
    things = "item" if maximum == 1 else "items"
    return FieldError(TOO_MANY, field, actual, f"must have at most {maximum} {things}")


def not_supported(field: str, value: Any, supported: Iterable[str]) -> FieldError:
    """Build an "Unsupported value" field error.

    `supported` is listed in the given order. kube-apiserver sorts most such lists.
    """
    quoted = ", ".join(quote(s) for s in supported)
    return FieldError(NOT_SUPPORTED, field, value, f"supported values: {quoted}" if quoted else "")


def quote(text: str) -> str:
    """Quote and escape a string like Go's %q, leaving printable characters unchanged."""
    if text.isprintable():
        return orjson.dumps(text).decode()
    return '"' + "".join(map(_quoted, text)) + '"'


_ESCAPES = dict(zip("\a\b\f\n\r\t\v", "abfnrtv", strict=True))


def _quoted(char: str) -> str:
    if char in '"\\':
        return f"\\{char}"
    if char.isprintable():
        return char
    if char in _ESCAPES:
        return f"\\{_ESCAPES[char]}"
    code = ord(char)
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def _show(value: Any) -> str:
    if value is None:
        return "null"
    if value is True or value is False:
        return "true" if value else "false"
    if isinstance(value, str):
        return quote(value)
    if isinstance(value, int):
        return str(value)
    return go_json(value)


_FOR_HTML = {ord(c): f"\\u{ord(c):04x}" for c in "<>&\u2028\u2029"}


def go_text(value: Any) -> str:
    """Format a JSON value like Go's %v: `map[a:1 b:[x <nil>]]`."""
    if isinstance(value, dict):
        return f"map[{' '.join(f'{k}:{go_text(v)}' for k, v in sorted(value.items()))}]"
    if isinstance(value, list):
        return f"[{' '.join(map(go_text, value))}]"
    if value is None:
        return "<nil>"
    return str(value).lower() if isinstance(value, bool) else str(value)


def go_json(value: Any) -> str:
    """Format like Go's JSON encoder, which escapes HTML."""
    return orjson.dumps(value).decode().translate(_FOR_HTML)


class ApiError(Exception):
    """An error response from the Kubernetes API.

    `code` is the HTTP status and `reason` is the Status reason. `retry_after` is in seconds, or
    None. `continue_` is a token for continuing an expired list.
    """

    def __init__(
        self,
        code: int,
        reason: str,
        message: str,
        details: Obj | None = None,
        retry_after: int | None = None,
        continue_: str = "",
    ) -> None:
        super().__init__(message)
        self.continue_ = continue_
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details
        self.retry_after = retry_after

    def __repr__(self) -> str:
        return f"ApiError({self.code}, {self.reason!r}, {self.message!r})"

    def to_status(self) -> Obj:
        """Return the error as a `Status` object, as an API server sends it."""
        status: Obj = {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {"continue": self.continue_} if self.continue_ else {},
            "status": "Failure",
            "message": self.message,
        }
        if self.reason:
            status["reason"] = self.reason
        details = self.details
        if self.retry_after is not None:
            details = {**(details or {}), "retryAfterSeconds": self.retry_after}
        if details is not None:
            status["details"] = details
        status["code"] = self.code
        return status


class ignoring(AbstractContextManager["ignoring"]):
    """Suppresses an ApiError that has one of these HTTP codes."""

    def __init__(self, *codes: int) -> None:
        self._codes = codes

    def __exit__(self, kind: object, error: object, traceback: object) -> bool:
        return isinstance(error, ApiError) and error.code in self._codes


def from_status(status: Obj, code: int = 0) -> ApiError:
    """Convert a Status object. `code` gives the HTTP status, used if the object has none."""
    details = status.get("details")
    return ApiError(
        status.get("code") or code or 500,
        status.get("reason", ""),
        status.get("message", ""),
        details,
        (details or {}).get("retryAfterSeconds"),
    )


def success(details: Obj | None = None) -> Obj:
    """Return the Status in the response to a deletion."""
    status: Obj = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    if details is not None:
        status["details"] = details
    return status


def _resource_details(kind: Kind | None, name: str) -> Obj:
    details: Obj = {}
    if name:
        details["name"] = name
    if kind is not None:
        if kind.group:
            details["group"] = kind.group
        details["kind"] = kind.plural
    return details


def not_found(kind: Kind, name: str) -> ApiError:
    message = f"{kind.resource} {quote(name)} not found"
    return ApiError(404, "NotFound", message, _resource_details(kind, name))


def resource_not_found() -> ApiError:
    """Build the 404 error for an unknown resource in a served group."""
    return ApiError(404, "NotFound", "the server could not find the requested resource", {})


def already_exists(kind: Kind, name: str) -> ApiError:
    message = f"{kind.resource} {quote(name)} already exists"
    return ApiError(409, "AlreadyExists", message, _resource_details(kind, name))


MODIFIED = (
    "the object has been modified; please apply your changes to the latest version and try again"
)


def conflict(kind: Kind, name: str, message: str = MODIFIED, *, subresource: str = "") -> ApiError:
    """Build a 409 Conflict error.

    With `subresource`, the message names it, as in "pods/binding". kube-apiserver does the same in
    some cases.
    """
    resource = kind.resource
    details = _resource_details(kind, name)
    if subresource:
        resource = f"{kind.plural}/{subresource}" + (f".{kind.group}" if kind.group else "")
        details["kind"] = f"{kind.plural}/{subresource}"
    text = f"Operation cannot be fulfilled on {resource} {quote(name)}: {message}"
    return ApiError(409, "Conflict", text, details)


def conflict_kind(kind: str, group: str, name: str, message: str) -> ApiError:
    """Build a 409 Conflict error for a kind that is not a resource."""
    qualified = f"{kind}.{group}" if group else kind
    text = f"Operation cannot be fulfilled on {qualified} {quote(name)}: {message}"
    details = {"name": name, **({"group": group} if group else {}), "kind": kind}
    return ApiError(409, "Conflict", text, details)


def apply_conflict(causes: Sequence[tuple[str, str]]) -> ApiError:
    """Build the 409 error for server-side apply conflicts.

    `causes` gives each conflict's manager (`"one"` or `"one" using v1`) and field path.
    """
    rows = [
        {"reason": "FieldManagerConflict", "message": f"conflict with {manager}", "field": path}
        for manager, path in causes
    ]
    if len(causes) == 1:
        text = f"Apply failed with 1 conflict: conflict with {causes[0][0]}: {causes[0][1]}"
    else:
        groups: dict[str, list[str]] = {}
        for manager, path in causes:
            groups.setdefault(manager, []).append(path)
        lines = [
            line
            for manager, paths in groups.items()
            for line in (f"conflicts with {manager}:", *(f"- {p}" for p in paths))
        ]
        text = f"Apply failed with {len(causes)} conflicts: " + "\n".join(lines)
    return ApiError(409, "Conflict", text, {"causes": rows})


def invalid(kind: Kind, name: str, errors: Sequence[FieldError]) -> ApiError:
    """Build a 422 Invalid error with a cause for each invalid field."""
    return invalid_kind(kind.kind, kind.group, name, errors)


REFUSAL_LENGTH_MAX = 1024 * 1024


def _within_limit(errors: Sequence[FieldError]) -> Sequence[FieldError]:
    """Truncate a list of errors to a bounded total length.

    Each error about a long list may quote the whole list, which could add up to gigabytes.
    """
    length = 0
    for count, error in enumerate(errors, 1):
        length += len(error.message())
        if length > REFUSAL_LENGTH_MAX:
            return errors[:count]
    return errors


def invalid_kind(kind: str, group: str, name: str, errors: Sequence[FieldError]) -> ApiError:
    """Build an Invalid error for a kind that is not a resource, such as CreateOptions."""
    qualified = f"{kind}.{group}" if group else kind
    errors = _within_limit(errors)
    messages = list(dict.fromkeys(e.message() for e in errors))
    text = messages[0] if len(messages) == 1 else f"[{', '.join(messages)}]"
    details: Obj = {"name": name} if name else {}
    if group:
        details["group"] = group
    if kind:
        details["kind"] = kind
    if errors:
        details["causes"] = [e.cause() for e in errors]
    message = f"{qualified} {quote(name)} is invalid" + (f": {text}" if errors else "")
    return ApiError(422, "Invalid", message, details)


def too_large(why: str) -> ApiError:
    return ApiError(413, "RequestEntityTooLarge", f"Request entity too large: {why}", {})


def bad_request(message: str) -> ApiError:
    return ApiError(400, "BadRequest", message)


def forbidden(kind: Kind | None, name: str, message: str) -> ApiError:
    """Build a 403 error such as `pods "x" is forbidden: MESSAGE`. The name is optional."""
    if kind is None:
        return ApiError(403, "Forbidden", f"forbidden: {message}", {})
    text = f"{kind.resource} {quote(name)}" if name else kind.resource
    return ApiError(
        403, "Forbidden", f"{text} is forbidden: {message}", _resource_details(kind, name)
    )


def unauthorized() -> ApiError:
    return ApiError(401, "Unauthorized", "Unauthorized")


def expired(
    message: str = "The resourceVersion for the provided list is too old.", continue_: str = ""
) -> ApiError:
    """Build a 410 Expired error, which tells the client to list again."""
    return ApiError(410, "Expired", message, continue_=continue_)


def too_old_resource_version(requested: int, oldest: int) -> ApiError:
    return expired(f"too old resource version: {requested} ({oldest})")


def too_large_resource_version(requested: int, current: int) -> ApiError:
    """Build the 504 error that client-go's reflector recognizes as a too large version."""
    message = f"Too large resource version: {requested}, current: {current}"
    return ApiError(
        504,
        "Timeout",
        f"Timeout: {message}",
        {
            "causes": [
                {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
            ],
            "retryAfterSeconds": 1,
        },
        1,
    )


def method_not_supported() -> ApiError:
    message = "the server does not allow this method on the requested resource"
    return ApiError(405, "MethodNotAllowed", message, {})


def too_many_requests(message: str, retry_after: int = 1, causes: Sequence[Obj] = ()) -> ApiError:
    details = {"causes": list(causes)} if causes else None
    return ApiError(429, "TooManyRequests", message, details, retry_after)


def internal(message: str) -> ApiError:
    cause = {"causes": [{"message": message}]}
    return ApiError(500, "InternalError", f"Internal error occurred: {message}", cause)


def plain_internal(message: str) -> ApiError:
    """Build a 500 error without a reason, as kube-apiserver does for untyped errors."""
    return ApiError(500, "", message)


def service_unavailable(message: str) -> ApiError:
    return ApiError(503, "ServiceUnavailable", message)


def unsupported_media_type() -> ApiError:
    return ApiError(415, "UnsupportedMediaType", "415: Unsupported Media Type", {})


def unknown_format(accepted: Sequence[str]) -> ApiError:
    message = (
        "the body of the request was in an unknown format - accepted media types include: "
        + ", ".join(accepted)
    )
    return ApiError(415, "UnsupportedMediaType", message)


def not_acceptable(accepted: Sequence[str]) -> ApiError:
    message = "only the following media types are accepted: " + ", ".join(accepted)
    return ApiError(406, "NotAcceptable", message)


def rejected_patch() -> ApiError:
    """Build the 422 error for a JSON patch with a failed test or a missing path."""
    message = "the server rejected our request due to an error in our request"
    return ApiError(422, "Invalid", message, {})
