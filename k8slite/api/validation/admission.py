"""Validates webhook configurations and admission policies, including their CEL expressions."""

from __future__ import annotations

import re
from typing import NamedTuple

from k8slite.api.cel import CompileError
from k8slite.api.cel.patches import APPLY_CONFIGURATION, JSON_PATCH
from k8slite.api.cel.program import ANY, BOOL, STRING, STRING_OR_NULL
from k8slite.api.cel.static_types import DYN, Type
from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
    too_many,
)
from k8slite.api.validation.common import (
    Errors,
    check_all,
    label_selector,
    one_of,
    required_name,
    required_one_of,
    unique,
    with_repeats,
)
from k8slite.api.validation.extensions import client_config, review_versions
from k8slite.api.values import names

CONDITION_VARIABLES = ("object", "oldObject", "request", "authorizer", "namespaceObject")
"""Variables in match conditions of webhooks, where namespaceObject is always null."""
POLICY_VARIABLES = (*CONDITION_VARIABLES, "variables")
"""Variables in expressions of policies, in addition to `params`."""
CONDITIONS_MAX = 64
AUDITS_MAX = 20
AUDIT_BYTES_MAX = 5 * 1024


def policy_variables(spec: Obj) -> tuple[str, ...]:
    """Return the variables that expressions of this policy can use."""
    return (*POLICY_VARIABLES, "params") if spec.get("paramKind") else POLICY_VARIABLES


class _Scope(NamedTuple):
    """What an expression can use."""

    names: tuple[str, ...]
    variables: dict[str, Type]
    """The types of the variables that the policy has defined so far."""


def _without(known: _Scope, name: str) -> _Scope:
    return known._replace(names=tuple(each for each in known.names if each != name))


def _expression(source: str, known: _Scope, result: str, path: str, errors: Errors) -> Type:
    """Validate a CEL expression, and return its type."""
    from k8slite.api.cel.policy_types import check_expression  # it loads the CEL library

    try:
        return check_expression(source.strip(), known.names, known.variables, result)
    except CompileError as error:
        errors.append(invalid_value(path, source, str(error)))
        return DYN


def validate_webhooks(o: Obj) -> list[FieldError]:
    errors: Errors = []
    seen: set[str] = set()
    for i, hook in enumerate(o.get("webhooks") or ()):
        at = f"webhooks[{i}]"
        _webhook(hook, o["kind"] == "MutatingWebhookConfiguration", at, errors)
        versions = hook.get("admissionReviewVersions") or []
        missing = "must specify one of v1, v1beta1"
        review_versions(versions, missing, f"{at}.admissionReviewVersions", errors)
        name = hook.get("name", "")
        if name:
            unique(name, seen, f"{at}.name", errors)
    return errors


def _webhook(hook: Obj, mutating: bool, path: str, errors: Errors) -> None:
    name = hook.get("name", "")
    if not name:
        errors.append(required(f"{path}.name"))
    else:
        detail = ",".join(names.check_dns_subdomain(name))
        if not detail and len(name.split(".")) < 3:
            detail = "should be a domain with at least three segments separated by dots"
        if detail:
            errors.append(invalid_value(f"{path}.name", name, detail))
    for i, rule in enumerate(hook.get("rules") or ()):
        _rule(rule, f"{path}.rules[{i}]", errors)
    for field, known in (
        ("failurePolicy", ("Fail", "Ignore")),
        ("matchPolicy", ("Equivalent", "Exact")),
    ):
        if hook.get(field) is not None:
            one_of(hook[field], known, f"{path}.{field}", errors)
    effects = hook.get("sideEffects")
    known = ("None", "NoneOnDryRun")
    if effects is None:
        errors.append(required(f"{path}.sideEffects", f"must specify one of {', '.join(known)}"))
    else:
        one_of(effects, known, f"{path}.sideEffects", errors)
    seconds = hook.get("timeoutSeconds")
    if seconds is not None and not 1 <= seconds <= 30:
        detail = "the timeout value must be between 1 and 30 seconds"
        errors.append(invalid_value(f"{path}.timeoutSeconds", seconds, detail))
    for field in ("namespaceSelector", "objectSelector"):
        if hook.get(field):
            label_selector(hook[field], f"{path}.{field}", errors)
    if mutating and hook.get("reinvocationPolicy") is not None:
        policies = ("IfNeeded", "Never")
        one_of(hook["reinvocationPolicy"], policies, f"{path}.reinvocationPolicy", errors)
    client_config(hook.get("clientConfig") or {}, f"{path}.clientConfig", errors)
    conditions = hook.get("matchConditions") or []
    _match_conditions(
        conditions, _Scope(CONDITION_VARIABLES, {}), f"{path}.matchConditions", errors
    )


