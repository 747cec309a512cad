"""Table rows for RBAC, admission, flow control and priority objects."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from k8slite.api.meta import Obj, get_condition
from k8slite.api.selectors import shown_selector
from k8slite.api.tables.core import NONE, UNSET, created
from k8slite.api.values.duration import human_duration


def _binding(o: Obj, now: float) -> list[Any]:
    reference = o.get("roleRef") or {}
    users: list[str] = []
    groups: list[str] = []
    accounts: list[str] = []
    for subject in o.get("subjects") or ():
        match subject.get("kind"):
            case "User":
                users.append(subject["name"])
            case "Group":
                groups.append(subject["name"])
            case "ServiceAccount":
                accounts.append(f"{subject.get('namespace', '')}/{subject['name']}")
    return [
        o["metadata"]["name"],
        f"{reference.get('kind', '')}/{reference.get('name', '')}",
        created(o, now),
        ", ".join(users),
        ", ".join(groups),
        ", ".join(accounts),
    ]


def _priority_class(o: Obj, now: float) -> list[Any]:
    return [
        o["metadata"]["name"],
        o.get("value", 0),
        o.get("globalDefault", False),
        created(o, now),
        o.get("preemptionPolicy", ""),
    ]


def _runtime_class(o: Obj, now: float) -> list[Any]:
    return [o["metadata"]["name"], o.get("handler", ""), created(o, now)]


def _webhooks(o: Obj, now: float) -> list[Any]:
    return [o["metadata"]["name"], len(o.get("webhooks") or ()), created(o, now)]


def _admission_policy(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    parameters = spec.get("paramKind")
    shown = f"{parameters['apiVersion']}/{parameters['kind']}" if parameters else UNSET
    rules = spec.get("validations") or spec.get("mutations") or ()
    return [o["metadata"]["name"], len(rules), shown, created(o, now)]


def _admission_binding(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    reference = spec.get("paramRef") or {}
    shown = UNSET
    if reference.get("name"):
        shown = f"{reference.get('namespace') or '*'}/{reference['name']}"
    elif reference.get("selector") is not None:
        shown = shown_selector(reference["selector"])
    return [o["metadata"]["name"], spec.get("policyName", ""), shown, created(o, now)]


def _api_service(o: Obj, now: float) -> list[Any]:
    service = (o.get("spec") or {}).get("service")
    where = f"{service.get('namespace')}/{service.get('name')}" if service else "Local"
    condition = get_condition(o, "Available") or {}
    available = condition.get("status", "")
    if available == "False" and condition.get("reason"):
        available = f"False ({condition['reason']})"
    return [o["metadata"]["name"], where, available, created(o, now)]


def _certificate_request(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    status = o.get("status") or {}
    seconds = spec.get("expirationSeconds")
    types = {c.get("type") for c in status.get("conditions") or ()}
    state = [t for t in ("Denied", "Approved") if t in types][:1] or ["Pending"]
    if "Failed" in types:
        state.append("Failed")
    if status.get("certificate"):
        state.append("Issued")
    return [
        o["metadata"]["name"],
        created(o, now),
        spec.get("signerName") or NONE,
        spec.get("username", ""),
        human_duration(seconds) if seconds is not None else NONE,
        ",".join(state),
    ]


def _flow_schema(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    dangling = (get_condition(o, "Dangling") or {}).get("status", "?")
    return [
        o["metadata"]["name"],
        (spec.get("priorityLevelConfiguration") or {}).get("name", ""),
        spec.get("matchingPrecedence", 0),
        (spec.get("distinguisherMethod") or {}).get("type", NONE),
        created(o, now),
        dangling,
    ]


def _priority_level(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    limited = spec.get("limited") or {}
    queuing = (limited.get("limitResponse") or {}).get("queuing") or {}
    return [
        o["metadata"]["name"],
        spec.get("type", ""),
        limited.get("nominalConcurrencyShares", NONE),
        queuing.get("queues", NONE),
        queuing.get("handSize", NONE),
        queuing.get("queueLengthLimit", NONE),
        created(o, now),
    ]


_ADMISSION = "admissionregistration.k8s.io"
CELLS: dict[str, Callable[[Obj, float], list[Any]]] = {
    "rolebindings.rbac.authorization.k8s.io": _binding,
    "clusterrolebindings.rbac.authorization.k8s.io": _binding,
    "priorityclasses.scheduling.k8s.io": _priority_class,
    "runtimeclasses.node.k8s.io": _runtime_class,
    f"validatingwebhookconfigurations.{_ADMISSION}": _webhooks,
    f"mutatingwebhookconfigurations.{_ADMISSION}": _webhooks,
    f"validatingadmissionpolicies.{_ADMISSION}": _admission_policy,
    f"mutatingadmissionpolicies.{_ADMISSION}": _admission_policy,
    f"validatingadmissionpolicybindings.{_ADMISSION}": _admission_binding,
    f"mutatingadmissionpolicybindings.{_ADMISSION}": _admission_binding,
    "apiservices.apiregistration.k8s.io": _api_service,
    "certificatesigningrequests.certificates.k8s.io": _certificate_request,
    "flowschemas.flowcontrol.apiserver.k8s.io": _flow_schema,
    "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io": _priority_level,
}
