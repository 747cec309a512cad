"""Builds a label selector for the pods that were seen to compete for a Lease. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.selectors import parse_labels
from k8slite.grammar.fields import Invalid
from k8slite.lab.targets.pods import PodInfo

OPERATORS: Final = {
    "In": "{} in ({})",
    "NotIn": "{} notin ({})",
    "Exists": "{}",
    "DoesNotExist": "!{}",
}
PLACEMENT: Final = "topology.kubernetes.io/"
"""The prefix of the labels that a pod gets from its node."""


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