MUTATING = "MutatingAdmissionPolicy"
_MUTABLE = ("*", "CONNECT", "CREATE", "UPDATE")
_OPERATIONS = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")


def _rule(rule: Obj, path: str, errors: Errors) -> None:
    taken = rule.get("resourceNames") or []
    for i, name, again in with_repeats(taken):
        check_all(names.check_path_segment(name), f"{path}.resourceNames[{i}]", name, errors)
        if again:
            errors.append(duplicate(f"{path}.resourceNames[{i}]", name))
    operations = rule.get("operations") or []
    if not operations:
        errors.append(required(f"{path}.operations"))
    if "*" in operations and len(operations) > 1:
        detail = "if '*' is present, must not specify other operations"
        errors.append(invalid_value(f"{path}.operations", operations, detail))
    for i, operation in enumerate(operations):
        one_of(operation, _OPERATIONS, f"{path}.operations[{i}]", errors)
    for field, what in (("apiGroups", "API groups"), ("apiVersions", "API versions")):
        values = rule.get(field) or []
        if not values:
            errors.append(required(f"{path}.{field}"))
        if "*" in values and len(values) > 1:
            detail = f"if '*' is present, must not specify other {what}"
            errors.append(invalid_value(f"{path}.{field}", values, detail))
        if field == "apiVersions":
            errors += [required(f"{path}.{field}[{i}]") for i, v in enumerate(values) if not v]
    _resources(rule.get("resources") or [], f"{path}.resources", errors)
    scope = rule.get("scope")
    if scope is not None:
        one_of(scope, ("*", "Cluster", "Namespaced"), f"{path}.scope", errors)


def _resources(resources: list[str], path: str, errors: Errors) -> None:
    """Validate a rule's resource patterns, which must not overlap.

    Examples are `pods`, `pods/log`, `pods/*`, `*/scale`, `*` and `*/*`.
    """
    if not resources:
        errors.append(required(path))
    whole: set[str] = set()
    for i, resource in enumerate(resources):
        if not resource:
            errors.append(required(f"{path}[{i}]"))
        name, slash, part = resource.partition("/")
        if not slash:
            continue
        for wider in (f"{name}/*", f"*/{part}"):
            if wider in whole:
                detail = f"if '{wider}' is present, must not specify {resource}"
                errors.append(invalid_value(f"{path}[{i}]", resource, detail))
        whole |= {resource} & {f"{name}/*", f"*/{part}"}
    if len(resources) > 1 and "*/*" in resources:
        detail = "if '*/*' is present, must not specify other resources"
        errors.append(invalid_value(path, resources, detail))
    plain = [each for each in resources if each and "/" not in each]
    if "*" in plain and plain[-1] != "*":  # like the original, checks only the last one
        detail = "if '*' is present, must not specify other resources without subresources"
        errors.append(invalid_value(path, resources, detail))


def _match_conditions(conditions: list[Obj], variables: _Scope, path: str, errors: Errors) -> None:
    if len(conditions) > CONDITIONS_MAX:
        errors.append(too_many(path, len(conditions), CONDITIONS_MAX))
    seen: set[str] = set()
    for i, condition in enumerate(conditions):
        at = f"{path}[{i}]"
        name = condition.get("name", "")
        source = (condition.get("expression") or "").strip()
        if not source:
            errors.append(required(f"{at}.expression"))
        else:
            _expression(source, variables, BOOL, f"{at}.expression", errors)
        if not name:
            errors.append(required(f"{at}.name"))
        else:
            check_all(names.check_qualified_name(name), f"{at}.name", name, errors)
            if name in seen:
                errors.append(duplicate(f"{at}.name", name))
        seen.add(name)


