"""PodSecurity: checks pods against the standards in the labels of their namespace.

Pods that violate the enforced level are refused. For pod templates there are only warnings and
audit annotations.
"""

from __future__ import annotations

from k8slite.api.kinds import NAMESPACES, PODS
from k8slite.api.meta import Obj
from k8slite.api.pod_security import PRIVILEGED, Policy, policy_of, violations
from k8slite.api.status import forbidden, invalid, quote
from k8slite.apiserver.request.call import Call

_PODS_CHECKED_MAX = 3000
_NOTE = "pod-security.kubernetes.io/"


def _complaint(policy: Policy, metadata: Obj, spec: Obj) -> str:
    found = violations(policy, metadata, spec)
    return f'PodSecurity "{policy}": {", ".join(map(str, found))}' if found else ""


def _judge(call: Call, metadata: Obj, spec: Obj, name: str, *, enforced: bool) -> None:
    """Check a pod or template against the namespace's policies. Raises ApiError 403."""
    settings = call.context.plugins.settings.pod_security
    namespace = call.context.watch_cache.cache(NAMESPACES).get("", call.namespace)
    labels = (namespace.parsed()["metadata"].get("labels") or {}) if namespace else {}
    labels = {**settings.defaults, **labels}
    if not (call.request.audit or any(label.startswith(_NOTE) for label in labels)):
        return
    for reason, let_off in (
        ("namespace", call.namespace in settings.namespaces),
        ("user", call.user.name in settings.users),
        ("runtimeClass", spec.get("runtimeClassName") in settings.runtime_classes),
    ):
        if let_off:
            call.annotate(f"{_NOTE}exempt", reason)
            return
    asked = policy_of(labels)
    if asked.audit.level != PRIVILEGED and (text := _complaint(asked.audit, metadata, spec)):
        call.annotate(f"{_NOTE}audit-violations", f"would violate {text}")
    if enforced:
        call.annotate(f"{_NOTE}enforce-policy", str(asked.enforce))
        if text := _complaint(asked.enforce, metadata, spec):
            raise forbidden(call.kind, name, f"violates {text}")
    if text := _complaint(asked.warn, metadata, spec):
        call.warn(f"would violate {text}")


async def pod_security(call: Call, new: Obj, old: Obj | None) -> None:
    """Enforce the namespace's Pod Security level. Raises ApiError 403 for violations."""
    metadata = new["metadata"]
    if old is None or _images(new) != _images(old):
        _judge(call, metadata, new["spec"], metadata.get("name", ""), enforced=True)


def _images(pod: Obj) -> list[tuple[str, str, str]]:
    """Return the mutable fields of a pod that a policy can check."""
    return [
        (field, container["name"], container.get("image", ""))
        for field in ("initContainers", "containers", "ephemeralContainers")
        for container in pod["spec"].get(field) or ()
    ]


async def template_security(call: Call, new: Obj, old: Obj | None) -> None:
    """Warn about a template whose pods would be refused."""
    if call.info.subresource:
        return
    holder = new if call.kind.plural == "podtemplates" else new.get("spec") or {}
    if call.kind.plural == "cronjobs":
        holder = (holder.get("jobTemplate") or {}).get("spec") or {}
    template = holder.get("template") or {}
    if template.get("spec"):
        _judge(call, template.get("metadata") or {}, template["spec"], "", enforced=False)


async def asked_levels(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse invalid labels. Warn about existing pods that violate a new level.

    Raises ApiError 422.
    """
    if call.info.subresource:
        return
    metadata = new["metadata"]
    asked = policy_of(metadata.get("labels") or {})
    if old is None:
        if asked.errors:
            raise invalid(call.kind, metadata["name"], asked.errors)
        return
    before = policy_of(old["metadata"].get("labels") or {})
    if asked.errors and asked.errors != before.errors:
        raise invalid(call.kind, metadata["name"], asked.errors)
    eased = not asked.enforce.is_stricter_than(before.enforce)
    if not (asked.enforce.version == before.enforce.version and eased):
        _warn_of_pods(call, metadata["name"], asked.enforce)


def _warn_of_pods(call: Call, namespace: str, policy: Policy) -> None:
    if policy.level == PRIVILEGED:
        return
    entries = list(call.context.watch_cache.cache(PODS).select(f"{namespace}/"))
    alike: dict[str, list[str]] = {}
    for entry in entries[:_PODS_CHECKED_MAX]:
        pod = entry.parsed()
        found = violations(policy, pod["metadata"], pod["spec"])
        if found:
            reasons = ", ".join(each.reason for each in found)
            alike.setdefault(reasons, []).append(entry.name)
    if len(entries) > _PODS_CHECKED_MAX:
        call.warn(
            "new PodSecurity enforce level only checked against the first "
            f"{_PODS_CHECKED_MAX} of {len(entries)} existing pods"
        )
    if alike:
        call.warn(
            f"existing pods in namespace {quote(namespace)} violate the new PodSecurity "
            f'enforce level "{policy}"'
        )
    for text in sorted(f"{_first_of(names)}: {reasons}" for reasons, names in alike.items()):
        call.warn(text)


def _first_of(names: list[str]) -> str:
    others = len(names) - 1
    more = f" (and {others} other pod{'s' if others > 1 else ''})" if others else ""
    return f"{min(names)}{more}"
