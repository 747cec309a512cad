"""Finds which pods hold which Leases, and chooses the Lease and the pods to test. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.selectors import parse_labels
from k8slite.grammar.fields import Invalid
from k8slite.lab.journal import Journal
from k8slite.lab.journal.leadership.elections import is_heartbeat
from k8slite.lab.journal.leadership.lease_updates import update_of, updates_of
from k8slite.lab.journal.leadership.leases import Lease
from k8slite.lab.journal.work_records import LEASES, Audited, LeaseRead, PodWrite
from k8slite.lab.targets.pods import PodInfo

NODE_LEASES: Final = "kube-node-lease"
UNSEEN_SECONDS: Final = 2.0
"""An election was missed if the Lease dates it this much before the first write that we saw."""
WITHOUT_LEASE: Final = (
    "for an election without a Lease, write a scenario with a leader rule "
    "(docs/scenarios/lost-writes.md)"
)
OPERATORS: Final = {
    "In": "{} in ({})",
    "NotIn": "{} notin ({})",
    "Exists": "{}",
    "DoesNotExist": "!{}",
}
PLACEMENT: Final = "topology.kubernetes.io/"
"""The prefix of the labels that a pod gets from its node."""


def held_leases(
    listed: Iterable[Obj], audited: Sequence[Audited], pods: Collection[str], now: float
) -> dict[str, Lease]:
    """Return the history of each listed Lease whose holder is one of these pods."""
    latest = [update_of(lease, now) for lease in listed if meta.namespace(lease) != NODE_LEASES]
    journal = Journal([*audited, *latest])
    held = (update for update in latest if update.holder)
    leases = {u.lease: Lease(updates_of(journal, u.lease, u.duration), pods) for u in held}
    return {key: lease for key, lease in sorted(leases.items()) if lease.terms[-1].pod in pods}


def first_election(lease: Obj, first_seen: float) -> float:
    """When a pod took the free Lease, or infinity if that is unknown.

    In a cluster that has been running, the first write that we see is only a renewal.
    """
    spec = lease.get("spec") or {}
    acquired = meta.parse_time(spec["acquireTime"]) if spec.get("acquireTime") else first_seen
    if acquired >= first_seen - UNSEEN_SECONDS:
        return first_seen
    return math.inf if spec.get("leaseTransitions") else acquired


def requests_for(lease: str, audited: Sequence[Audited]) -> Counter[str]:
    """Count how often each pod has asked for a Lease by its name, as a candidate does."""
    readers = [read.pod for read in audited if isinstance(read, LeaseRead) and read.lease == lease]
    writes = (write for write in audited if isinstance(write, PodWrite))
    return Counter([*readers, *(w.pod for w in writes if (w.resource, w.name) == (LEASES, lease))])


def elections_by_workload(
    leases: Mapping[str, Lease], workloads: Mapping[str, str]
) -> dict[str, list[str]]:
    """Group the Leases that elect leaders, given the workload of each holder."""
    found: dict[str, list[str]] = {}
    for key, lease in leases.items():
        if not is_heartbeat(lease):
            found.setdefault(workloads[lease.terms[-1].pod], []).append(key)
    return found


def is_meant(
    workload: str, deployed: Collection[str], writers: Collection[str], namespace: str
) -> bool:
    """Whether the user may mean this workload, given those of -f and those that may write Leases.

    If no workload of -f may write a Lease, they are samples for a controller from --setup.
    """
    if any(name in writers for name in deployed):
        return workload in deployed
    return namespace in ("", workload.partition("/")[0])


def choose_lease(elections: Mapping[str, Sequence[str]]) -> str:
    """Return the first Lease of the only workload. Raises Invalid if there are several."""
    if len(elections) > 1:
        choices = (f"\n  {keys[0]} (held by {name})" for name, keys in sorted(elections.items()))
        question = "several workloads elect a leader: add the Lease to test to the command"
        raise Invalid(question + "".join(choices))
    (keys,) = elections.values()
    return keys[0]


def is_twin(pod: PodInfo, holder: PodInfo) -> bool:
    """Whether two pods differ only in where they run. A twin may be slow to ask for the Lease."""

    def traits(pod: PodInfo) -> list[object]:
        programs = [(c["image"], c.get("command")) for c in pod.obj["spec"]["containers"]]
        return [_lasting_labels(pod.obj), programs, pod.obj["metadata"].get("ownerReferences")]

    return bool(_lasting_labels(holder.obj)) and traits(pod) == traits(holder)


def selector_for(
    workloads: Sequence[Obj], own: Sequence[PodInfo], others: Sequence[PodInfo]
) -> str:
    """Select the `own` pods of these workloads and their replacements, but none of the `others`.

    Raises Invalid if no labels tell them apart.
    """
    selector = workloads[0]["spec"].get("selector") if len(workloads) == 1 else None
    terms = _terms_of(selector or _common_selector(workloads))
    # A chart's other workloads, such as its webhook, may match so far.
    for pod in others:
        if parse_labels(",".join(terms)).matches(pod.labels):
            terms.append(_term_against(pod, own))
    return ",".join(terms)


def _lasting_labels(workload: Obj) -> dict[str, str]:
    """Return the labels that the manifest gives to a pod, or to each pod of a workload."""
    labels = meta.labels(workload["spec"].get("template") or workload)
    return {key: value for key, value in labels.items() if not key.startswith(PLACEMENT)}


def _common_selector(workloads: Sequence[Obj]) -> Obj:
    labels = [_lasting_labels(workload) for workload in workloads]
    keys = [key for key in labels[0] if all(key in found for found in labels)]
    values = {key: sorted({found[key] for found in labels}) for key in keys}
    if shared := {key: values[key][0] for key in keys if len(values[key]) == 1}:
        return {"matchLabels": shared}  # a label that differs may mark the current leader
    return {"matchExpressions": [{"key": k, "operator": "In", "values": values[k]} for k in keys]}


def _terms_of(selector: Obj) -> list[str]:
    terms = [f"{key}={value}" for key, value in (selector.get("matchLabels") or {}).items()]
    for term in selector.get("matchExpressions") or ():
        values = ",".join(term.get("values") or ())
        terms.append(OPERATORS[term["operator"]].format(term["key"], values))
    return terms


def _term_against(pod: PodInfo, own: Sequence[PodInfo]) -> str:
    for key, value in sorted(_lasting_labels(pod.obj).items(), key=_is_of_revision):
        if all(replica.labels.get(key) != value for replica in own):
            return f"{key}!={value}"
    raise Invalid(f"no label tells {pod.key} from the controller's pods: add one")


def _is_of_revision(label: tuple[str, str]) -> bool:
    return label[0] in ("pod-template-hash", "controller-revision-hash")
