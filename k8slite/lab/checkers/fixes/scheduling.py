"""The fixes that separate replicas, and that make room for a pod that has no node. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.lab.checkers.fixes.replicas import replicate, roll_without_surge
from k8slite.lab.checkers.fixes.workloads import POD_SPEC, Recorded, Workload
from k8slite.lab.journal.fixes import AddItems, Change, Fix

HOSTNAME: Final = "kubernetes.io/hostname"
ZONE: Final = "topology.kubernetes.io/zone"
SEPARATING_KEYS: Final = {"node": (HOSTNAME, ZONE), "zone": (ZONE,)}
CONSTRAINTS: Final = (*POD_SPEC, "topologySpreadConstraints")
REPULSION: Final = (*POD_SPEC, "affinity", "podAntiAffinity")
REQUIRED: Final = (*REPULSION, "requiredDuringSchedulingIgnoredDuringExecution")
PREFERRED: Final = (*REPULSION, "preferredDuringSchedulingIgnoredDuringExecution")
ATTRACTION: Final = (*POD_SPEC, "affinity", "podAffinity", REQUIRED[-1])

Rule = tuple[str, str, bool]
"""As in `PodSettings.spread`."""


def spread(workload: Workload, place: str) -> Fix:
    """Say how to keep the replicas from sharing one `node` or `zone`."""
    keys = SEPARATING_KEYS[place]
    own = workload.recorded
    if own and keys[0] in (own.get(*POD_SPEC, "nodeSelector") or ()):
        return Fix(f"remove {keys[0]} from the nodeSelector of {own.target}, and spread its pods")
    rules = (rule for rule in workload.settings.spread if not (own and _avoids_others(own, rule)))
    if rule := _separating(rules, place):
        return _tightened(own, rule, place) if own else Fix(tighten([rule], place))
    advice = (
        f"spread the replicas over {place}s with topologySpreadConstraints or pod anti-affinity"
    )
    return Fix.of(advice, _new_constraint(own, keys[0]) if own else ())


def replicate_apart(workload: Workload, place: str, *, has_election: bool = False) -> Fix:
    """Say how to get a second replica on another `node`, or in another `zone`."""
    fix = replicate(workload, has_election=has_election)
    where = ", in different zones" if place == "zone" else ", on different nodes"
    return fix and fix + Fix(where, spread(workload, place).changes if fix.changes else ())


def _avoids_others(own: Recorded, rule: Rule) -> bool:
    """Whether a rule is an anti-affinity that only keeps these pods away from another workload."""
    kind, key, is_required = rule
    preferred = [entry["podAffinityTerm"] for entry in own.get(*PREFERRED) or ()]
    terms = (own.get(*REQUIRED) or ()) if is_required else preferred
    return kind == "affinity" and not any(_key_of(t) == key and _is_own(t, own) for t in terms)


def _separating(rules: Iterable[Rule], place: str) -> Rule | None:
    """Find the rule that is meant to separate the replicas."""
    return next((rule for rule in rules if rule[1] in SEPARATING_KEYS[place]), None)


def tighten(rules: Iterable[Rule], place: str) -> str:
    """Say how to make an existing rule separate the replicas, or return "" if there is none."""
    match _separating(rules, place):
        case "affinity", key, True:
            return f"check that the labelSelector of the anti-affinity on {key} matches these pods"
        case "affinity", key, False:
            return f"make the pod anti-affinity on {key} required instead of preferred"
        case _, key, True:
            return f"check the labelSelector, maxSkew and minDomains of the constraint on {key}"
        case _, key, False:
            return f"change the spread constraint on {key} from ScheduleAnyway to DoNotSchedule"
    return ""


def _tightened(own: Recorded, rule: Rule, place: str) -> Fix:
    kind, key, _ = rule
    constraints = () if kind == "affinity" else own.get(*CONSTRAINTS) or ()
    # A key may have only one DoNotSchedule constraint, so an existing one must do the work.
    for index, constraint in enumerate(constraints):
        if _key_of(constraint) == key and constraint["whenUnsatisfiable"] == "DoNotSchedule":
            if constraint["maxSkew"] == 1 or not _is_own(constraint, own):
                return Fix(tighten([(kind, key, True)], place))
            advice = f"lower the maxSkew of the DoNotSchedule constraint on {key}"
            return Fix.of(advice, _strict_skew(own, index))
    return Fix.of(tighten([rule], place), _tightening(own, rule))


def _strict_skew(own: Recorded, index: int) -> Iterator[Change]:
    yield own.set(*CONSTRAINTS, index, "maxSkew", to=1)
    yield own.set(*CONSTRAINTS, index, "nodeTaintsPolicy", to="Honor")


def _tightening(own: Recorded, rule: Rule) -> Iterator[Change]:
    kind, key, is_required = rule
    if is_required:
        return
    if kind == "affinity":
        preferred = own.get(*PREFERRED) or []
        terms = [entry["podAffinityTerm"] for entry in preferred]
        terms = [term for term in terms if _key_of(term) == key and _is_own(term, own)]
        kept = [p for p in preferred if p["podAffinityTerm"] not in terms]
        yield own.set(*PREFERRED, to=kept or None)
        yield own.set(*REQUIRED, to=[*(own.get(*REQUIRED) or ()), *terms] or None)
        return
    for index, constraint in enumerate(own.get(*CONSTRAINTS) or ()):
        if _key_of(constraint) == key:
            yield own.set(*CONSTRAINTS, index, "whenUnsatisfiable", to="DoNotSchedule")
            yield from _strict_skew(own, index)
            if not _is_own(constraint, own):
                yield own.set(*CONSTRAINTS, index, "labelSelector", to=own.get("selector"))


def _new_constraint(own: Recorded, key: str) -> Iterator[Change]:
    constraint = {
        "maxSkew": 1,
        "topologyKey": key,
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": own.get("selector"),
        # A lost or cordoned node would otherwise count as empty, and block every replacement.
        "nodeTaintsPolicy": "Honor",
    }
    if own.target.kind == "Deployment":  # old pods must not count, or a rollout ends unevenly
        constraint["matchLabelKeys"] = ["pod-template-hash"]
    if own.get(*CONSTRAINTS):
        yield AddItems(own.target, ("spec", *CONSTRAINTS), [constraint])
    else:
        yield own.set(*CONSTRAINTS, to=[constraint])
    if attractions := own.get(*ATTRACTION):
        kept = [t for t in attractions if not (_key_of(t) in (key, HOSTNAME) and _is_own(t, own))]
        yield own.set(*ATTRACTION, to=kept or None)


def _key_of(term: Obj) -> str:
    return str(term["topologyKey"])


def _is_own(term: Obj, own: Recorded) -> bool:
    """Whether an affinity term or a constraint selects the workload's own pods."""
    labels = own.get("template", "metadata", "labels") or {}
    return from_object(term.get("labelSelector")).matches(labels)


