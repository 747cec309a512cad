"""Parses and checks query parameters like kube-apiserver. Pure."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterator
from typing import NamedTuple

import orjson

from k8slite.api.kinds import Kind
from k8slite.api.selectors import (
    ALL_FIELDS,
    EVERYTHING,
    IN,
    FieldSelector,
    LabelSelector,
    fields_or_400,
    labels_or_400,
)
from k8slite.api.status import (
    FieldError,
    bad_request,
    forbidden_field,
    invalid_kind,
    invalid_value,
    not_supported,
    plain_internal,
    too_long,
)
from k8slite.api.values.numbers import NotANumber, parse_int
from k8slite.apiserver.http.message import Request
from k8slite.apiserver.http.request_info import is_true
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.events import Attribute
from raftkv.base import base64url

NOT_OLDER_THAN = "NotOlderThan"
EXACT = "Exact"
_GROUP = "meta.k8s.io"
_DIGITS_MAX = 20
_SHOWN_MAX = 64


class Selection(NamedTuple):
    """The label and field selector of a request.

    `converts` is the kind, if selectable fields differ between its versions. Entries must then have
    been converted by `custom_versions.prepare`.
    """

    labels: LabelSelector
    fields: FieldSelector
    converts: Kind | None = None

    @property
    def empty(self) -> bool:
        """Whether it selects everything."""
        return self.labels.empty and self.fields.empty

    def matches(self, entry: Entry) -> bool:
        """Return whether it selects this object."""
        labels, fields, converts = self
        if converts is not None and converts.version in entry.converted:
            obj = entry.converted[converts.version][1]
            return labels.matches(obj["metadata"].get("labels")) and fields.matches(obj)
        for path, value, equal in fields.terms:
            if (entry.field(path) == value) is not equal:
                return False
        return labels.empty or labels.matches(entry.labels())

    def required(self) -> Iterator[tuple[Attribute, str]]:
        """Yield the values that every selected object has."""
        for path, value, equal in self.fields.terms:
            if equal:
                yield Attribute(path), value
        for key, operator, values in self.labels.requirements:
            if operator == IN and len(values) == 1:
                yield Attribute(key, is_label=True), values[0]


class ListOptions(NamedTuple):
    """The options of list, watch and deletecollection. `resource_version` may be None."""

    selection: Selection
    resource_version: int | None
    match: str
    limit: int
    continue_: str
    timeout_seconds: int | None
    bookmarks: bool
    send_initial_events: bool | None


DEFAULTS = ListOptions(
    Selection(EVERYTHING, ALL_FIELDS),
    None,
    "",
    0,
    "",
    None,
    bookmarks=False,
    send_initial_events=None,
)
"""The options of a request without parameters."""


def list_options(call: Call, kind: Kind, *, watch: bool = False) -> ListOptions:
    """Parse the query parameters of a list or watch request.

    Raises ApiError 400 or 422, or 500 for a watch from an invalid version.
    """
    if not call.request.query_string:
        return DEFAULTS
    param = call.param
    fields = fields_or_400(kind, param("fieldSelector"))
    differs = kind.stored_as and any(term.path in kind.selectable for term in fields.terms)
    limit = integer(param("limit"))
    options = ListOptions(
        Selection(labels_or_400(param("labelSelector")), fields, kind if differs else None),
        None,
        param("resourceVersionMatch"),
        max(limit or 0, 0),
        param("continue"),
        integer(param("timeoutSeconds")),
        _boolean(call.request, "allowWatchBookmarks") or False,
        _boolean(call.request, "sendInitialEvents"),
    )
    problems = _check(options, param("resourceVersion"), watch=watch)
    if problems:
        raise invalid_kind("ListOptions", _GROUP, "", problems)
    version = resource_version(param("resourceVersion"), of_list=not watch)
    if version == 0 and not options.continue_:
        options = options._replace(limit=0)  # Kubernetes ignores the limit here
    return options._replace(resource_version=version)


def _check(options: ListOptions, version: str, *, watch: bool) -> list[FieldError]:
    field, match = "resourceVersionMatch", options.match
    problems: list[FieldError] = []
    initial = options.send_initial_events is not None
    if watch:
        if initial and match != NOT_OLDER_THAN:
            detail = f"sendInitialEvents requires setting {field} to {NOT_OLDER_THAN}"
            problems.append(forbidden_field(field, detail))
        if match and not initial:
            detail = f"{field} is forbidden for watch unless sendInitialEvents is provided"
            problems.append(forbidden_field(field, detail))
        if match not in ("", NOT_OLDER_THAN):
            problems.append(not_supported(field, match, [NOT_OLDER_THAN]))
        return problems
    if initial:
        problems.append(
            forbidden_field("sendInitialEvents", "sendInitialEvents is forbidden for list")
        )
    if not match:
        return problems
    if not version:
        problems.append(
            forbidden_field(field, f"{field} is forbidden unless resourceVersion is provided")
        )
    if options.continue_:
        problems.append(forbidden_field(field, f"{field} is forbidden when continue is provided"))
    if match not in (EXACT, NOT_OLDER_THAN):
        problems.append(not_supported(field, match, [EXACT, NOT_OLDER_THAN, ""]))
    elif match == EXACT and version == "0":
        problems.append(
            forbidden_field(field, f'{field} "exact" is forbidden for resourceVersion "0"')
        )
    return problems


def integer(text: str) -> int | None:
    if not text:
        return None
    try:
        return parse_int(text)
    except NotANumber as error:
        raise bad_request(str(error)) from None


def _shown(text: str) -> str:
    return text if len(text) <= _SHOWN_MAX else f"{text[:_SHOWN_MAX]}..."


def _boolean(request: Request, name: str) -> bool | None:
    values = request.query.get(name)
    if values is None:
        return None
    return is_true(values[0])


def resource_version(text: str, *, of_list: bool = False) -> int | None:
    """Parse a resourceVersion parameter, or return None if it is empty.

    An invalid value raises ApiError 400 for a list request, and 500 otherwise.
    """
    if not text:
        return None
    why = "invalid syntax"
    if text.isascii() and text.isdigit():
        if len(text) <= _DIGITS_MAX and int(text) < 2**64:
            return int(text)
        why = "value out of range"
    message = (
        f'resourceVersion: Invalid value: "{_shown(text)}": '
        f'strconv.ParseUint: parsing "{_shown(text)}": {why}'
    )
    if not of_list:
        raise plain_internal(message)
    raise bad_request(f"invalid resource version: {message}")


NEWEST = -1
"""As the revision of a continue token: continue with the newest state."""


def encode_continue(revision: int, start: str) -> str:
    """Return an opaque continue token: list from key `start` on, as of `revision`."""
    token = orjson.dumps({"v": "meta.k8s.io/v1", "rv": revision, "start": start})
    return base64.urlsafe_b64encode(token).decode().rstrip("=")


def decode_continue(text: str) -> tuple[int, str]:
    """Return (revision, start). Raises ApiError 400."""
    try:
        token = orjson.loads(base64url.decode(text))
        revision, start = token["rv"], token["start"]
    except (ValueError, KeyError, TypeError, binascii.Error):
        revision = start = None
    if type(revision) is not int or not NEWEST <= revision < 2**63 or not isinstance(start, str):
        raise bad_request("invalid continue token: continue key is not valid: it is malformed")
    return revision, start


_OPTIONS_KIND = {
    "create": "CreateOptions",
    "update": "UpdateOptions",
    "patch": "PatchOptions",
    "delete": "DeleteOptions",
    "deletecollection": "DeleteOptions",
}
MANAGER_BYTES_MAX = 128
_FIELD_VALIDATION = ("", "Ignore", "Strict", "Warn")


def check_write_options(call: Call) -> None:
    """Check dryRun, fieldValidation and fieldManager of a write. Raises ApiError 422."""
    query = call.request.query
    if call.info.verb not in _OPTIONS_KIND:
        return
    problems: list[FieldError] = []
    dry_run = query.get("dryRun", [])
    if any(value != "All" for value in dry_run):
        problems.append(not_supported("dryRun", dry_run, ["All"]))
    validation = call.param("fieldValidation")
    if validation not in _FIELD_VALIDATION:
        problems.append(not_supported("fieldValidation", validation, _FIELD_VALIDATION))
    manager = call.param("fieldManager")
    if len(manager.encode()) > MANAGER_BYTES_MAX:
        problems.append(too_long("fieldManager", MANAGER_BYTES_MAX))
    for i, char in enumerate(manager):
        if not char.isprintable():
            detail = f"invalid character U+{ord(char):04X} (at position {i})"
            problems.append(invalid_value("fieldManager", manager, detail))
    if problems:
        raise invalid_kind(_OPTIONS_KIND[call.info.verb], _GROUP, "", problems)


def is_dry_run(call: Call) -> bool:
    """Return whether the request is a dry run."""
    return "All" in call.request.query.get("dryRun", ())
