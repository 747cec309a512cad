"""A scenario builds kustomizations, and explains what to write instead of common mistakes."""

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers.conditions.object_state import ObjectState, state_of
from k8slite.lab.scenario.files import scenario_in


def read(directory, **spec):
    return scenario_in(directory, {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})


@pytest.mark.slow
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize("name", [".", "kustomization.yaml"])
def test_a_kustomization_is_built(name, tmp_path):
    (tmp_path / "a.yaml").write_text("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}")
    (tmp_path / "kustomization.yaml").write_text("resources: [a.yaml]\nnamePrefix: my-")
    assert read(tmp_path, setup=[name]).setup[0].objects[0]["metadata"]["name"] == "my-a"


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"setup": ["."]}, "run: helm install"),
        ({"steps": [{"drain": "node-1"}]}, "`maintenance: drain`"),
        ({"steps": [{"maintenance": "drain"}]}, "needs a node"),
        ({"steps": [{"kill": "deployment/web"}]}, "pods:default/app=web"),
    ],
)
def test_the_error_names_the_way_out(spec, words, tmp_path):
    (tmp_path / "Chart.yaml").write_text("apiVersion: v2")
    with pytest.raises(Invalid, match=words):
        read(tmp_path, **spec)


@pytest.mark.parametrize(("status", "holds"), [({}, True), ({"n": 1}, True), ({"n": 2}, False)])
def test_at_most_limits_a_field(status, holds):
    wanted = ObjectState(ref="thing/a", path=".status.n", at_most=1)
    assert state_of(wanted, [{"metadata": {"name": "a"}, "status": status}])[0] == holds
