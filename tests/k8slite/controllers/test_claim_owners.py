"""The owner references that a StatefulSet keeps on its claims."""

from k8slite.api.kinds import STATEFUL_SETS
from k8slite.api.meta import owner_reference
from k8slite.controllers.workloads.stateful_claims import owners_of

SET = {
    "metadata": {"name": "db", "uid": "set"},
    "spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}},
}
POD = {"metadata": {"name": "db-0", "uid": "pod"}}
OWN = owner_reference(STATEFUL_SETS, SET)
OTHER = {"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": "other"}


def planned(*references):
    claim = {"metadata": {"ownerReferences": list(references)}}
    return owners_of(claim, SET, POD, scaled_down=False)


def test_its_own_reference_becomes_a_controller_reference_again():
    assert planned({**OWN, "controller": False}, OTHER) == [OTHER, OWN]
    assert planned({key: OWN[key] for key in OTHER}) == [OWN]
    assert planned(OWN, OTHER) is None


def test_it_withdraws_from_a_claim_with_another_controller():
    controller = {**OTHER, "controller": True}
    assert planned({**OWN, "controller": False}, controller) == [controller]
    assert planned(controller) is None