def make_room(workload: Workload, message: str, *, is_surge: bool) -> Fix:
    """Say how to schedule a pod, given the scheduler's message. `is_surge`: it is an extra pod."""
    fix = Fix("keep spare capacity, or relax the constraint that the scheduler names")
    if "pod anti-affinity" in message:
        rules = workload.settings.spread
        keys = {key for kind, key, required in rules if kind == "affinity" and required}
        key = min(keys - {HOSTNAME}, default=HOSTNAME)
        place = {HOSTNAME: "node", ZONE: "zone"}.get(key, f"node with another {key}")
        advice = f"make the pod anti-affinity preferred instead of required, or add a {place}"
        fix = Fix.of(advice, _relaxing(workload.recorded, key) if workload.recorded else ())
    if is_surge and (first := roll_without_surge(workload)):
        return first + f"; or {fix.advice}"
    return fix


def _relaxing(own: Recorded, key: str) -> Iterator[Change]:
    required = own.get(*REQUIRED) or []
    if terms := [term for term in required if _key_of(term) == key]:
        preferred = [{"weight": 100, "podAffinityTerm": term} for term in terms]
        yield own.set(*REQUIRED, to=[term for term in required if term not in terms] or None)
        yield own.set(*PREFERRED, to=[*(own.get(*PREFERRED) or ()), *preferred])