def validate_admission_policy(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    policy = spec.get("failurePolicy")
    if policy is not None:
        one_of(policy, ("Fail", "Ignore"), "spec.failurePolicy", errors)
    kind = spec.get("paramKind")
    if kind is not None:
        _param_kind(kind, "spec.paramKind", errors)
    constraints = spec.get("matchConstraints")
    if constraints is None:
        errors.append(required("spec.matchConstraints"))
    else:
        match_resources(constraints, "spec.matchConstraints", errors)
        if not constraints.get("resourceRules"):
            errors.append(required("spec.matchConstraints.resourceRules"))
    known = _Scope(policy_variables(spec), {})
    conditions = spec.get("matchConditions") or []
    usable = _without(known, "variables")
    _match_conditions(conditions, usable, "spec.matchConditions", errors)
    for i, variable in enumerate(spec.get("variables") or ()):
        at = f"spec.variables[{i}]"
        name = variable.get("name") or ""
        if not name.strip():
            errors.append(required(f"{at}.name", "name is not specified"))
        elif not _IDENTIFIER.fullmatch(name) or name in _RESERVED:
            errors.append(invalid_value(f"{at}.name", name, "must be a valid CEL identifier"))
        source = variable.get("expression") or ""
        if not source.strip():
            errors.append(required(f"{at}.expression", "expression is not specified"))
        else:
            known.variables[name] = _expression(source, known, ANY, f"{at}.expression", errors)
    if o["kind"] == MUTATING:
        _mutations(spec, known, errors)
    else:
        _validations(o, spec, known, errors)
    return errors


_IDENTIFIER = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*")
_RESERVED = frozenset(
    (
        *("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for"),
        *("function", "if", "import", "let", "loop", "package", "namespace", "return", "var"),
        *("void", "while"),
    )
)


def _param_kind(kind: Obj, path: str, errors: Errors) -> None:
    api = kind.get("apiVersion") or ""
    at = f"{path}.apiVersion"
    group, _, version = api.rpartition("/")
    if not api:
        errors.append(required(at))
    elif "/" in group:
        errors.append(invalid_value(at, api, f"unexpected GroupVersion string: {api}"))
    else:
        if group:
            _as_one(names.check_dns_subdomain(group), at, group, errors)
        if version:
            _as_one(names.check_dns_1035_label(version), at, version, errors)
        else:
            errors.append(invalid_value(at, api, "version must be specified"))
    name = kind.get("kind") or ""
    if not name:
        errors.append(required(f"{path}.kind"))
        return
    mixed = "may have mixed case, but should otherwise match: "
    _as_one(names.check_dns_1035_label(name.lower()), f"{path}.kind", name, errors, mixed)


def _as_one(problems: list[str], path: str, value: str, errors: Errors, but: str = "") -> None:
    if problems:
        errors.append(invalid_value(path, value, but + ",".join(problems)))


_PATCHES = {
    "ApplyConfiguration": ("applyConfiguration", APPLY_CONFIGURATION),
    "JSONPatch": ("jsonPatch", JSON_PATCH),
}


def _mutations(spec: Obj, known: _Scope, errors: Errors) -> None:
    constraints = spec.get("matchConstraints") or {}
    _mutable(constraints, "spec.matchConstraints", errors)
    mutations = spec.get("mutations") or []
    if not mutations:
        errors.append(required("spec.mutations", "mutations must contain at least one item"))
    for i, mutation in enumerate(mutations):
        at = f"spec.mutations[{i}]"
        type_ = mutation.get("patchType", "")
        if not type_:
            errors.append(required(f"{at}.patchType"))
        elif type_ in _PATCHES:
            _patch(mutation, type_, known, at, errors)
        else:
            one_of(type_, tuple(_PATCHES), f"{at}.patchType", errors)
    policy = spec.get("reinvocationPolicy")
    required_one_of(policy, ("Never", "IfNeeded"), "spec.reinvocationPolicy", errors)


def _patch(mutation: Obj, type_: str, known: _Scope, path: str, errors: Errors) -> None:
    for other, (field, result) in _PATCHES.items():
        given = mutation.get(field)
        if other == type_ and given is None:
            detail = f"must be specified when patchType is {type_}"
            errors.append(required(f"{path}.{field}", detail))
        elif other == type_:
            source = ((given or {}).get("expression") or "").strip()
            at = f"{path}.{field}.expression"
            if not source:
                errors.append(required(at))
            else:
                _expression(source, known, result, at, errors)
        elif given is not None:
            detail = f"must not be specified when patchType is {type_}"
            errors.append(invalid_value(f"{path}.{field}", f"{{{field}}}", detail))


def _mutable(match: Obj, path: str, errors: Errors) -> None:
    """Check that a mutating policy does not match DELETE."""
    for rule in match.get("resourceRules") or ():
        for operation in rule.get("operations") or ():
            one_of(operation, _MUTABLE, f"{path}.resourceRules.operations", errors)


def _validations(o: Obj, spec: Obj, known: _Scope, errors: Errors) -> None:
    validations = spec.get("validations") or []
    audits = spec.get("auditAnnotations") or []
    if not validations and not audits:
        detail = "validations or auditAnnotations must contain at least one item"
        errors.append(required("spec.validations", detail))
        errors.append(required("spec.auditAnnotations", detail))
    for i, validation in enumerate(validations):
        at = f"spec.validations[{i}]"
        source = validation.get("expression") or ""
        if not source.strip():
            errors.append(required(f"{at}.expression", "expression is not specified"))
        else:
            _expression(source, known, BOOL, f"{at}.expression", errors)
        _message(validation, _without(known, "authorizer"), at, errors)
        reasons = ("Forbidden", "Invalid", "RequestEntityTooLarge")
        if validation.get("reason") is not None:
            one_of(validation["reason"], reasons, f"{at}.reason", errors)
    _audit_annotations(audits, o["metadata"].get("name", ""), known, errors)


def _message(validation: Obj, known: _Scope, path: str, errors: Errors) -> None:
    source, message = (validation.get(f) or "" for f in ("messageExpression", "message"))
    if source.strip():
        _expression(source, known, STRING, f"{path}.messageExpression", errors)
    elif source:
        detail = "must be non-empty if specified"
        errors.append(invalid_value(f"{path}.messageExpression", source, detail))
    if message and not message.strip():
        detail = "must be non-empty if specified"
        errors.append(invalid_value(f"{path}.message", message, detail))
    elif {"\n", "\r"} & set(message.strip()):
        errors.append(invalid_value(f"{path}.message", message, "must not contain line breaks"))


def _audit_annotations(audits: list[Obj], policy: str, known: _Scope, errors: Errors) -> None:
    path = "spec.auditAnnotations"
    seen: set[str] = set()
    if len(audits) > AUDITS_MAX:
        shown = [internal("AuditAnnotation", audit) for audit in audits]
        detail = f"must not have more than {AUDITS_MAX} auditAnnotations"
        errors.append(invalid_value(path, shown, detail))
    for i, audit in enumerate(audits):
        at = f"{path}[{i}]"
        key = audit.get("key", "")
        full = f"{policy}/{key}"
        check_all(names.check_qualified_name(full), f"{at}.key", full, errors)
        source = audit.get("valueExpression") or ""
        if not source.strip():
            detail = "valueExpression is not specified"
            errors.append(required(f"{at}.valueExpression", detail))
        elif len(source.strip().encode()) > AUDIT_BYTES_MAX:
            detail = f"must not exceed {AUDIT_BYTES_MAX} bytes in length"
            errors.append(required(f"{at}.valueExpression", detail))
        else:
            _expression(source, known, STRING_OR_NULL, f"{at}.valueExpression", errors)
        unique(key, seen, f"{at}.key", errors)


def match_resources(match: Obj, path: str, errors: Errors) -> None:
    if match.get("matchPolicy") is None:
        errors.append(required(f"{path}.matchPolicy"))
    else:
        one_of(match["matchPolicy"], ("Equivalent", "Exact"), f"{path}.matchPolicy", errors)
    for field in ("namespaceSelector", "objectSelector"):
        if match.get(field):
            label_selector(match[field], f"{path}.{field}", errors)
    for field in ("resourceRules", "excludeResourceRules"):
        for i, rule in enumerate(match.get(field) or ()):
            _rule(rule, f"{path}.{field}[{i}]", errors)


def validate_admission_binding(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    policy = spec.get("policyName") or ""
    required_name(policy, names.check_dns_subdomain, "spec.policyName", errors)
    if spec.get("paramRef") is not None:
        _param_reference(spec["paramRef"], "spec.paramRef", errors)
    if spec.get("matchResources"):
        match_resources(spec["matchResources"], "spec.matchResources", errors)
        if o["kind"] == f"{MUTATING}Binding":
            _mutable(spec["matchResources"], "spec.matchResources", errors)
    if o["kind"] == "ValidatingAdmissionPolicyBinding":
        _actions(spec.get("validationActions") or [], "spec.validationActions", errors)
    return errors


def _param_reference(reference: Obj, path: str, errors: Errors) -> None:
    name = reference.get("name") or ""
    selector = reference.get("selector")
    both = "name and selector are mutually exclusive"
    if name:
        check_all(names.check_path_segment(name), f"{path}.name", name, errors)
        if selector is not None:
            errors.append(forbidden_field(f"{path}.name", both))
    if selector is not None:
        label_selector(selector, f"{path}.selector", errors)
        if name:
            errors.append(forbidden_field(f"{path}.selector", both))
    elif not name:
        errors.append(required(path, "one of name or selector must be specified"))
    action = reference.get("parameterNotFoundAction")
    at = f"{path}.parameterNotFoundAction"
    required_one_of(action, ("Deny", "Allow"), at, errors)


def _actions(actions: list[str], path: str, errors: Errors) -> None:
    for i, action, again in with_repeats(actions):
        one_of(action, ("Audit", "Deny", "Warn"), f"{path}[{i}]", errors)
        if again:
            errors.append(duplicate(f"{path}[{i}]", action))
    if {"Deny", "Warn"} <= set(actions):
        detail = (
            "must not contain both Deny and Warn (repeating the same validation failure information"
            " in the API response and headers serves no purpose)"
        )
        errors.append(invalid_value(path, actions, detail))
    if not actions:
        errors.append(required(path, "at least one validation action is required"))
