"""Warns about Services and budgets that select the pods of a Job by accident."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.lab.objects import hooks
from k8slite.lab.objects.templates import Template, of_kind, templates_in
from k8slite.lab.suites.preflight.findings import title_of

REMEDY: Final = "give those pods labels that the selector does not match"


def selected_jobs(objects: Sequence[Obj]) -> Iterator[str]:
    """Yield a warning for each Job that shares a Service or a budget with long-running pods."""
    templates = [pod for pod in templates_in(objects) if not meta.controller_of(pod.owner)]
    for selecting in of_kind(objects, "Service", "PodDisruptionBudget"):
        selected = [pod for pod in templates if _selects(selecting, pod)]
        if all(map(_is_job, selected)):  # it is meant for them
            continue
        for job in filter(_is_job, selected):
            events = hooks.events_of(job.owner)
            runs_in_production = not events or events - hooks.TESTS - hooks.DELETION
            if runs_in_production and (effect := _effect(selecting, job)):
                overlap = f"{title_of(selecting)} also selects the pods of {title_of(job.owner)}"
                yield f"{overlap}, which {effect}: {REMEDY}"


def _is_job(pod: Template) -> bool:
    return bool(pod.spec.get("restartPolicy", "Always") != "Always")


def _selects(selecting: Obj, pod: Template) -> bool:
    if selecting["kind"] == "Service":
        return pod.is_behind(selecting)
    selector = (selecting.get("spec") or {}).get("selector")
    is_near = meta.namespace(selecting) == pod.namespace
    return is_near and selector is not None and from_object(selector).matches(pod.labels)


def _effect(selecting: Obj, job: Template) -> str:
    spec = selecting["spec"]
    if selecting["kind"] == "PodDisruptionBudget":
        if isinstance(spec.get("minAvailable"), int):
            return "count as available replicas during a drain"
        return "can block every drain, because they have no replica count"
    if spec.get("clusterIP") == "None":
        return "appear in its DNS records while they run"
    names = {port.get("name") for c in job.containers for port in c.get("ports") or ()}
    targets = [port.get("targetPort") for port in spec.get("ports") or ()]
    # A pod without the named port gets no traffic.
    if any(not isinstance(target, str) or target in names for target in targets):
        return "get its requests while they run"
    return ""
