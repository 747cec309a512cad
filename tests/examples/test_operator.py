"""The tests of the example operators pass as a user runs them, here in parallel."""

import shutil
from pathlib import Path

import pytest

from k8slite.lab.worlds.fixtures.isolation.namespaces import why_no_namespaces
from tests.k8slite.testing.test_plugin import run

pytestmark = pytest.mark.machine

EXAMPLE = Path(__file__).parents[2] / "examples" / "operator"
CLEAN = """
import pytest

@pytest.mark.parametrize("number", range(4))
def test_clean(k8slite, number):
    assert k8slite.list("secrets") == []
    k8slite.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "mine"}})
"""


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
def test_the_example_passes_under_xdist_where_each_test_has_a_clean_cluster(tmp_path):
    shutil.copytree(EXAMPLE, tmp_path / "operator")
    shutil.copytree(EXAMPLE.with_name("webhooks"), tmp_path / "webhooks")
    (tmp_path / "test_clean.py").write_text(CLEAN)
    shares_ports = why_no_namespaces()  # then two of its tests cannot run at a time
    output = run(
        tmp_path, "pytest", "-n2", "-Werror", *(["--ignore=webhooks"] if shares_ports else [])
    )
    assert f" {6 if shares_ports else 8} passed in " in output, output
    assert not list(tmp_path.glob("home/*"))
