"""Type-checks the expressions of admission policies and webhooks when they are written. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache

from k8slite.api.cel import static_types as t
from k8slite.api.cel.library import Environment, new_environment
from k8slite.api.cel.patches import APPLY_CONFIGURATION, JSON_PATCH, object_types
from k8slite.api.cel.program import ANY, STRING_OR_NULL, CompileError
from k8slite.api.cel.strict import check_new


def _message(name: str, strings: str, **others: t.Type) -> t.Message:
    fields = dict.fromkeys(strings.split(), t.STRING) | others
    return t.Message(t.object_type(f"kubernetes.{name}"), fields)


_STRINGS = t.list_of(t.STRING)
_LABELS = t.map_of(t.STRING, t.STRING)
_KIND = _message("GroupVersionKind", "group version kind")
_RESOURCE = _message("GroupVersionResource", "group version resource")
_USER = _message("UserInfo", "username uid", groups=_STRINGS, extra=t.map_of(t.STRING, _STRINGS))
_REQUEST = _message(
    "AdmissionRequest",
    "subResource requestSubResource name namespace operation",
    **dict.fromkeys(("kind", "requestKind"), _KIND.type),
    **dict.fromkeys(("resource", "requestResource"), _RESOURCE.type),
    userInfo=_USER.type,
    dryRun=t.BOOL,
    options=t.DYN,
)
_METADATA = _message(
    "NamespaceMetadata",
    "name generateName namespace UID resourceVersion",
    **dict.fromkeys(("labels", "annotations"), _LABELS),
    **dict.fromkeys(("creationTimestamp", "deletionTimestamp"), t.TIMESTAMP),
    **dict.fromkeys(("deletionGracePeriodSeconds", "generation"), t.INT),
    finalizers=_STRINGS,
)
_SPEC = _message("NamespaceSpec", "", finalizers=_STRINGS)
_CONDITION = _message(
    "NamespaceCondition", "status type message reason", lastTransitionTime=t.TIMESTAMP
)
_STATUS = _message("NamespaceStatus", "phase", conditions=t.list_of(_CONDITION.type))
_NAMESPACE = _message(
    "Namespace", "", metadata=_METADATA.type, spec=_SPEC.type, status=_STATUS.type
)
_MESSAGES = (_KIND, _RESOURCE, _USER, _REQUEST, _METADATA, _SPEC, _CONDITION, _STATUS, _NAMESPACE)


def check_expression(
    source: str, names: tuple[str, ...], variables: Mapping[str, t.Type], result: str
) -> t.Type:
    """Return the type that a policy variable with this expression has. Raises CompileError.

    `names` are the CEL variables in scope, and `variables` the policy's own so far.
    """
    patches = result in (APPLY_CONFIGURATION, JSON_PATCH)
    own = _message("variables", "")._replace(fields=variables)
    messages = {own.type.label: own} | (object_types(source) if patches else {})
    typed = {"variables": own.type} if "variables" in names else {}
    found = check_new(_environment(names, patches).extended(typed, messages), source).result
    allowed = ("string", "null_type") if result == STRING_OR_NULL else (result,)
    if result != ANY and found.describe() not in allowed:
        wanted = f"one of [{' '.join(allowed)}]" if len(allowed) > 1 else result
        raise CompileError(f"must evaluate to {wanted} but got {found.describe()}")
    return _as_variable(found)


def _as_variable(type_: t.Type) -> t.Type:
    """Make objects, optionals and types dynamic, as Kubernetes does for policy variables."""
    if type_.kind in ("list", "map"):
        return type_._replace(parameters=tuple(map(_as_variable, type_.parameters)))
    return t.DYN if type_.kind in ("object", "optional_type", "type") else type_


@cache
def _environment(names: tuple[str, ...], patches: bool) -> Environment:
    typed = {"request": _REQUEST.type, "namespaceObject": _NAMESPACE.type}
    messages = {each.type.label: each for each in _MESSAGES}
    return new_environment(names, patches=patches, messages=messages, typed=typed)
