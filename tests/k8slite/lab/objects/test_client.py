"""A scenario applies, awaits and deletes objects of a kind that only discovery knows."""

import pytest

from k8slite.experiments import Invalid, run_scenario

SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Widget", "plural": "widgets", "shortNames": ["wd"]},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}
WIDGET = {
    "apiVersion": "example.com/v1",
    "kind": "Widget",
    "metadata": {"name": "a", "resourceVersion": "999"},  # as if it came from another cluster
    "status": {"conditions": [{"type": "Ready", "status": "True"}]},
}
SMALL = {"controlPlanes": 1, "nodes": 0, "fast": True}

pytestmark = pytest.mark.slow


def test_a_custom_kind_by_each_of_its_names():
    steps = [
        {"wait": {"until": {"object": {"ref": "wd/a", "condition": "ready"}}, "timeout": "1s"}},
        {"delete": WIDGET},
    ]
    expect = [{"object": {"ref": "widgets.example.com", "absent": True}}]
    spec = {"cluster": SMALL, "setup": [[WIDGET, DEFINITION]], "steps": steps, "expect": expect}
    outcome = run_scenario(spec, simulate=True)
    assert outcome, outcome.verdict.reason


@pytest.mark.long
def test_a_kind_without_its_definition_is_a_mistake_in_the_file():
    with pytest.raises(Invalid, match=r"setup\[0\]: .*widget/a: the cluster has no kind 'Widget'"):
        run_scenario({"cluster": SMALL, "setup": [WIDGET], "steps": []}, simulate=True)
