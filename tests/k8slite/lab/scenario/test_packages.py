"""A scenario builds kustomizations, and explains what to write instead of common mistakes."""

import pytest

from k8slite.grammar.documents import BadFile
from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers.conditions.object_state import ObjectState, state_of
from k8slite.lab.scenario.files import read_scenarios, scenario_in


def read(directory, **spec):
    return scenario_in(directory, {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})


@pytest.mark.slow
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize("name", [".", "kustomization.yaml"])
def test_a_kustomization_is_built(name, tmp_path):
    (tmp_path / "a.yaml").write_text("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}")
    (tmp_path / "Chart.yaml").write_text("apiVersion: v2")  # the kustomization may render it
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


@pytest.mark.parametrize(
    "load",
    [
        " {service: web, headers: {Accept: a/b, X-Mine: s3cr3t99}, rate: fast}",
        f" {{rate: fast, service: web, headers: {{X-Mine: {'s3cr3t99' * 30}}}}}",
        "\n      headers:\n        Accept: a/b\n        X-Mine: 33399",
        "\n      headers: 'X-Mine: s3cr3t99'",
        "\n      headers:\n        X-Mine: s3cr3t99: x",
        "\n      headers:\n        X-Mine s3cr3t99:",
    ],
)
def test_an_error_that_quotes_a_header_hides_its_value(load, tmp_path):
    head = "apiVersion: k8slite.io/v1\nkind: Scenario\nspec:\n  steps: [{wait: 1s}]\n  load:\n"
    service = "\n      service: web" if load.startswith("\n") else ""
    (tmp_path / "s.yaml").write_text(f"{head}  - http:{load}{service}")
    with pytest.raises(BadFile, match=r"X-Mine:? \[hidden\]") as caught:
        read_scenarios(tmp_path / "s.yaml")
    assert not any(each in str(caught.value).partition("s.yaml")[2] for each in ("s3cr", "33399"))
