"""Decides which of a run's objects can be deleted without harming anybody else's (pure).

If the run changed anything that it did not create, all its objects stay (see `impact.py`).

Otherwise, Kubernetes spreads a deletion in many ways: to the contents of a namespace, to the
objects of a CRD, from a claim to its volume, and so on. So every object that stays protects the
objects that it needs, and these protect others in turn. Owners are the exception: they are deleted
without their dependents, each of which is judged by itself.
"""

from __future__ import annotations

import enum
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.helpers.pod_references import references_of
from k8slite.api.kinds import by_name
from k8slite.api.meta import Obj
from k8slite.lab.objects.impact import CLAIM, Impact, impact_of, written_claims
from k8slite.lab.objects.ownership import Inventory, Ref, is_of_the_cluster, ref_of
from k8slite.lab.objects.provenance import (
    BINDINGS,
    SNAPSHOTS,
    Provenance,
    claim_reference,
    is_claim_of,
    owner_uids,
)
from k8slite.lab.objects.templates import of_kind, templates_in

DEFINITION: Final = "CustomResourceDefinition"
RECLAIM_POLICY: Final = "persistentVolumeReclaimPolicy"
AUTOMANAGED: Final = "kube-aggregator.kubernetes.io/automanaged"
ACCOUNT_NAME: Final = "kubernetes.io/service-account.name"


class Reason(enum.Enum):
    """Why an object that appeared during the run stays."""

    CHANGED = enum.auto()
    EXTERNAL = enum.auto()
    NEEDED = enum.auto()
    RETAINED = enum.auto()
    UNLISTED = enum.auto()
    UNPROVEN = enum.auto()
    FOREIGN = enum.auto()


@attrs.frozen
class Kept:
    obj: Obj
    reason: Reason
    needed_by: Obj | None = None


@attrs.frozen
class Plan:
    """What to do with the objects that exist now."""

    delete: list[Obj]
    kept: list[Kept]
    provisioned: set[str]
    """The UIDs of the volumes and snapshot contents in `delete` whose data the run created."""
    written_claims: list[Obj]
    """The claims that stay, and which a pod of the run has mounted for writing."""
    impact: Impact


def plan_cleanup(
    provenance: Provenance,
    now: Inventory,
    *,
    can_keep: Callable[[Obj], bool],
    is_retained: Callable[[Obj], bool] = lambda volume: False,
    unlisted: Collection[tuple[str, str]] = (),
) -> Plan:
    """Plan the cleanup.

    `can_keep` says whether the trash can take the data of a volume or a snapshot content, and
    `is_retained` whether a volume is to outlive its claim. `unlisted` has the groups and kinds that
    are missing from `now`.
    """
    ours = provenance.created_by_run()
    impact = impact_of(provenance, ours, now)
    now = {ref: obj for ref, obj in now.items() if not _is_automatic(obj, provenance)}
    older = set(map(meta.uid, provenance.before.values()))
    provisioned = _provisioned(provenance, ours)
    delete: dict[Ref, Obj] = {}
    kept: list[Kept] = []
    for ref, obj in now.items():
        uid = meta.uid(obj)
        if uid in older:
            continue
        if uid not in ours:
            reason = Reason.FOREIGN if uid in provenance.creations else Reason.UNPROVEN
            kept.append(Kept(obj, reason))
        elif impact.changed:
            kept.append(Kept(obj, Reason.CHANGED))
        elif uid in provisioned and not can_keep(obj):
            kept.append(Kept(obj, Reason.EXTERNAL))
        elif uid in provisioned and is_retained(obj):
            kept.append(Kept(obj, Reason.RETAINED))
        elif unlisted and (of_kind([obj], "Namespace") or _defined_kind(obj) in unlisted):
            kept.append(Kept(obj, Reason.UNLISTED))
        else:
            delete[ref] = obj

    needs = _Needs(now, {meta.uid(entry.obj): entry.reason for entry in kept})
    staying = [obj for ref, obj in now.items() if ref not in delete]
    pods = of_kind((creation.obj for creation in provenance.creations.values()), "Pod")
    # Somebody else's pod may have left its data on a claim, even if the pod is gone by now.
    pending = [(pod, written_claims(pod)) for pod in pods if meta.uid(pod) not in ours]
    pending += [(obj, needs.of(obj)) for obj in staying]
    for user, needed in pending:
        for ref in needed:
            if ref in delete:
                kept.append(Kept(delete.pop(ref), Reason.NEEDED, user))
                pending.append((now[ref], needs.of(now[ref])))

    written = {ref for pod in pods if meta.uid(pod) in ours for ref in written_claims(pod)}
    return Plan(
        delete=list(delete.values()),
        kept=kept,
        provisioned=provisioned & set(map(meta.uid, delete.values())),
        written_claims=[obj for ref, obj in now.items() if ref in written and ref not in delete],
        impact=impact,
    )


