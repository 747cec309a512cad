"""Finds what a change of the leader has lost: its work, or its Service's traffic. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from k8slite.lab.journal import Readiness
from k8slite.lab.journal.leadership.leases import holds
from k8slite.lab.journal.leadership.work import Work
from k8slite.lab.journal.leadership.work_items import is_handover_unjudged, unhandled_items
from k8slite.lab.journal.verdict import Cause, Violation
from k8slite.lab.journal.work_records import LeaderService
from k8slite.lab.kits.leader.causes import ElectionCause
from k8slite.lab.kits.leader.diagnoses import diagnosis, name_of


def handover_losses(work: Work) -> Iterator[Violation]:
    if items := unhandled_items(work):
        count = "1 object that was" if len(items) == 1 else f"{len(items)} objects that were"
        verb = "was" if len(items) == 1 else "were"
        first = f"{items[0].resource} {items[0].name.removeprefix('/')}"
        text = f"{count} created while nobody led {verb} never handled, such as {first}"
        details = [f"{item.created:.0f}s: {item.resource} {item.name}" for item in items[:10]]
        causes = [diagnosis(ElectionCause.MISSES_WORK)]
        yield Violation(items[0].created, text, details, cause=Cause.LOST, diagnoses=causes)
    for service in work.journal.of(LeaderService):
        if service.app == work.app and (former := former_leaders_in(service, work)):
            text = f"the Service {service.service} still sends requests to {name_of(former[0])}"
            causes = [
                diagnosis(
                    ElectionCause.STALE_LABEL
                    if service.by_label
                    else ElectionCause.STALE_READINESS,
                    former[0],
                )
            ]
            yield Violation(
                service.t, f"{text}, which no longer leads", cause=Cause.BROKEN, diagnoses=causes
            )
        elif service.app == work.app and service.selects_none:
            text = (
                f"the Service {service.service} selected the first leader, but now selects no pod"
            )
            yield Violation(
                service.t,
                text,
                cause=Cause.BROKEN,
                diagnoses=[diagnosis(ElectionCause.MISSING_LABEL)],
            )


def handover_caveats(work: Work) -> Iterator[str]:
    if work.is_busy and is_handover_unjudged(work):
        yield (
            "lost work was not checked, because the leaders did not write to each new object, "
            "or to an object that it owns"
        )


def handover_doubt(work: Work) -> str:
    """Describe a Service that reached the first leader, and was never seen to reach the last."""
    for service in work.journal.of(LeaderService):
        if service.app == work.app and not service.pods:
            return (
                f"the Service {service.service} had no ready pod at the end: "
                "find out why the new leader is not ready"
            )
    return ""


def former_leaders_in(service: LeaderService, work: Work) -> list[str]:
    """Return the former leaders behind a Service that is meant for the leader alone."""
    if not service.by_label and _has_ready_standby(work):
        return []  # the standbys were only slower to start
    formers = (pod for pod in service.pods if work.terms_of(pod))
    return [pod for pod in formers if not holds(work.terms, pod, service.t)]


def _has_ready_standby(work: Work) -> bool:
    """Whether a pod was ready before it ever led. A ready former leader may be the bug itself."""
    return any(
        seen.state == "ready" and not _has_led(seen.name, seen.t, work)
        for seen in work.journal.of(Readiness)
        if seen.kind == "pod" and seen.name in work.pods
    )


def _has_led(pod: str, t: float, work: Work) -> bool:
    return holds(work.terms, pod, t) or any(term.start <= t for term in work.terms_of(pod))
