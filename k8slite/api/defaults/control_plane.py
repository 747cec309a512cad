"""Defaults for RBAC, admission, flow control, API extension and Lease objects."""

from __future__ import annotations

from k8slite.api.meta import Obj

RBAC = "rbac.authorization.k8s.io"


def default_role_binding(o: Obj) -> None:
    o.setdefault("roleRef", {}).setdefault("apiGroup", RBAC)
    for subject in o.get("subjects") or ():
        if subject.get("kind") in ("User", "Group"):
            subject.setdefault("apiGroup", RBAC)


def default_priority_class(o: Obj) -> None:
    o.setdefault("value", 0)
    o.setdefault("preemptionPolicy", "PreemptLowerPriority")


def default_webhooks(o: Obj) -> None:
    mutating = o["kind"] == "MutatingWebhookConfiguration"
    for hook in o.get("webhooks") or ():
        hook.setdefault("failurePolicy", "Fail")
        hook.setdefault("matchPolicy", "Equivalent")
        hook.setdefault("namespaceSelector", {})
        hook.setdefault("objectSelector", {})
        hook.setdefault("timeoutSeconds", 10)
        if mutating:
            hook.setdefault("reinvocationPolicy", "Never")
        for rule in hook.get("rules") or ():
            rule.setdefault("scope", "*")
        service = (hook.get("clientConfig") or {}).get("service")
        if service is not None:
            service.setdefault("port", 443)


def default_admission_policy(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    spec.setdefault("failurePolicy", "Fail")
    constraints = spec.get("matchConstraints")
    if constraints is not None:
        _default_match_resources(constraints)
    if o["kind"] == "ValidatingAdmissionPolicy":
        o.setdefault("status", {})


def _default_match_resources(match: Obj) -> None:
    match.setdefault("matchPolicy", "Equivalent")
    match.setdefault("namespaceSelector", {})
    match.setdefault("objectSelector", {})
    for field in ("resourceRules", "excludeResourceRules"):
        for rule in match.get(field) or ():
            rule.setdefault("scope", "*")


def default_admission_policy_binding(o: Obj) -> None:
    match = (o.get("spec") or {}).get("matchResources")
    if match is not None:
        _default_match_resources(match)


def default_custom_resource_definition(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    names = spec.setdefault("names", {})
    if names.get("kind"):
        names.setdefault("singular", names["kind"].lower())
        names.setdefault("listKind", names["kind"] + "List")
    conversion = spec.setdefault("conversion", {"strategy": "None"})
    service = ((conversion.get("webhook") or {}).get("clientConfig") or {}).get("service")
    if service is not None:
        service.setdefault("port", 443)


def default_api_service(o: Obj) -> None:
    service = o.setdefault("spec", {}).get("service")
    if service is not None:
        service.setdefault("port", 443)
    o.setdefault("status", {})


def default_flow_schema(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    spec.setdefault("matchingPrecedence", 1000)
    o.setdefault("status", {})


def default_priority_level(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    o.setdefault("status", {})
    limited = spec.get("limited")
    if limited is not None:
        limited.setdefault("nominalConcurrencyShares", 30)
        limited.setdefault("lendablePercent", 0)
        queuing = (limited.get("limitResponse") or {}).get("queuing")
        if queuing is not None:
            queuing.setdefault("handSize", 8)
            queuing.setdefault("queues", 64)
            queuing.setdefault("queueLengthLimit", 50)
    exempt = spec.get("exempt")
    if exempt is not None:
        exempt.setdefault("nominalConcurrencyShares", 0)
        exempt.setdefault("lendablePercent", 0)


def default_lease(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    for gated in ("strategy", "preferredHolder"):  # beta, disabled by default
        spec.pop(gated, None)
