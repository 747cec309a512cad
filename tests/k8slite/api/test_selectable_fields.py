"""Selectable fields whose values are computed, and the scopes of quotas for claims."""

import pytest

from k8slite.api.helpers.quota import in_scope, usage
from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS
from k8slite.api.selectors import field_value


@pytest.mark.parametrize(
    ("obj", "path", "value"),
    [
        ({"source": {"component": "a"}, "reportingComponent": "b"}, "source", "a"),
        ({"source": {}, "reportingComponent": "b"}, "source", "b"),
        ({"source": {"component": ""}, "reportingComponent": "b"}, "source", "b"),
        ({"deprecatedSource": {}, "reportingController": "b"}, "source", "b"),
        ({"reportingComponent": "b"}, "reportingController", "b"),
        ({"involvedObject": {"name": "p"}}, "regarding.name", "p"),
        ({"status": {"succeeded": 2}}, "status.successful", "2"),
        ({"status": {}}, "status.replicas", "0"),
        ({"spec": {}}, "spec.hostNetwork", "false"),
        ({"spec": {}}, "spec.unschedulable", "false"),
    ],
)
def test_a_computed_field(obj, path, value):
    assert field_value(obj, path) == value


CLAIM = {
    "metadata": {},
    "spec": {"volumeAttributesClassName": "desired", "resources": {"requests": {"storage": "1Gi"}}},
    "status": {
        "currentVolumeAttributesClassName": "current",
        "modifyVolumeStatus": {"targetVolumeAttributesClassName": "target"},
        "allocatedResources": {"storage": "2Gi"},
    },
}


@pytest.mark.parametrize("name", ["desired", "current", "target", "other"])
def test_a_claim_counts_under_each_of_its_attributes_classes(name):
    term = {"scopeName": "VolumeAttributesClass", "operator": "In", "values": [name]}
    assert in_scope(term, PERSISTENT_VOLUME_CLAIMS, CLAIM) is (name != "other")


def test_a_claim_counts_with_the_size_that_was_allocated():
    assert usage(PERSISTENT_VOLUME_CLAIMS, CLAIM)["requests.storage"] == "2Gi"
