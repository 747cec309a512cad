"""Claims, volumes and classes in the scheduler's snapshot (pure).

Also keeps what is reserved for pods that are being bound: free volumes, and nodes for which volumes
will be provisioned.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal

from attrs import define, field, frozen

from k8slite.api import meta
from k8slite.api.helpers.node_affinity import matches_term
from k8slite.api.helpers.volume_match import best_volume, class_of, requested
from k8slite.api.meta import Obj, deleting, is_controlled_by, make_key, name, namespace
from k8slite.api.selectors import from_object
from k8slite.api.values import quantity

COMPLETED = "pv.kubernetes.io/bind-completed"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
NO_PROVISIONER = "kubernetes.io/no-provisioner"


class Unusable(Exception):
    """Raised when the pod cannot be scheduled because of its claims. The message says why."""


@frozen
class Unbound:
    """An unbound claim, and the free volumes that it matches, smallest first. If a volume is
    reserved for it by name, that is the only one.
    """

    claim: Obj
    volumes: tuple[Obj, ...]


@frozen
class Needs:
    """What the pod's claims require: existing volumes, and unbound claims, smallest first."""

    volumes: tuple[Obj, ...] = ()
    unbound: tuple[Unbound, ...] = ()


@define(eq=False)
class Storage:
    """The scheduler's view of claims, volumes and storage classes.

    `kept` maps a free volume's name to the key of the claim that it is reserved for. `sent` records
    the node that a claim will be provisioned for, until the claim itself shows it.
    """

    claims: dict[str, Obj] = field(factory=dict)
    volumes: dict[str, Obj] = field(factory=dict)
    classes: dict[str, Obj] = field(factory=dict)
    kept: dict[str, str] = field(factory=dict)
    sent: dict[str, str] = field(factory=dict)
    csi_nodes: dict[str, Obj] = field(factory=dict)
    csi_drivers: dict[str, Obj] = field(factory=dict)
    capacities: dict[str, Obj] = field(factory=dict)
    attachments: dict[str, Obj] = field(factory=dict)

    def volume_of(self, claim_key: str) -> Obj | None:
        """Return the volume to which the claim is bound, or None."""
        claim = self.claims.get(claim_key)
        own = "" if claim is None else claim["spec"].get("volumeName")
        return self.volumes.get(own) if own else None

    def attached(self, node: str) -> set[tuple[str, str]]:
        """Return (driver, volume handle) of volumes that are or will be attached to the node."""
        found: set[tuple[str, str]] = set()
        for attachment in self.attachments.values():
            spec = attachment["spec"]
            volume = self.volumes.get((spec.get("source") or {}).get("persistentVolumeName") or "")
            if spec.get("nodeName") == node and volume is not None:
                handle = (volume["spec"].get("csi") or {}).get("volumeHandle")
                if handle:
                    found.add((spec["attacher"], handle))
        return found

    def has_capacity(self, claims: Sequence[Obj], labels: Mapping[str, str]) -> bool:
        """Return whether these claims can be provisioned here, if their drivers publish free
        capacity.
        """
        for claim in claims:
            chosen = self.classes.get(class_of(claim)) or {}
            driver = self.csi_drivers.get(chosen.get("provisioner") or "")
            if driver is None or not driver["spec"].get("storageCapacity"):
                continue
            wanted = quantity.parse(requested(claim))
            if not any(
                capacity.get("storageClassName") == name(chosen)
                and (largest_volume(capacity) or 0) >= wanted
                and from_object(capacity.get("nodeTopology")).matches(labels)
                for capacity in self.capacities.values()
            ):
                return False
        return True

    def needs(self, pod: Obj) -> Needs | None:
        """Return a pod's storage requirements, or None if it has no claims. Raises Unusable."""
        volumes: list[Obj] = []
        unbound: list[Obj] = []
        found = False
        for volume in pod["spec"].get("volumes") or ():
            own = _claim_name(pod, volume)
            if not own:
                continue
            found = True
            claim = self._claim(pod, volume, own)
            bound = claim["spec"].get("volumeName")
            if bound and meta.annotations(claim).get(COMPLETED):
                there = self.volumes.get(bound)
                if there is None:
                    raise Unusable(f'persistentvolume "{bound}" not found')
                volumes.append(there)
            elif bound or not self._waits(claim):
                raise Unusable("pod has unbound immediate PersistentVolumeClaims")
            else:
                unbound.append(claim)
        unbound.sort(key=lambda claim: quantity.parse(requested(claim)))
        wishes = (Unbound(claim, self._suitable(claim)) for claim in unbound)
        return Needs(tuple(volumes), tuple(wishes)) if found else None

    def _suitable(self, claim: Obj) -> tuple[Obj, ...]:
        key = meta.key(claim)
        kept = [self.volumes[own] for own, other in self.kept.items() if other == key]
        if kept:
            return tuple(kept)
        free = [volume for own, volume in self.volumes.items() if own not in self.kept]
        its_own = best_volume(claim, free, prebound_only=True)
        if its_own is not None:
            return (its_own,)
        suitable = [volume for volume in free if best_volume(claim, (volume,)) is not None]
        return tuple(sorted(suitable, key=_size))

    def _claim(self, pod: Obj, volume: Obj, own: str) -> Obj:
        claim = self.claims.get(make_key(namespace(pod), own))
        ephemeral = "ephemeral" in volume
        if claim is None and ephemeral:
            raise Unusable(
                "waiting for ephemeral volume controller to create the "
                f'persistentvolumeclaim "{own}"'
            )
        if claim is None:
            raise Unusable(f'persistentvolumeclaim "{own}" not found')
        if (claim.get("status") or {}).get("phase") == "Lost":
            raise Unusable(f'persistentvolumeclaim "{own}" bound to non-existent persistentvolume')
        if deleting(claim):
            raise Unusable(f'persistentvolumeclaim "{own}" is being deleted')
        if ephemeral and not is_controlled_by(claim, pod):
            raise Unusable(f'PVC "{own}" was not created for the pod "{name(pod)}"')
        return claim

    def _waits(self, claim: Obj) -> bool:
        chosen = self.classes.get(class_of(claim)) or {}
        return bool(chosen.get("volumeBindingMode") == "WaitForFirstConsumer")

    def choose(
        self, claims: Sequence[Unbound], labels: Mapping[str, str], node: str
    ) -> dict[str, str] | None:
        """Choose volumes for unbound claims on one node. Returns the volume for each claim's key,
        or "" if it must be provisioned; None if this is impossible for some claim.
        """
        chosen: dict[str, str] = {}
        for unbound in claims:
            claim = unbound.claim
            key = meta.key(unbound.claim)
            wanted = meta.annotations(claim).get(SELECTED_NODE) or self.sent.get(key)
            if wanted and wanted != node:
                return None
            for volume in () if wanted else unbound.volumes:
                if name(volume) not in chosen.values() and reaches(volume, labels, node):
                    chosen[key] = name(volume)
                    break
            else:
                if not self._provisions(claim, labels):
                    return None
                chosen[key] = ""
        return chosen

    def _provisions(self, claim: Obj, labels: Mapping[str, str]) -> bool:
        chosen = self.classes.get(class_of(claim)) or {}
        if chosen.get("provisioner") in (None, NO_PROVISIONER):
            return False
        topologies = chosen.get("allowedTopologies") or ()
        return not topologies or any(_allows(term, labels) for term in topologies)


