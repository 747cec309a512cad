"""Deals with Jobs whose pods have the labels of a Service's own pods. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.objects.templates import Template

NO_JOBS: Final = "!batch.kubernetes.io/job-name"
"""The term of a label selector that leaves out the pods of Jobs."""


def job_behind(service: Obj, templates: Sequence[Template]) -> str:
    """Describe a Job whose pods would take some of a Service's requests, or return ""."""
    behind = [t for t in templates if t.is_behind(service) and t.owner["kind"] != "Pod"]
    jobs = [template for template in behind if template.owner["kind"] in ("Job", "CronJob")]
    for job in jobs if jobs != behind else ():
        if _becomes_endpoint(job, service):
            return (
                f"the Service also selects the pods of the {job.owner['kind']} "
                f"{meta.name(job.owner)}, which take its requests whenever they run: "
                "give them other labels"
            )
    return ""


def _becomes_endpoint(job: Template, service: Obj) -> bool:
    if any("readinessProbe" in container for container in job.spec["containers"]):
        return False
    names = {port.get("name") for c in job.containers for port in c.get("ports") or ()}
    targets = (port["targetPort"] for port in service["spec"].get("ports") or ())
    return any(isinstance(target, int) or target in names for target in targets)