def _is_automatic(obj: Obj, provenance: Provenance) -> bool:
    """Whether the cluster creates and deletes this object by itself."""
    creation = provenance.creations.get(meta.uid(obj))
    if creation and creation.is_by_controller and of_kind([obj], "Endpoints", "VolumeAttachment"):
        return True
    return is_of_the_cluster(ref_of(obj)) or AUTOMANAGED in meta.labels(obj)


def _provisioned(provenance: Provenance, ours: set[str]) -> set[str]:
    """Select the volumes that were provisioned for the run's claims, and so had no older data."""
    return {
        uid
        for uid, creation in provenance.creations.items()
        if creation.is_by_controller or creation.pod_uid
        if claim_reference(creation.obj).get("uid") in ours
    }


def _defined_kind(obj: Obj) -> tuple[str, str] | None:
    if not of_kind([obj], DEFINITION):
        return None
    return obj["spec"]["group"], obj["spec"]["names"]["kind"]


def _bindings(ref: Ref, obj: Obj) -> Iterator[tuple[Ref, Ref]]:
    """Yield the claim and the volume that this object binds. Snapshots are bound likewise."""
    if claim := claim_reference(obj):
        kind = BINDINGS[ref.group, ref.kind][1]
        # A released volume still names its deleted claim, whose name may be in use again.
        if (obj.get("status") or {}).get("phase") not in ("Released", "Failed"):
            yield Ref(kind, claim.get("namespace", ""), claim.get("name", ""), ref.group), ref
    elif of_kind([obj], CLAIM):
        yield ref, Ref("PersistentVolume", "", obj["spec"].get("volumeName", ""))
    elif (ref.group, ref.kind) == (SNAPSHOTS, "VolumeSnapshot"):
        content = obj["spec"]["source"].get("volumeSnapshotContentName", "")
        yield ref, Ref("VolumeSnapshotContent", "", content, SNAPSHOTS)


class _Needs:
    """Finds the objects whose deletion would delete or break a given object."""

    def __init__(self, now: Inventory, reasons: dict[str, Reason]) -> None:
        self._reasons = reasons
        self._by_uid = {meta.uid(obj): ref for ref, obj in now.items()}
        self._claims = [ref for ref in now if ref.kind == CLAIM]
        self._definitions = {_defined_kind(obj): ref for ref, obj in now.items()}
        self._linked = defaultdict[Ref, list[Ref]](list)
        for ref, obj in now.items():
            for owner in self._owners(obj):
                self._linked[owner].append(ref)
            for claim, volume in _bindings(ref, obj):
                self._linked[claim].append(volume)
                self._linked[volume].append(claim)

    def _owners(self, obj: Obj) -> list[Ref]:
        return [self._by_uid[uid] for uid in owner_uids(obj) if uid in self._by_uid]

    def of(self, obj: Obj) -> Iterator[Ref]:
        ref = ref_of(obj)
        reason = self._reasons.get(meta.uid(obj))
        if reason is Reason.RETAINED:  # it is meant to outlive its claim
            return
        if reason is Reason.UNPROVEN:  # it may be the run's, and should then go with its owner
            yield from self._owners(obj)
        yield Ref("Namespace", "", ref.namespace)
        yield from self._linked[ref]
        if definition := self._definitions.get((ref.group, ref.kind)):
            yield definition
        for template in templates_in([obj]):
            for plural, name in references_of({"metadata": obj["metadata"], "spec": template.spec}):
                if kind := by_name(plural):
                    yield Ref(kind.kind, ref.namespace, name, kind.group)
        match ref.group, ref.kind:
            case "apps", "StatefulSet":
                yield from (claim for claim in self._claims if is_claim_of(claim, obj))
            case "", "Endpoints":
                yield ref._replace(kind="Service")
            case "", "Secret" if account := meta.annotations(obj).get(ACCOUNT_NAME):
                yield Ref("ServiceAccount", ref.namespace, account)
