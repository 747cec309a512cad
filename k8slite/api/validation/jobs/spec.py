"""Validates the specs of Jobs, also in the template of a CronJob."""

from __future__ import annotations

from typing import Any

from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj, copy
from k8slite.api.status import (
    FieldError,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from k8slite.api.validation.common import (
    Errors,
    domain_prefixed_path,
    label_selector,
    not_negative,
    one_of,
)
from k8slite.api.validation.jobs.policies import failure_policy, success_policy
from k8slite.api.validation.jobs.status import condition_is
from k8slite.api.validation.pods.spec import validate_pod_template
from k8slite.api.validation.pods.updates import put_back
from k8slite.api.validation.workloads import IMMUTABLE, immutable, selector_matches
from k8slite.api.values import names

PREFIX = "batch.kubernetes.io/"
INDEXED_MAX = 100_000
MANY_MAX = 10_000
MANAGED_BY_BYTES_MAX = 63


def validate_job(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    metadata = o["metadata"]
    _generated_selector(metadata, spec, errors, prefixed=True)
    _whole_spec(spec, errors)
    _names_its_pods(o, errors)
    return errors


def _names_its_pods(job: Obj, errors: Errors) -> None:
    """Check that the pod with an Indexed Job's highest index would have a valid hostname."""
    spec = job.get("spec") or {}
    name = job["metadata"].get("name", "")
    count = spec.get("completions")
    if spec.get("completionMode") == "Indexed" and count:
        last = f"{name}-{count - 1}"
        if names.check_dns_label(last):
            detail = f"will not able to create pod with invalid DNS label: {last}"
            errors.append(invalid_value("metadata.name", name, detail))


def _generated_selector(metadata: Obj, spec: Obj, errors: Errors, *, prefixed: bool) -> None:
    """Check that a Job with a generated selector has its UID in the template's labels."""
    selector = spec.get("selector")
    if spec.get("manualSelector") or selector is None:
        return
    uid = metadata.get("uid", "")
    name = metadata.get("name", "")
    if not uid:
        errors.append(required("metadata.uid"))
    expected = {"controller-uid": uid, "job-name": name}
    if prefixed:
        expected |= {f"{PREFIX}controller-uid": uid, f"{PREFIX}job-name": name}
    labels = ((spec.get("template") or {}).get("metadata") or {}).get("labels") or {}
    for key, value in expected.items():
        at, detail = f"spec.template.metadata.labels[{key}]", f"must be '{value}'"
        if key not in labels:
            errors.append(required(at, detail))
        elif labels[key] != value:
            errors.append(invalid_value(at, dict(sorted(labels.items())), detail))
    if not selector_matches(selector, expected):
        errors.append(invalid_value("spec.selector", selector, "`selector` not auto-generated"))


def _whole_spec(spec: Obj, errors: Errors) -> None:
    job_spec(spec, "spec", errors)
    selector = spec.get("selector")
    if selector is None:
        errors.append(required("spec.selector"))
    else:
        label_selector(selector, "spec.selector", errors)
    labels = ((spec.get("template") or {}).get("metadata") or {}).get("labels") or {}
    if selector is None or not selector_matches(selector, labels):
        detail = "`selector` does not match template `labels`"
        shown: Any = dict(sorted(labels.items())) or None
        errors.append(invalid_value("spec.template.metadata.labels", shown, detail))


_JOB_COUNTS = (
    "parallelism",
    "completions",
    "activeDeadlineSeconds",
    "backoffLimit",
    "ttlSecondsAfterFinished",
    "backoffLimitPerIndex",
    "maxFailedIndexes",
)


def job_spec(spec: Obj, path: str, errors: Errors) -> None:
    """Validate everything except for the selector, which job templates lack."""
    for field in _JOB_COUNTS:
        not_negative(spec.get(field), f"{path}.{field}", errors)
    if spec.get("maxFailedIndexes") is not None and spec.get("backoffLimitPerIndex") is None:
        detail = "when maxFailedIndexes is specified"
        errors.append(required(f"{path}.backoffLimitPerIndex", detail))
    manager = spec.get("managedBy")
    if manager is not None:
        domain_prefixed_path(manager, f"{path}.managedBy", errors)
        if len(manager.encode()) > MANAGED_BY_BYTES_MAX:
            errors.append(too_long(f"{path}.managedBy", MANAGED_BY_BYTES_MAX))
    mode = spec.get("completionMode")
    if mode is not None:
        one_of(mode, ("NonIndexed", "Indexed"), f"{path}.completionMode", errors)
    if mode == "Indexed":
        _indexed(spec, path, errors)
    elif mode in (None, "NonIndexed"):
        for field in ("backoffLimitPerIndex", "maxFailedIndexes"):
            if spec.get(field) is not None:
                detail = "requires indexed completion mode"
                errors.append(invalid_value(f"{path}.{field}", spec[field], detail))
    if spec.get("podFailurePolicy") is not None:
        failure_policy(spec, f"{path}.podFailurePolicy", errors)
    success_policy(spec, f"{path}.successPolicy", errors)
    _replacement_policy(spec, path, errors)
    template = spec.get("template") or {}
    validate_pod_template(template, f"{path}.template", errors)
    _job_restart_policy(spec, template, path, errors)


def _indexed(spec: Obj, path: str, errors: Errors) -> None:
    count = spec.get("completions")
    parallel = spec.get("parallelism") or 0
    failed = spec.get("maxFailedIndexes")

    def at_most(field: str, value: int, most: int, when: str) -> None:
        if value > most:
            detail = f"must be less than or equal to {most}{when}"
            errors.append(invalid_value(f"{path}.{field}", value, detail))

    if count is None:
        errors.append(required(f"{path}.completions", "when completion mode is Indexed"))
    at_most("parallelism", parallel, INDEXED_MAX, " when completion mode is Indexed")
    if count is not None and failed is not None and failed > count:
        detail = "must be less than or equal to completions"
        errors.append(invalid_value(f"{path}.maxFailedIndexes", failed, detail))
    at_most("maxFailedIndexes", failed or 0, INDEXED_MAX, "")
    if (count or 0) <= INDEXED_MAX or spec.get("backoffLimitPerIndex") is None:
        return
    if failed is None:
        detail = f"must be specified when completions is above {INDEXED_MAX}"
        errors.append(required(f"{path}.maxFailedIndexes", detail))
    when = f" when completions are above {INDEXED_MAX} and used with backoff limit per index"
    at_most("parallelism", parallel, MANY_MAX, when)
    at_most("maxFailedIndexes", failed or 0, MANY_MAX, when)


def _replacement_policy(spec: Obj, path: str, errors: Errors) -> None:
    policy = spec.get("podReplacementPolicy")
    if policy is None:
        return
    known: tuple[str, ...] = ("Failed", "TerminatingOrFailed")
    if spec.get("podFailurePolicy") is not None:
        known = ("Failed",)
    one_of(policy, known, f"{path}.podReplacementPolicy", errors)


def _job_restart_policy(spec: Obj, template: Obj, path: str, errors: Errors) -> None:
    policy = (template.get("spec") or {}).get("restartPolicy", "")
    at = f"{path}.template.spec.restartPolicy"
    if policy in ("", "Always"):
        errors.append(required(at, 'valid values: "OnFailure", "Never"'))
    elif policy not in ("OnFailure", "Never"):
        errors.append(not_supported(at, policy, ("OnFailure", "Never")))
    elif spec.get("podFailurePolicy") is not None and policy != "Never":
        detail = 'only "Never" is supported when podFailurePolicy is specified'
        errors.append(invalid_value(at, policy, detail))


def validate_job_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = new.get("spec") or {}
    was = old.get("spec") or {}
    _whole_spec(spec, errors)
    _completions_update(spec, was, errors)
    immutable(new, old, "selector", errors)
    template = spec.get("template") or {}
    before = was.get("template") or {}
    if _has_no_pods(old):
        pod = template.get("spec") or {}
        if pod != _placed_as(pod, before.get("spec") or {}):
            errors.append(invalid_value("spec.template.spec", internal("PodSpec", pod), IMMUTABLE))
    elif template != before:
        shown = internal("PodTemplateSpec", template)
        errors.append(invalid_value("spec.template", shown, IMMUTABLE))
    immutable(new, old, "completionMode", errors)
    for field, type_name in (
        ("podFailurePolicy", "PodFailurePolicy"),
        ("backoffLimitPerIndex", ""),
        ("managedBy", ""),
        ("successPolicy", "SuccessPolicy"),
    ):
        immutable(new, old, field, errors, type_name)
    _names_its_pods(new, errors)
    return errors


def _completions_update(spec: Obj, was: Obj, errors: Errors) -> None:
    """Allow `completions` to change only in an Indexed Job, together with `parallelism`."""
    count = spec.get("completions")
    at = "spec.completions"
    if count == was.get("completions"):
        return
    if spec.get("completionMode") != "Indexed":
        errors.append(invalid_value(at, count, IMMUTABLE))
    elif count is not None and count != spec.get("parallelism"):
        detail = "can only be modified in tandem with spec.parallelism"
        errors.append(invalid_value(at, count, detail))


def _has_no_pods(job: Obj) -> bool:
    """Return whether it is suspended, and never started or has been stopped completely."""
    status = job.get("status") or {}
    if not (job.get("spec") or {}).get("suspend") or status.get("active"):
        return False
    return not status.get("startTime") or condition_is(job, "Suspended")


_WHERE = ("nodeSelector", "tolerations", "schedulingGates")


def _placed_as(pod: Obj, before: Obj) -> Obj:
    """Return the old spec with the scheduling fields and resources of `pod`, which may change while
    a Job has no pods.

    Of the affinities, only node affinity may change.
    """
    moved: Obj = copy(before)
    put_back(moved, pod, _WHERE)
    affinity = moved.setdefault("affinity", {})
    put_back(affinity, pod.get("affinity") or {}, ("nodeAffinity",))
    if not affinity and "affinity" not in pod:
        del moved["affinity"]
    for field in ("containers", "initContainers"):
        mine = moved.get(field) or []
        theirs = pod.get(field) or []
        if len(mine) != len(theirs):
            continue
        for each, other in zip(mine, theirs, strict=True):
            if each.get("name") == other.get("name"):
                put_back(each, other, ("resources",))
    return moved
