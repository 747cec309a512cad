"""Label and field selectors: parsing with kube-apiserver's messages, and matching.

`parse_labels` parses a query parameter, `from_object` a LabelSelector. Both kinds of selectors
match plain objects.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError, bad_request, quote
from k8slite.api.values import names
from k8slite.api.values.numbers import parse_int

IN, NOT_IN, EXISTS, DOES_NOT_EXIST, GREATER, LESS = "in", "notin", "exists", "!", "gt", "lt"
_OPERATOR_OF_OBJECT = {"In": IN, "NotIn": NOT_IN, "Exists": EXISTS, "DoesNotExist": DOES_NOT_EXIST}
_TOKEN = re.compile(r"\s*(==|!=|=|!|,|\(|\)|<|>|[^\s=!,()<>]+)")
_SPECIAL = frozenset(("==", "!=", "=", "!", ",", "(", ")", "<", ">"))
_EXPECTED = "in, notin, =, ==, !=, gt, lt"


class Requirement(NamedTuple):
    key: str
    operator: str
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        has = self.key in labels
        match self.operator:
            case "in":
                return has and labels[self.key] in self.values
            case "notin":
                return not has or labels[self.key] not in self.values
            case "exists":
                return has
            case "!":
                return not has
        try:
            number = parse_int(labels.get(self.key, ""))
            bound = parse_int(self.values[0])
        except ValueError:
            return False
        return number > bound if self.operator == GREATER else number < bound

    def __str__(self) -> str:
        match self.operator:
            case "in" | "notin" if len(self.values) == 1:
                return f"{self.key}{'=' if self.operator == IN else '!='}{self.values[0]}"
            case "in" | "notin":
                return f"{self.key} {self.operator} ({','.join(sorted(self.values))})"
            case "exists":
                return self.key
            case "!":
                return f"!{self.key}"
        return f"{self.key}{'>' if self.operator == GREATER else '<'}{self.values[0]}"


class LabelSelector(NamedTuple):
    """Requirements that must all match. `nothing` means that the selector matches no object."""

    requirements: tuple[Requirement, ...] = ()
    nothing: bool = False

    def matches(self, labels: Mapping[str, str] | None) -> bool:
        if self.nothing:
            return False
        labels = labels or {}
        for requirement in self.requirements:  # noqa: SIM110  # a generator costs more than this
            if not requirement.matches(labels):
                return False
        return True

    @property
    def empty(self) -> bool:
        return not self.requirements and not self.nothing

    def __str__(self) -> str:
        return ",".join(str(r) for r in sorted(self.requirements))


EVERYTHING = LabelSelector()
NOTHING = LabelSelector(nothing=True)

TERMS_MAX = 200


class SelectorError(ValueError):
    """Raised when the selector is invalid, with the same message as kube-apiserver."""


def _check_count(terms: int) -> None:
    """Limit the number of terms, because a watch evaluates its selector for every event."""
    if terms > TERMS_MAX:
        raise SelectorError(f"a selector may have at most {TERMS_MAX} terms")


def parse_labels(text: str) -> LabelSelector:
    """Parse "app=web,tier in (a,b),!legacy". Raises SelectorError."""
    tokens = _tokens(text)
    if not tokens:
        return EVERYTHING
    requirements: list[Requirement] = []
    i = 0
    while True:
        requirement, i = _requirement(tokens, i)
        requirements.append(requirement)
        _check_count(len(requirements))
        if i == len(tokens):
            return LabelSelector(tuple(requirements))
        if tokens[i] != ",":
            raise SelectorError(f"found '{tokens[i]}', expected: ',' or 'end of string'")
        i += 1
        if i == len(tokens) or (tokens[i] in _SPECIAL and tokens[i] != "!"):
            found = tokens[i] if i < len(tokens) else ""
            raise SelectorError(f"found '{found}', expected: identifier after ','")


def from_object(selector: Obj | None) -> LabelSelector:
    """Convert a LabelSelector object ({matchLabels, matchExpressions}). None matches nothing, {}
    matches everything.
    """
    if selector is None:
        return NOTHING
    requirements = [
        Requirement(k, IN, (v,)) for k, v in (selector.get("matchLabels") or {}).items()
    ]
    for expression in selector.get("matchExpressions") or ():
        operator = _OPERATOR_OF_OBJECT.get(expression.get("operator", ""))
        if operator is None:
            bad = expression.get("operator", "")
            raise SelectorError(f'"{bad}" is not a valid label selector operator')
        values = tuple(expression.get("values") or ())
        requirements.append(Requirement(expression["key"], operator, values))
    return LabelSelector(tuple(requirements))


def shown_selector(selector: Obj | None) -> str:
    """Format a LabelSelector as Go prints it."""
    if selector is None:
        return "nil"
    labels = "".join(f"{k}: {v}," for k, v in sorted((selector.get("matchLabels") or {}).items()))
    rules = "".join(
        f"LabelSelectorRequirement{{Key:{rule.get('key', '')},Operator:{rule.get('operator', '')},"
        f"Values:[{' '.join(rule.get('values') or ())}],}},"
        for rule in selector.get("matchExpressions") or ()
    )
    return (
        f"&LabelSelector{{MatchLabels:map[string]string{{{labels}}},"
        f"MatchExpressions:[]LabelSelectorRequirement{{{rules}}},}}"
    )


def from_map(labels: Mapping[str, str] | None) -> LabelSelector:
    """Convert a map of labels, such as a Service's selector. All must match; an empty map matches
    everything.
    """
    return LabelSelector(tuple(Requirement(k, IN, (v,)) for k, v in sorted((labels or {}).items())))


def _tokens(text: str) -> list[str]:
    text = text.rstrip()
    tokens: list[str] = []
    at = 0
    while at < len(text):
        match = _TOKEN.match(text, at)
        assert match is not None, "each character begins a token"
        tokens.append(match[1])
        at = match.end()
    return tokens


def _parse_error(found: str, expected: str) -> SelectorError:
    return SelectorError(f"unable to parse requirement: found '{found}', expected: {expected}")


def _requirement(tokens: list[str], i: int) -> tuple[Requirement, int]:
    def token(at: int) -> str:
        return tokens[at] if at < len(tokens) else ""

    absent = token(i) == "!"
    if absent:
        i += 1
    key = token(i)
    if not key or key in _SPECIAL:
        raise _parse_error(key, "identifier")
    _check_key(key)
    i += 1
    if token(i) in ("", ",") or absent:
        return Requirement(key, DOES_NOT_EXIST if absent else EXISTS), i
    operator = token(i)
    if operator in (IN, NOT_IN):
        values, i = _value_list(tokens, i + 1)
        return Requirement(key, operator, tuple(_check_value(key, v) for v in values)), i
    i += 1
    if operator in ("=", "==", "!=") and token(i) in ("", ","):
        return Requirement(key, NOT_IN if operator == "!=" else IN, ("",)), i
    value = token(i)
    if operator in ("=", "==", "!="):
        if value in _SPECIAL:
            raise _parse_error(value, "identifier")
        return (
            Requirement(key, NOT_IN if operator == "!=" else IN, (_check_value(key, value),)),
            i + 1,
        )
    if operator in ("<", ">"):
        if re.fullmatch(r"[+-]?[0-9]+", value) is None:
            raise SelectorError(
                f'unable to parse requirement: values[0]: Invalid value: "{value}": for'
                " 'Gt', 'Lt' operators, the value must be an integer"
            )
        return Requirement(key, LESS if operator == "<" else GREATER, (value,)), i + 1
    raise _parse_error(operator, _EXPECTED)


def _value_list(tokens: list[str], i: int) -> tuple[list[str], int]:
    found = tokens[i] if i < len(tokens) else ""
    if found != "(":
        raise _parse_error(found, "'('")
    values: list[str] = []
    i += 1
    expect_value = True
    while True:
        found = tokens[i] if i < len(tokens) else ""
        i += 1
        if found == ")":
            if expect_value:
                values.append("")
            return values, i
        if found == ",":
            if expect_value:
                values.append("")
            expect_value = True
        elif not found or found in _SPECIAL or not expect_value:
            raise _parse_error(found, "',', ')' or identifier" if expect_value else "',' or ')'")
        else:
            values.append(found)
            expect_value = False


def _check_key(key: str) -> None:
    problems = names.check_qualified_name(key)
    if problems:
        raise SelectorError(
            f'unable to parse requirement: key: Invalid value: "{key}": {"; ".join(problems)}'
        )


def _check_value(key: str, value: str) -> str:
    problems = names.check_label_value(value)
    if problems:
        raise SelectorError(
            f'unable to parse requirement: values[0][{key}]: Invalid value: "{value}":'
            f" {'; '.join(problems)}"
        )
    return value


class FieldTerm(NamedTuple):
    path: str
    value: str
    equal: bool


class FieldSelector(NamedTuple):
    terms: tuple[FieldTerm, ...] = ()

    def matches(self, o: Obj) -> bool:
        for path, value, equal in self.terms:  # noqa: SIM110  # a generator costs more than this
            if (field_value(o, path) == value) is not equal:
                return False
        return True

    @property
    def empty(self) -> bool:
        return not self.terms

    def required(self, path: str) -> str | None:
        """Return the value that the selector requires for this field, or None.

        Allows a direct lookup by name.
        """
        for term in self.terms:
            if term.path == path and term.equal:
                return term.value
        return None

    def __str__(self) -> str:
        return ",".join(f"{p}{'=' if e else '!='}{_escape(v)}" for p, v, e in self.terms)


def _escape(value: str) -> str:
    return value.replace("\\", "\\\\").replace(",", "\\,").replace("=", "\\=")


ALL_FIELDS = FieldSelector()


def _unescape(found: re.Match[str]) -> str:
    if found[0] == "=":
        raise SelectorError(f"invalid field selector: unescaped character in value: {ord('=')}")
    if found[0][1:] not in ("\\", ",", "="):
        raise SelectorError(f"invalid field selector: invalid escape sequence: {found[0]}")
    return found[0][1]


def parse_fields(text: str) -> FieldSelector:
    """Parse "spec.nodeName=n1,status.phase!=Running". Raises SelectorError."""
    terms: list[FieldTerm] = []
    for part in re.split(r"(?<!\\),", text):
        if not part:
            continue
        match = re.match(r"((?:\\.|[^\\=!])*)(==|!=|=)(.*)", part, re.DOTALL)
        if match is None:
            raise SelectorError(f"invalid selector: '{text}'; can't understand '{part}'")
        value = re.sub(r"\\.?|=", _unescape, match[3])
        terms.append(FieldTerm(match[1], value, match[2] != "!="))
        _check_count(len(terms))
    return FieldSelector(tuple(terms))


_OF_REFERENCES = (
    "kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath",
)  # fmt: skip
SELECTABLE_FIELDS: dict[str, Sequence[str]] = {
    "pods": (
        "spec.nodeName",
        "spec.restartPolicy",
        "spec.schedulerName",
        "spec.serviceAccountName",
        "spec.hostNetwork",
        "status.phase",
        "status.podIP",
        "status.podIPs",
        "status.nominatedNodeName",
    ),
    "nodes": ("spec.unschedulable",),
    "namespaces": ("status.phase", "name"),
    "secrets": ("type",),
    "services": ("spec.clusterIP", "spec.type"),
    "replicationcontrollers": ("status.replicas",),
    "replicasets.apps": ("status.replicas",),
    "jobs.batch": ("status.successful",),
    "events": (
        *(f"involvedObject.{field}" for field in _OF_REFERENCES),
        *("reason", "reportingComponent", "source", "type"),
    ),
    "events.events.k8s.io": (
        *(f"regarding.{field}" for field in _OF_REFERENCES),
        *("reason", "reportingController", "source", "type"),
    ),
    "certificatesigningrequests.certificates.k8s.io": ("spec.signerName",),
    "resourceslices.resource.k8s.io": ("spec.nodeName", "spec.driver"),
}


def check_fields(kind: Kind, selector: FieldSelector) -> None:
    """Check that the kind supports every field in a field selector. Raises ApiError 400."""
    allowed = kind.selectable or SELECTABLE_FIELDS.get(kind.resource, ())
    by_namespace = kind.namespaced or (kind.resource in KIND and not allowed)
    for term in selector.terms:
        known = term.path in allowed or term.path == "metadata.name"
        if not known and not (term.path == "metadata.namespace" and by_namespace):
            raise ApiError(400, "BadRequest", _not_selectable(kind, term.path))


def _not_selectable(kind: Kind, path: str) -> str:
    """Return the error message, which differs between kinds."""
    match kind.resource:
        case "jobs.batch":
            return f"field label {quote(path)} not supported for Job"
        case "resourceslices.resource.k8s.io":
            return f"field label not supported for {kind.api_version}, Kind={kind.kind}: {path}"
        case resource if resource in SELECTABLE_FIELDS or resource not in KIND:
            return f"field label not supported: {path}"
    return (
        f'{quote(path)} is not a known field selector: only "metadata.name", "metadata.namespace"'
    )


def value_at(value: Any, path: str) -> Any:
    for step in path.split("."):
        value = value.get(step) if isinstance(value, dict) else None
    return value


def _aliases(path: str) -> tuple[str, ...]:
    """Return a field's alternative paths, such as its names in the two Event API groups."""
    first, _, rest = path.partition(".")
    if first in ("involvedObject", "regarding"):
        return f"involvedObject.{rest}", f"regarding.{rest}"
    return _ALIASES.get(path, ())