def _claim_name(pod: Obj, volume: Obj) -> str:
    if volume.get("persistentVolumeClaim"):
        own: str = volume["persistentVolumeClaim"]["claimName"]
        return own
    return f"{name(pod)}-{volume['name']}" if "ephemeral" in volume else ""


def _size(volume: Obj) -> tuple[Decimal, str]:
    return quantity.parse((volume["spec"].get("capacity") or {}).get("storage", "0")), name(volume)


def largest_volume(capacity: Obj | None) -> Decimal | None:
    """Return the size of the largest volume that a CSIStorageCapacity allows."""
    size_limit = (capacity or {}).get("maximumVolumeSize") or (capacity or {}).get("capacity")
    return None if size_limit is None else quantity.parse(size_limit)


def _allows(term: Obj, labels: Mapping[str, str]) -> bool:
    expressions = term.get("matchLabelExpressions") or ()
    return all(labels.get(e["key"]) in e["values"] for e in expressions)


def reaches(volume: Obj, labels: Mapping[str, str], node: str) -> bool:
    """Return whether the node can access the volume."""
    return allowed_by((volume["spec"].get("nodeAffinity") or {}).get("required"), labels, node)


def allowed_by(selector: Obj | None, labels: Mapping[str, str], node: str) -> bool:
    """Return whether a NodeSelector matches the node. None matches all."""
    if selector is None:
        return True
    return any(matches_term(t, labels, node) for t in selector.get("nodeSelectorTerms") or ())