_ALIASES = {
    "name": ("metadata.name",),
    "source": (
        *("source.component", "deprecatedSource.component"),
        *("reportingComponent", "reportingController"),
    ),
    "status.successful": ("status.succeeded",),
    "reportingComponent": ("reportingController",),
    "reportingController": ("reportingComponent",),
}


def field_value(o: Obj, path: str) -> str:
    """Return the value at a dotted path as text, or "" if absent, "true"/"false" for booleans."""
    value = value_at(o, path)
    if value is None or isinstance(value, dict | list):
        if path == "status.podIPs" and value:
            return ",".join(str(value_at(each, "ip") or "") for each in value)
        value = next(filter(None, (value_at(o, other) for other in _aliases(path))), None)
    if value is None:
        return _ABSENT.get(path, "")
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value)


_ABSENT = {
    "spec.unschedulable": "false",
    "spec.hostNetwork": "false",
    "status.replicas": "0",
    "status.successful": "0",
}


def labels_or_400(text: str) -> LabelSelector:
    """Parse a label selector. Raises ApiError 400 if it is invalid."""
    try:
        return parse_labels(text)
    except SelectorError as error:
        raise bad_request(str(error)) from None


def fields_or_400(kind: Kind, text: str) -> FieldSelector:
    try:
        selector = parse_fields(text)
    except SelectorError as error:
        raise bad_request(str(error)) from None
    check_fields(kind, selector)
    return selector
